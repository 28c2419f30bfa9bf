import { Lane } from '../../../../protocol/constants.ts';
import type { LinkStatus } from '../../../../protocol/peer/peer-link-check.ts';
import type { NodeId } from '../../../core/types.ts';
import { LaneWatch, type WatchedTransport } from './lane-watch.ts';

/** A lane has failed once it has stalled this often, because a new connection has not helped. */
export const FAILED_STALLS = 2;
/** The control lane is reconnected after this many rounds in which an answer was due, and only other lanes carried frames. */
const IGNORED_ROUNDS = 6;
export const ROUNDS_PER_TIMEOUT = 4;
/** A link that moves this much in a round may lose packets only because it is full. */
const BUSY_BYTES = 32 << 10;
/** For how many election timeouts the peer's status is valid. A peer with a stalled lane keeps repeating it. */
const STATUS_TIMEOUTS = 3;

/**
 * What this node knows about its link with one peer, in both directions. One status request is open at a
 * time.
 */
export class LinkWatch {
  readonly peer: NodeId;
  readonly data: LaneWatch;
  readonly bulk: LaneWatch;
  /** When the peer last reported `isTransferring`. */
  peerTransferMs: number = -Infinity;
  /** Whether much data moved before the peer's last status, or while the next one is overdue. */
  isBusy = false;
  /** When the count of pauses last rose. */
  pausedMs: number = -Infinity;
  /** When a read request of the peer last arrived on the data lane. */
  readAskedMs: number = -Infinity;
  readonly #transport: WatchedTransport;
  readonly #timeoutMs: number;
  #status: LinkStatus | null = null;
  #statusMs = -Infinity;
  #round = 0;
  #movedBytes = 0;
  /** When the open status request was sent; null if there is none. */
  #askedMs: number | null = null;
  #ignoredRounds = 0;
  /** After how many ignored rounds the control lane is reconnected. */
  #patience = IGNORED_ROUNDS;
  /** Whether a frame has arrived since the last round, on a lane other than the control lane. */
  #isHeard = false;
  /** Whether the last status request reported a stall, so that the peer must hear of its end. */
  #hasToldStall = false;

  constructor(transport: WatchedTransport, peer: NodeId, timeoutMs: number) {
    this.peer = peer;
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
    this.data = new LaneWatch(transport, peer, Lane.data, timeoutMs);
    this.bulk = new LaneWatch(transport, peer, Lane.bulk, timeoutMs);
  }

  /** False for an idle link that works. */
  get needsRound(): boolean {
    return this.#hasOutstandingData || this.bulk.isInDoubt || this.#hasToldStall;
  }

  get #hasOutstandingData(): boolean {
    return this.data.isInDoubt || this.#transport.totalBytes(this.peer, Lane.data) !== this.data.settledBytes;
  }

  lane(lane: Lane): LaneWatch | null {
    return lane === Lane.data ? this.data : lane === Lane.bulk ? this.bulk : null;
  }

  /** Returns the peer's status, if it is recent. */
  peerStatus(nowMs: number): LinkStatus | null {
    return nowMs - this.#statusMs < STATUS_TIMEOUTS * this.#timeoutMs ? this.#status : null;
  }

  /** Returns the stalls of the data lane, in its worse direction. */
  dataStalls(nowMs: number): number {
    return Math.max(this.data.stalls, this.peerStatus(nowMs)?.data.stalls ?? 0);
  }

  /** Returns the stalls of the worst lane and direction. */
  stalls(nowMs: number): number {
    return Math.max(this.dataStalls(nowMs), this.bulk.stalls, this.peerStatus(nowMs)?.bulk.stalls ?? 0);
  }

  /** Returns the recent pauses of the link, as counted at both ends. */
  pauses(nowMs: number): number {
    return this.data.pauses(nowMs) + (this.peerStatus(nowMs)?.pauses ?? 0);
  }

  /** Whether full-sized packets have reached the peer recently, and nothing has stalled or paused. */
  isProven(nowMs: number): boolean {
    return (
      nowMs - this.bulk.confirmedMs < 2 * this.#timeoutMs && this.stalls(nowMs) + this.pauses(nowMs) === 0
    );
  }

  /**
   * Sends the marks of a round. Returns the number of the status request to send, or 0 if the last one is
   * still open.
   *
   * A control connection that stands still holds up the requests of both ends. So that its pauses count once,
   * a follower leaves them to its leader (`isPeerLeading`).
   */
  beginRound(nowMs: number, isSurveying: boolean, isPeerLeading: boolean): number {
    const isHeard = this.#isHeard;
    this.#isHeard = false;
    if (this.#askedMs !== null) {
      if (isHeard) this.#ignored(nowMs, isPeerLeading);
      // A peer that sends nothing may only be busy, and is left to `DeadConnectionDetector`.
      if (isHeard && this.#ignoredRounds >= this.#patience && nowMs - this.#askedMs >= this.#timeoutMs) {
        this.#transport.renew(this.peer, Lane.control);
        return 0;
      }
      if (nowMs - this.#askedMs < 2 * this.#timeoutMs) return 0;
    }
    const round = ++this.#round;
    if (isSurveying || this.#hasOutstandingData) this.data.mark(round, nowMs);
    if (this.bulk.isInDoubt || (isSurveying && nowMs - this.bulk.confirmedMs >= this.#timeoutMs))
      this.bulk.mark(round, nowMs);
    this.#askedMs = nowMs;
    this.#hasToldStall = this.data.stalls + this.bulk.stalls > 0;
    return round;
  }

  /** Called for a round in which other lanes have carried frames, but the status request is still open. */
  #ignored(nowMs: number, isPeerLeading: boolean): void {
    if (this.#ignoredRounds++ === 0) {
      // On a link that loses packets, a handshake takes longer than the next retransmission. This pause itself is no evidence of that.
      this.#patience = IGNORED_ROUNDS * (this.pauses(nowMs) > 0 ? 3 : 1);
      return;
    }
    if (isPeerLeading) return;
    // The control lane has carried nothing for a whole round. If a transfer has filled the link, no status can report that.
    const { peer, data } = this;
    // The answer that settled the last mark may have been as late as this one, so these bytes stem from two such waits.
    const sentBytes = (this.#transport.totalBytes(peer, Lane.data) - data.settledBytes) / 2;
    this.isBusy ||= this.#mayFillLink(sentBytes + this.#bytesMovedBy(this.#status) - this.#movedBytes, nowMs);
    data.paused(nowMs);
  }

  /**
   * Whether `bytes`, moved since the last status, may have saturated the link. The threshold grows with the
   * wait, so that a long pause is not excused by the bytes that accumulate during it.
   */
  #mayFillLink(bytes: number, nowMs: number): boolean {
    const waitedMs = nowMs - Math.max(this.#askedMs ?? nowMs, this.#statusMs);
    return bytes >= BUSY_BYTES * Math.max(1, (ROUNDS_PER_TIMEOUT * waitedMs) / this.#timeoutMs);
  }

  /** Returns the bytes that have arrived here, and those that had arrived at the peer when it sent `status`. */
  #bytesMovedBy(status: LinkStatus | null): number {
    const peerBytes = status === null ? 0 : status.data.bytes + status.bulk.bytes;
    return peerBytes + this.data.status.bytes + this.bulk.status.bytes;
  }

  /** Called for each frame. A control connection that delivers frames works, however late the answers are. */
  heard(lane: Lane): void {
    if (lane === Lane.control) this.#ignoredRounds = 0;
    else this.#isHeard = true;
  }

  /**
   * Called when a control connection has been replaced, so that the status request or its answer may be lost.
   */
  forgetQuery(): void {
    this.#askedMs = null;
    this.#ignoredRounds = 0;
  }

  received(status: LinkStatus, nowMs: number): void {
    // The copy of a resignation on the slower lane may arrive after later statuses.
    if (status.resignedTerm !== 0) return;
    const movedBytes = this.#bytesMovedBy(status);
    this.isBusy = this.#mayFillLink(movedBytes - this.#movedBytes, nowMs);
    this.#status = status;
    this.#statusMs = nowMs;
    this.#movedBytes = movedBytes;
    if (status.isTransferring) this.peerTransferMs = nowMs;
    if (!status.isAnswer) return;
    const askedMs = this.#askedMs;
    if (askedMs === null || status.round !== this.#round) return;
    this.#askedMs = null;
    this.data.answered(status.data, askedMs);
    this.bulk.answered(status.bulk, askedMs);
  }
}
