import { Lane } from '../../../../protocol/constants.ts';
import { encodeLinkMark, type LaneStatus, type LinkMark } from '../../../../protocol/peer/peer-link-check.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Transport } from '../../../transport/transport.ts';

/**
 * A stall needs this many answers without progress. Each shows that the peer has polled its sockets again, so neither a
 * blocked event loop nor a long round trip looks like a stall.
 */
const FRUITLESS_ANSWERS = 3;
/** A lane works again after this many answers in a row with progress. A few small frames pass on a faulty link too. */
const RECOVERY_ANSWERS = 4;
/** The longest wait before another reconnection, in election timeouts. */
const MAX_TIMEOUT_FACTOR = 4;
/** Marks on the bulk lane are larger than a jumbo frame. On the data lane, that would block the small frames that still pass. */
const PADDING_BYTES = 10_000;
/** A lane that moves nothing for this long has paused. TCP waits at least twice as long before it repeats a lost packet. */
export const PAUSE_MS = 100;
/** A pause counts for this many marks or further pauses, because loss slows the rounds down, but for at most this many election timeouts. */
const PAUSE_MARKS = 12;
export const PAUSE_TIMEOUTS = 10;

export type WatchedTransport = Pick<Transport, 'receivedBytes' | 'renew' | 'send' | 'totalBytes'>;

/**
 * Judges one outgoing lane by the bytes that arrive at its other end. A mark follows the lane's frames. Until the peer
 * reports that mark, something is outstanding, and the peer's count of received bytes must keep changing. Neither number
 * depends on the peer's disk.
 */
export class LaneWatch {
  /** How often the lane has stalled, and was reconnected, since it last worked. */
  stalls = 0;
  /** Everything up to this value of `Transport.totalBytes` has arrived, or was lost with its connection. */
  settledBytes = 0;
  /** When a mark last arrived. */
  confirmedMs: number = -Infinity;
  /** When bytes were last seen to move while a mark waited behind them. */
  transferMs: number = -Infinity;
  /** The last of the peer's own marks that has arrived here. */
  receivedMark = 0;
  readonly #transport: WatchedTransport;
  readonly #peer: NodeId;
  readonly #lane: LinkMark['lane'];
  readonly #timeoutMs: number;
  /** The mark on the present connection that the peer has not reported. */
  #inTransit: { readonly mark: number; readonly totalBytes: number; readonly sentMs: number } | null = null;
  /** Since when a mark has been awaited without progress, even if there is no connection to send it on. */
  #waitingSinceMs = Infinity;
  #peerBytes = 0;
  #fruitless = 0;
  #fruitful = 0;
  /** The stalls since a mark last arrived. Each restarts a large frame, so progress alone must not end the backoff. */
  #restarts = 0;
  /** Newest first: the time of each pause, and `-Infinity` for each mark without a pause. */
  readonly #pausesMs: number[] = [];

  constructor(transport: WatchedTransport, peer: NodeId, lane: LinkMark['lane'], timeoutMs: number) {
    this.#transport = transport;
    this.#peer = peer;
    this.#lane = lane;
    this.#timeoutMs = timeoutMs;
  }

  /** Whether the lane must be checked even if nothing more is sent on it. */
  get isInDoubt(): boolean {
    return this.#waitingSinceMs !== Infinity || this.stalls > 0;
  }

  get status(): LaneStatus {
    const bytes = this.#transport.receivedBytes(this.#peer, this.#lane);
    return { bytes, mark: this.receivedMark, stalls: this.stalls };
  }

  /** Returns in how many recent rounds this lane or the control lane stood still while the other moved. */
  pauses(nowMs: number): number {
    return this.#pausesMs.filter((atMs) => nowMs - atMs < PAUSE_TIMEOUTS * this.#timeoutMs).length;
  }

  /** Notes a round in which one lane of the link stood still while the other moved. A long pause thus counts several times. */
  paused(atMs: number): void {
    if (this.#pausesMs[0] === -Infinity) this.#pausesMs[0] = atMs;
    else if (this.#pausesMs.unshift(atMs) > PAUSE_MARKS) this.#pausesMs.pop();
  }

  /** Whether the mark of this round has not been reported. */
  awaits(mark: number): boolean {
    return this.#inTransit?.mark === mark;
  }

  /** Sends a mark, unless one is in transit. */
  mark(mark: number, nowMs: number): void {
    this.#waitingSinceMs = Math.min(this.#waitingSinceMs, nowMs);
    if (this.#inTransit !== null) return;
    const lane = this.#lane;
    const frame = encodeLinkMark({ lane, mark }, lane === Lane.bulk ? PADDING_BYTES : 0);
    if (!this.#transport.send(this.#peer, lane, [frame])) return;
    if (this.#pausesMs.unshift(-Infinity) > PAUSE_MARKS) this.#pausesMs.pop();
    this.#inTransit = { mark, totalBytes: this.#transport.totalBytes(this.#peer, lane), sentMs: nowMs };
  }

  /** A new connection gets the time to deliver a mark. It does not restart the timeout, because it has proved nothing. */
  connected(): void {
    this.#fruitless = Math.min(this.#fruitless, 1);
  }

  disconnected(): void {
    this.#inTransit = null;
  }

  /**
   * Called with the answer to the status request sent at `askedMs`. Reconnects the lane if it has stalled.
   */
  answered({ bytes, mark }: LaneStatus, askedMs: number): void {
    const hasMoved = bytes !== this.#peerBytes;
    this.#peerBytes = bytes;
    if (this.#waitingSinceMs === Infinity) return;
    const inTransit = this.#inTransit;
    if (mark === inTransit?.mark) {
      this.settledBytes = inTransit.totalBytes;
      this.confirmedMs = askedMs;
      this.#restarts = 0;
      this.#inTransit = null;
      this.#progressed(Infinity);
    } else if (hasMoved) {
      if (inTransit !== null && inTransit.sentMs < askedMs) this.transferMs = askedMs;
      this.#progressed(askedMs);
    } else this.#stoodStill(askedMs);
  }

  #progressed(waitingSinceMs: number): void {
    this.#waitingSinceMs = waitingSinceMs;
    this.#fruitless = 0;
    if (++this.#fruitful >= RECOVERY_ANSWERS) this.stalls = 0;
  }

  #stoodStill(askedMs: number): void {
    const sentMs = this.#inTransit?.sentMs ?? Infinity;
    if (askedMs - Math.max(sentMs, this.#waitingSinceMs) >= PAUSE_MS) this.paused(askedMs);
    // One answer without progress means nothing: the status request may have overtaken the mark.
    if (++this.#fruitless > 1) this.#fruitful = 0;
    const timeoutMs =
      this.#timeoutMs * Math.min(Math.max(this.stalls, this.#restarts, 1), MAX_TIMEOUT_FACTOR);
    if (this.#fruitless < FRUITLESS_ANSWERS || askedMs - this.#waitingSinceMs < timeoutMs) return;
    this.stalls++;
    this.#restarts++;
    this.#fruitless = 0;
    this.#waitingSinceMs = askedMs;
    this.#inTransit = null;
    this.#transport.renew(this.#peer, this.#lane);
  }
}
