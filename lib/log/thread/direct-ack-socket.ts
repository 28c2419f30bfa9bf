import fs from 'node:fs';
import type { Socket } from 'node:net';
import type { AckChannel, DirectAckTarget } from '../log-store.ts';

/**
 * The states of a lent socket, which determine who may write to it. This is the first word of memory that two threads
 * share.
 *
 * ```
 *            lend                 send                      sent
 *   KEPT ───────────▶ LENT ───────────────▶ SENDING ──────────────────▶ LENT, or PARTLY: the kernel had no room for all
 *    ▲                 │                       │ take
 *    │ └───────────────┘ take                  ▼
 *    │                                      AWAITED: its owner sleeps until the frame is sent, then has the socket
 *    └───────────────── take ─── PARTLY
 *
 *   | state | bytes of the rest | the rest of a frame … |
 *   0       4                   8
 * ```
 */
const KEPT = 0;
const LENT = 1;
const SENDING = 2;
const AWAITED = 3;
const PARTLY = 4;
/** The socket is closed, or its borrower died while sending and it is unknown what was sent. Never lent again. */
const LOST = 5;
const REST_OFFSET = 8;
const MEMORY_BYTES = 128;
/**
 * How often, and for how long each time, the owner waits for a send to end. A send is one system call that does not
 * block, so only a thread that died in it takes longer. The wait is split into many short ones because after this
 * process has been stopped for a while, each of its threads needs time to resume.
 */
const WAITS = 50;
const WAIT_MS = 100;
const nothing = new Uint8Array(0);

interface Internals {
  readonly _handle?: { readonly fd?: number } | null;
  /** Only TLS sockets have this property. */
  readonly encrypted?: boolean;
}

/**
 * A socket that its owner lends out while it has nothing to send, so that another thread can send short frames on it.
 * An ack that has to pass through the node's event loop takes a tenth longer and costs as much again
 * (docs/internals/optimizations.md).
 *
 * The owner lends the socket only when everything it wrote has been sent. It takes it back before it writes again and
 * before the socket is closed, because the kernel gives the number of a closed file to the next one.
 */
export class DirectAckSocket implements AckChannel, DirectAckTarget {
  readonly memory: Int32Array<SharedArrayBuffer> = new Int32Array(new SharedArrayBuffer(MEMORY_BYTES));
  readonly fd: number;

  /**
   * Returns null for an encrypted socket: it exposes the file descriptor of the connection below it, and the other
   * thread would write plain frames into the encrypted stream. Also returns null if there is no file descriptor: on
   * Windows, or if Node's internals look different.
   */
  static of(socket: Socket): DirectAckSocket | null {
    const { _handle, encrypted } = socket as unknown as Internals;
    if (encrypted === true) return null;
    const fd = _handle?.fd;
    if (typeof fd !== 'number' || fd < 0 || typeof socket._destroy !== 'function') return null;
    const lent = new DirectAckSocket(fd);
    // Node may close the socket itself, and the owner learns of that later. Without this, after a process had been stopped
    // for a while, acks were written to whichever file had the socket's descriptor number by then. Every way of closing
    // passes through `_destroy` and then through the handle, so either hook is enough if Node bypasses the other.
    if (!lent.#revokeBefore(_handle!, 'close')) return null;
    lent.#revokeBefore(_handle!, 'reset');
    lent.#revokeBefore(socket, '_destroy');
    return lent;
  }

  private constructor(fd: number) {
    this.fd = fd;
  }

  /** Makes a method end the lending permanently before it runs. Returns false if the method cannot be replaced. */
  #revokeBefore(target: object, name: string): boolean {
    const method: unknown = Reflect.get(target, name);
    if (typeof method !== 'function') return false;
    return Reflect.set(target, name, (...args: unknown[]): unknown => {
      this.reclaim();
      Atomics.store(this.memory, 0, LOST);
      return Reflect.apply(method, target, args) as unknown;
    });
  }

  /** Lends the socket. Everything that its owner wrote must have been sent. */
  lend(): void {
    Atomics.compareExchange(this.memory, 0, KEPT, LENT);
  }

  /**
   * Takes the socket back for its owner, who must first write the returned bytes, usually none: they are the rest of a
   * frame whose beginning the kernel has taken. Null: it is unknown how much of a frame was sent, so the connection
   * must end.
   */
  reclaim(): Uint8Array | null {
    const { memory } = this;
    for (let waits = 0; waits < WAITS; waits++) {
      const found = Atomics.compareExchange(memory, 0, LENT, KEPT);
      if (found === LENT || found === KEPT) return nothing;
      if (found === LOST) return null;
      if (found === PARTLY) {
        const rest = Uint8Array.from(new Uint8Array(memory.buffer, REST_OFFSET, memory[1]));
        Atomics.store(memory, 0, KEPT);
        return rest;
      }
      Atomics.compareExchange(memory, 0, SENDING, AWAITED);
      Atomics.wait(memory, 0, AWAITED, WAIT_MS);
    }
    Atomics.store(memory, 0, LOST);
    return null;
  }

  get shared(): DirectAckTarget {
    return this;
  }

  send(frame: Uint8Array): boolean {
    return sendDirectAck(this, frame);
  }
}

/**
 * Sends `frame`, of about a hundred bytes at most, if the socket is lent. Returns false if it was not sent whole; then
 * the owner has to send something. Can be called from any thread.
 */
export function sendDirectAck({ memory, fd }: DirectAckTarget, frame: Uint8Array): boolean {
  if (frame.length > MEMORY_BYTES - REST_OFFSET) return false;
  if (Atomics.compareExchange(memory, 0, LENT, SENDING) !== LENT) return false;
  let sent = 0;
  try {
    sent = fs.writeSync(fd, frame);
  } catch {
    // The kernel has no room for the frame, or the connection has ended, which its owner will notice.
  }
  const isWhole = sent === frame.length;
  const next = isWhole || sent === 0 ? LENT : PARTLY;
  if (next === PARTLY) {
    new Uint8Array(memory.buffer, REST_OFFSET).set(frame.subarray(sent));
    memory[1] = frame.length - sent;
  }
  // The owner may have given up the socket meanwhile, or may be waiting for it. A waiting owner gets the socket at
  // once; otherwise a thread that sends often would always get it first.
  if (Atomics.compareExchange(memory, 0, SENDING, next) === AWAITED) {
    Atomics.compareExchange(memory, 0, AWAITED, next === LENT ? KEPT : next);
    Atomics.notify(memory, 0);
  }
  return isWhole;
}
