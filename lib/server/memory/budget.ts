import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearInterval, setInterval } from 'node:timers';
import { closeLargest, type CutOff } from '../../node/0-base/loop/replies.ts';
import { flushedBytes } from '../../transport/flushed-bytes.ts';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import { PIECE_BYTES } from '../../transport/tls/tls-socket.ts';
import type { ServerLimits } from '../limits.ts';
import { soon } from '../../util/runtime.ts';

/** A partial request up to this size is simply the result of a chunk boundary, however fast its sender is. */
const SEAM_BYTES = 64 << 10;
const SWEEPS_PER_STALL = 10;

/**
 * Limits the bytes that all connections of a server hold in one direction. When the total is too large, the connections
 * that have held the most for the longest are closed.
 */
export class Budget<Kind extends Share = Share> {
  readonly shares: Set<Kind> = new Set();
  readonly #maxBytes: number;
  readonly #why: string;
  #bytes = 0;
  #isRelieving = false;

  /** @param excess completes "too many …", for the log */
  constructor(maxBytes: number, excess: string) {
    this.#maxBytes = maxBytes;
    this.#why = `too many ${excess}, and this connection is among those that use the most buffer memory`;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get exceeded(): boolean {
    return !this.hasCapacityFor(0);
  }

  hasCapacityFor(bytes: number): boolean {
    return this.#bytes + bytes <= this.#maxBytes;
  }

  /** Called by a share whose size has changed. */
  add(bytes: number): void {
    this.#bytes += bytes;
    if (bytes < 0 || !this.exceeded || this.#isRelieving) return;
    this.#isRelieving = true;
    // Deferred, because the node may be in the middle of a turn and about to answer the connection that is closed.
    soon(() => {
      this.#relieve();
      this.#isRelieving = false;
    });
  }

  #relieve(): void {
    // Much may have been sent since the connections were last weighed.
    for (const share of this.shares) share.weigh();
    // Popped values cannot be dropped, so they are left out of the total: they must not cause other
    // connections to be closed.
    let sparedBytes = 0;
    for (const share of this.shares) if (share.holdsOnlyCopies) sparedBytes += share.bytes;
    if (this.hasCapacityFor(-sparedBytes)) return;
    const nowMs = performance.now();
    closeLargest(
      [...this.shares].filter((share) => !share.holdsOnlyCopies),
      (share) => share.bytes * (1 + share.age(nowMs)),
      (share) => share.cutOff(this.#why),
      () => this.#bytes - sparedBytes,
      this.#maxBytes,
    );
  }
}

/** What one connection holds of a budget. */
abstract class Share {
  /** Set while the bytes may include popped values. Such a connection is closed only if they stop moving. */
  holdsOnlyCopies = false;
  readonly #budget: Budget;
  readonly #cutOff: CutOff;
  #bytes = 0;

  constructor(budget: Budget, cutOff: CutOff) {
    this.#budget = budget;
    this.#cutOff = cutOff;
    budget.shares.add(this);
  }

  /** For how long the bytes have not moved, in a unit that all shares of a budget have in common. */
  abstract age(nowMs: number): number;

  /** Size at the last measurement. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Measures the size, if it can change unnoticed, and returns it. */
  weigh(): number {
    return this.#bytes;
  }

  set(bytes: number): void {
    const more = bytes - this.#bytes;
    if (more === 0 || !this.#budget.shares.has(this)) return;
    this.#bytes = bytes;
    this.#budget.add(more);
  }

  /** Gives the bytes back permanently. Idempotent. */
  close(): void {
    this.set(0);
    this.#budget.shares.delete(this);
  }

  cutOff(why: string): void {
    this.close();
    this.#cutOff(why);
  }
}

/** The partial request that a connection has sent so far. It may be as large as a frame, and its rest may never arrive. */
export class UnfinishedInput extends Share {
  #sinceMs = 0;

  override set(bytes: number): void {
    const isNew = bytes < this.bytes || this.bytes <= SEAM_BYTES;
    if (bytes > SEAM_BYTES && isNew) this.#sinceMs = performance.now();
    super.set(bytes);
  }

  age(nowMs: number): number {
    return this.bytes > SEAM_BYTES ? nowMs - this.#sinceMs : 0;
  }
}

/** The answers that a connection has not read yet. */
export class UnsentOutput extends Share {
  readonly #socket: Socket;
  #stillSweeps = 0;
  #sweptSent = 0;
  #sweptFlushed = 0;

  constructor(budget: Budget, socket: Socket, cutOff: CutOff) {
    super(budget, cutOff);
    this.#socket = socket;
  }

  /**
   * Number of sweeps in a row after which nothing had been read. It is not a time: after this process has stalled, the
   * clock has moved on, but no client could read anything.
   */
  age(): number {
    return this.#stillSweeps;
  }

  override weigh(): number {
    const bytes = this.#socket.writableLength;
    // Data that is being sent exists twice: as it was written, and encrypted (tls-socket.ts).
    this.set(isEncrypted(this.#socket) ? bytes + Math.min(bytes, PIECE_BYTES) : bytes);
    return this.bytes;
  }

  sweep(): void {
    const bytes = this.weigh();
    // If answers of the same length follow each other, the unsent size alone does not change.
    const sent = bytes === 0 ? 0 : this.#socket.bytesWritten - bytes;
    const flushed = bytes === 0 ? 0 : flushedBytes(this.#socket);
    const hasMoved = bytes === 0 || sent !== this.#sweptSent || flushed !== this.#sweptFlushed;
    this.#stillSweeps = hasMoved ? 0 : this.#stillSweeps + 1;
    this.#sweptSent = sent;
    this.#sweptFlushed = flushed;
    if (this.#stillSweeps >= SWEEPS_PER_STALL)
      this.cutOff('the client has not read any of its responses for too long');
  }
}

/**
 * The budget for unsent answers. It also disconnects a client that reads none of its answers for too long, however few
 * they are. One sweep checks all connections at intervals: with a timer for each, every write would have to reset it.
 */
export class OutputBudget extends Budget<UnsentOutput> {
  readonly #sweepMs: number;
  #sweeps: NodeJS.Timeout | undefined;

  constructor(limits: Pick<ServerLimits, 'stallTimeoutMs' | 'maxTotalOutputBytes'>) {
    super(limits.maxTotalOutputBytes, 'responses are waiting to be read');
    this.#sweepMs = Math.max(10, limits.stallTimeoutMs / SWEEPS_PER_STALL);
  }

  /** Watches a connection until it is closed. Its owner weighs it after writes that may have left unsent data. */
  watch(socket: Socket, cutOff: CutOff): UnsentOutput {
    const unsent = new UnsentOutput(this, socket, cutOff);
    this.#sweeps ??= setInterval(() => {
      for (const share of this.shares) share.sweep();
    }, this.#sweepMs).unref();
    socket.once('close', () => {
      unsent.close();
      if (this.shares.size > 0) return;
      clearInterval(this.#sweeps);
      this.#sweeps = undefined;
    });
    return unsent;
  }
}
