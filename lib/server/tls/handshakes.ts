import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import { networkOf } from '../../../protocol/address.ts';
import { countNativeBytes } from '../../node/0-base/process-memory/process-memory.ts';
import { TlsAcceptor } from '../../transport/tls/tls-acceptor.ts';
import { closeWhenReset, readEarly, writeInPieces } from '../../transport/tls/tls-socket.ts';
import { setNewest } from '../../util/recently-used.ts';
import { inputDeadline } from '../rounds.ts';
import { remoteOf } from '../proxies.ts';

/** A handshake takes about 1 ms of the main thread, which also sends heartbeats. */
const HANDSHAKES_PER_TURN = 8;
const MAX_HANDSHAKES = 64;
/**
 * A handshake counts as in progress for this long at most. Its cost arises at the beginning. After that, it waits for
 * the client, and 64 clients that never answer must not keep all others out.
 */
const COUNTED_MS = 250;
/** Parties whose handshakes failed come last for this long. */
const REMEMBERED_MS = 60_000;
const MAX_REMEMBERED = 10_000;
/** What OpenSSL and Node's buffers take for a connection that has carried a large message. An idle one has half of it. */
const CONNECTION_BYTES = 128 << 10;

/** Receives an encrypted connection. `waitedMs` is how long its client had to wait for the handshake to begin. */
type SecureListener = (socket: TLSSocket, waitedMs: number) => void;

/** A connection whose handshake has not ended. */
interface Handshake {
  readonly socket: Socket;
  readonly remote: string;
  /**
   * The network for which the handshake is done, because anybody can have thousands of addresses in one IPv6 network.
   */
  readonly party: string;
  readonly onSecure: SecureListener;
  /** How long the client may take once its turn has come. */
  readonly timeoutMs: number;
  readonly openedAt: number;
  /** Stops reading the socket while the handshake waits for its turn. */
  readonly stopReading: () => void;
  /** Ends the current wait: at first for the handshake's turn, then for the client. */
  stopWaiting: () => void;
}

/**
 * Does the TLS handshakes of the client port, a few at a time. Thousands of clients may reconnect at once after a
 * failover, and others may begin handshakes that they never finish: neither may delay heartbeats.
 */
export class Handshakes {
  readonly #acceptor: TlsAcceptor;
  readonly #onFailure: (remote: string, reason: string) => void;
  readonly #open = new Set<Handshake>();
  readonly #waiting = new FairQueue<Handshake>();
  /** Handshakes of parties that have recently had failed ones. */
  readonly #waitingLast = new FairQueue<Handshake>();
  readonly #failedAt = new Map<string, number>();
  /** The handshakes that count as in progress, each with the timer that ends that. */
  readonly #running = new Map<Handshake, NodeJS.Timeout>();
  #isScheduled = false;

  /**
   * @param asksForCertificate whether clients are asked for a certificate; they need not have one
   * @param onFailure called with the reason when a handshake failed
   */
  constructor(
    options: SecureContextOptions,
    asksForCertificate: boolean,
    onFailure: (remote: string, reason: string) => void,
  ) {
    this.#acceptor = new TlsAcceptor(options, asksForCertificate);
    this.#onFailure = onFailure;
  }

  /** Uses other certificates from the next handshake on. */
  renew(options: SecureContextOptions): void {
    this.#acceptor.renew(options);
  }

  /**
   * Calls `onSecure` with the encrypted connection after the handshake. A connection whose handshake fails is closed
   * without another byte, because the client would take it for a part of the handshake.
   *
   * @param head the bytes that have been read from the paused socket
   * @param timeoutMs how long the client may take. The wait for its turn may take the same time again, because that is
   * not the client's fault.
   */
  open(socket: Socket, head: Buffer, timeoutMs: number, onSecure: SecureListener): void {
    const remote = remoteOf(socket).address;
    const party = networkOf(remote);
    const handshake: Handshake = {
      socket,
      remote,
      party,
      onSecure,
      timeoutMs,
      openedAt: performance.now(),
      stopReading: readEarly(socket, head),
      stopWaiting: inputDeadline(timeoutMs, () => {
        if (this.#end(handshake)) this.#onFailure(remote, 'too many handshakes were in progress');
        socket.destroy();
      }),
    };
    this.#open.add(handshake);
    const hasFailed = handshake.openedAt - (this.#failedAt.get(party) ?? -Infinity) < REMEMBERED_MS;
    (hasFailed ? this.#waitingLast : this.#waiting).add(party, handshake);
    socket.once('close', () => this.#end(handshake));
    this.#schedule();
  }

  /** Closes the connections whose handshakes have not ended. */
  destroyUnfinished(): void {
    for (const { socket } of this.#open) socket.destroy();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#running.size >= MAX_HANDSHAKES) return;
    if (this.#waiting.isEmpty && this.#waitingLast.isEmpty) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      for (let begun = 0; begun < HANDSHAKES_PER_TURN && this.#running.size < MAX_HANDSHAKES; begun++) {
        const next = this.#waiting.dequeue() ?? this.#waitingLast.dequeue();
        if (next === undefined) return;
        this.#begin(next);
      }
      this.#schedule();
    });
  }

  #begin(handshake: Handshake): void {
    // The handshake is about to be removed.
    if (handshake.socket.destroyed) return;
    const waitedMs = performance.now() - handshake.openedAt;
    handshake.stopReading();
    handshake.stopWaiting();
    handshake.stopWaiting = inputDeadline(handshake.timeoutMs, () => {
      this.#failed(handshake, 'the client did not finish in time');
      handshake.socket.destroy();
    });
    this.#running.set(
      handshake,
      setTimeout(() => this.#uncount(handshake), COUNTED_MS),
    );
    this.#acceptor.accept(handshake.socket, {
      secured: (socket) => {
        // The deadline may have passed in this turn.
        if (!this.#end(handshake)) return;
        writeInPieces(socket);
        closeWhenReset(socket);
        socket.once('close', countNativeBytes(CONNECTION_BYTES));
        handshake.onSecure(socket, waitedMs);
      },
      failed: (error) => this.#failed(handshake, reasonOf(error)),
    });
  }

  #failed(handshake: Handshake, reason: string): void {
    if (!this.#end(handshake)) return;
    setNewest(this.#failedAt, handshake.party, performance.now(), MAX_REMEMBERED);
    this.#onFailure(handshake.remote, reason);
  }

  /** Removes a handshake, whatever its result. Returns false if it had already been removed. */
  #end(handshake: Handshake): boolean {
    if (!this.#open.delete(handshake)) return false;
    handshake.stopWaiting();
    this.#waiting.remove(handshake.party, handshake);
    this.#waitingLast.remove(handshake.party, handshake);
    this.#uncount(handshake);
    return true;
  }

  #uncount(handshake: Handshake): void {
    clearTimeout(this.#running.get(handshake));
    if (this.#running.delete(handshake)) this.#schedule();
  }
}

/** The TLS alerts that clients send when they refuse a certificate. */
const REFUSED = /ALERT_(BAD_CERTIFICATE|CERTIFICATE_UNKNOWN|UNKNOWN_CA)$/;

function reasonOf({ code = '', message }: NodeJS.ErrnoException): string {
  if (REFUSED.test(code))
    return "the client does not accept this node's certificate: give the client the CA's certificate (ca.crt)";
  if (code.endsWith('ALERT_CERTIFICATE_EXPIRED'))
    return "the client considers this node's certificate expired";
  if (code === 'ECONNRESET') return 'the client disconnected';
  return message;
}

/**
 * Items that wait, each of them for one party. Parties take turns, so that one with thousands of items does not delay
 * the others.
 *
 * The newest item of a party comes first. If more arrive than can be done in time, the oldest are those whose party is
 * about to give up: in the order of arrival, all work would be done for clients that have just left.
 */
export class FairQueue<Item> {
  readonly #parties = new Map<string, Item[]>();

  get isEmpty(): boolean {
    return this.#parties.size === 0;
  }

  add(party: string, item: Item): void {
    const items = this.#parties.get(party);
    if (items === undefined) this.#parties.set(party, [item]);
    else items.push(item);
  }

  /** Removes and returns the item whose turn it is. */
  dequeue(): Item | undefined {
    for (const [party, items] of this.#parties) {
      const item = items.pop();
      // If the party has more items, it moves to the end of the queue.
      this.#parties.delete(party);
      if (items.length > 0) this.#parties.set(party, items);
      return item;
    }
    return undefined;
  }

  /** Searching thousands of items takes less time than closing one socket. */
  remove(party: string, item: Item): void {
    const items = this.#parties.get(party) ?? [];
    const at = items.indexOf(item);
    if (at !== -1) items.splice(at, 1);
    if (items.length === 0) this.#parties.delete(party);
  }
}
