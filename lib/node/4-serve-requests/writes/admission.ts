import { isolated } from '../../../util/listeners.ts';
import type { Submit } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import { BatchShortcut } from './batch-shortcut.ts';
import { DeferredWrites } from './deferred-writes.ts';
import { HeldRivals } from './held-rivals.ts';
import { MeasuredWrites, type MeasuringDeps } from './measured-writes.ts';
import type { PendingReads } from '../reads/pending-reads.ts';
import { TermFence } from './term-fence.ts';
import type { Waiters } from '../reads/waiters.ts';
import { WriteCheck, type WriteCheckDeps } from './write-check.ts';
import { WriteRouter, type WriteRouterDeps } from './write-router.ts';
import { ANY_CAUSE, Cause, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

export type AdmissionDeps = WriteCheckDeps &
  WriteRouterDeps &
  MeasuringDeps & {
    readonly reads: PendingReads;
    readonly waiters: Pick<Waiters, 'waitsOf'>;
  };

/**
 * Takes clients' writes through these stages, in this order. A stage knows only later stages.
 *
 * 1. `DeferredWrites` holds a take that would find no job.
 * 2. `HeldRivals` holds a write that would make a transaction conflict again.
 * 3. `BatchShortcut` skips the remaining stages if they have just passed a similar write.
 * 4. `TermFence` refuses a command of a term that has ended.
 * 5. `WriteRouter` forwards a write to the leader, or holds it until there is one.
 * 6. `MeasuredWrites` refuses a command that is too large to decode.
 * 7. `WriteCheck` refuses what the leader may not log now, and adds the rest to the open batch.
 *
 * The node's role can change while a write is held in stage 5 or 6, so this class returns such a write to an earlier stage. It also
 * counts the bytes in flight, and tells the readers of sockets when there is room again.
 */
export class Admission {
  readonly deferred: DeferredWrites;
  readonly #rivals: HeldRivals;
  readonly #fence: TermFence;
  readonly #router: WriteRouter;
  readonly #measured: MeasuredWrites;
  readonly #deps: AdmissionDeps;
  readonly #roomWaiters = new Set<() => void>();

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
    const check = new WriteCheck(deps);
    this.#measured = new MeasuredWrites(deps, check);
    this.#router = new WriteRouter(deps, this.#measured);
    this.#fence = new TermFence(deps, this.#router);
    const shortcut = new BatchShortcut(deps, this.#fence, this.#measured, check);
    this.#rivals = new HeldRivals(deps, shortcut);
    this.deferred = new DeferredWrites(deps, this.#rivals);
  }

  /** Takes a run of write frames. */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    // Earlier writes that are still held go first. Nothing else keeps the order of unordered commands.
    if (this.#router.mayRelease) this.passOnHeld();
    this.deferred.submit(bytes, start, end, sink);
    this.#deps.loop.wakeFor(Cause.write);
  }

  /** Passes on the writes that have waited for a leader, because there is one now. */
  passOnHeld(): void {
    this.#router.release((...run) => this.submit(...run));
  }

  /** Refuses the writes that wait for a leader or for their measurement, because no turn will follow. */
  refuseHeld(refuse: Submit): void {
    this.#router.release(refuse);
    this.#measured.release(refuse);
  }

  /** Refuses writes that have waited too long for a leader, or for the baseline. */
  expire(now: number): void {
    this.#router.expire(now);
  }

  get wakesOn(): Causes {
    const isHolding = this.#router.heldBytes + this.#measured.heldBytes > 0;
    if (isHolding || this.awaited || this.#rivals.isActive) return ANY_CAUSE;
    // A query or an applied commit can give a transaction a hold, but only a leader keeps writes out for it.
    return Cause.write | Cause.wait | (this.#deps.core.role === 'leader' ? Cause.state : NO_CAUSE);
  }

  /** Called at the end of a turn: passes on the writes that need not wait any longer, and reports room. */
  turn(): void {
    if (this.#router.mayRelease) this.passOnHeld();
    this.#rivals.review();
    this.#measured.review(this.#fence);
    if (this.#roomWaiters.size > 0 && !this.saturated) this.releaseWaiters();
  }

  nextTurnMs(nowMs: number): number {
    return this.#rivals.nextTurnMs(nowMs);
  }

  close(): void {
    this.deferred.turn(Infinity);
    this.#rivals.review();
  }

  /** Bytes of accepted commands that are not committed, or not on this node's disk. */
  get uncommittedBytes(): number {
    const { pipeline, forwarder, reads } = this.#deps;
    return pipeline.bytes + forwarder.bytes + reads.bytes + this.#router.heldBytes + this.#measured.heldBytes;
  }

  /** Whether too much is in flight: read no more requests until `onRoom` calls. */
  get saturated(): boolean {
    return this.uncommittedBytes > this.#deps.options.maxUncommittedBytes;
  }

  /** Whether any code waits for room, so that the log must report what this node's disk has taken. */
  get awaited(): boolean {
    return this.#roomWaiters.size > 0;
  }

  /** Calls `callback` once when there is room, which may be at once. Returns a function that ends the wait. */
  onRoom(callback: () => void): () => void {
    if (!this.saturated) {
      callback();
      return () => undefined;
    }
    // Wrapped, because the same callback may be given twice.
    const waiter = (): void => {
      callback();
    };
    this.#roomWaiters.add(waiter);
    // At the end of the next turn, the log is told that it must report its writes, because these make room.
    this.#deps.loop.wake();
    return () => this.#roomWaiters.delete(waiter);
  }

  /** Calls all callbacks that wait for room, because there is some or there will be no more turns. */
  releaseWaiters(): void {
    // Iterate over a copy: a callback may wait again at once, or end the wait of another.
    for (const waiter of [...this.#roomWaiters]) if (this.#roomWaiters.delete(waiter)) isolated(waiter);
  }
}
