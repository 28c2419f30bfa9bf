import { CordwoodError } from '../../../../../protocol/errors.ts';
import { pause } from '../../../../util/runtime.ts';
import type { LeaseKeeper } from './lease-keeper.ts';
import { TakenValue } from './taken-value.ts';
import type { ValueRemovals } from './value-removals.ts';
import { NOTHING, Undecodable } from './worker-requests.ts';
import { nextPauseMs, PAUSE_MS } from './worker-retries.ts';
import type { WorkerState } from './worker-state.ts';

/** Receives what the slots have taken. Each such slot stays busy until `refill`, `rest` or `giveBack` frees it. */
export interface ValueReceiver<Value> {
  onValue(taken: TakenValue<Value>): void;
  onUndecodable(taken: TakenValue<Value>, error: unknown): void;
}

/**
 * Takes a value for each free slot of a worker. Slots are only counted. A slot whose handler has succeeded sends the deletion
 * together with its next take, so a value costs one commit. Slots that have found nothing are idle, and share one wait at the leader.
 */
export class WorkerSlots<Value> {
  readonly #state: WorkerState<Value>;
  readonly #keeper: LeaseKeeper<Value>;
  readonly #removals: ValueRemovals<Value>;
  readonly #receiver: ValueReceiver<Value>;
  #idleSlots: number;
  /**
   * How many idle slots send a take when the leader announces a value. It grows with each value found, so a
   * trickle of values causes few empty takes.
   */
  #burst = 1;
  /** The pause before the next take of an idle slot; 0 unless the last take has failed. */
  #takePauseMs = 0;

  constructor(
    state: WorkerState<Value>,
    keeper: LeaseKeeper<Value>,
    removals: ValueRemovals<Value>,
    receiver: ValueReceiver<Value>,
  ) {
    this.#state = state;
    this.#keeper = keeper;
    this.#removals = removals;
    this.#receiver = receiver;
    this.#idleSlots = state.settings.concurrency;
  }

  /** Resolves when the worker has stopped. */
  async fillIdleSlots(): Promise<void> {
    while (!this.#state.isStopped) {
      await this.#state.until(() => this.#state.isStopped || (this.#idleSlots > 0 && this.#mayTake));
      const term = this.#keeper.term;
      if (this.#takePauseMs > 0) await pause(this.#state.runtime, this.#takePauseMs, term);
      await this.#waitForValue(term);
      if (term.aborted) continue;
      const slots = Math.min(this.#idleSlots, this.#burst);
      this.#idleSlots -= slots;
      for (let left = slots; left > 0; left--) this.#take();
    }
  }

  /** Called when a slot has become free. */
  refill(): void {
    if (this.#mayTake) this.#take();
    else this.rest();
  }

  /** Frees a slot without a take. */
  rest(): void {
    this.#idleSlots++;
    this.#state.noteChange();
  }

  /** Moves a value back, and frees its slot. */
  async giveBack(taken: TakenValue<Value>): Promise<void> {
    await this.#removals.moveBack(taken);
    this.rest();
  }

  /** No slot takes while removals are retried, or their number would have no bound. */
  get #mayTake(): boolean {
    return !this.#removals.isResending && !this.#keeper.term.aborted;
  }

  /** Resolves when a take is worth sending, or `ended` has aborted. A take is an entry of the log, and a wait is not. */
  async #waitForValue(ended: AbortSignal): Promise<void> {
    const { runtime } = this.#state;
    const sinceMs = runtime.now();
    const hasEnded = (): boolean => ended.aborted;
    while (!hasEnded())
      try {
        if (await this.#state.requests.waitForValue(this.#state.lease, sinceMs, ended)) return;
      } catch (error) {
        if (!hasEnded() && !this.#state.retries.mayPass(error)) this.#state.failUnlessStopped(error);
        await pause(runtime, PAUSE_MS, ended);
      }
  }

  #take(): void {
    const taken = new TakenValue<Value>(this.#state.lease);
    this.#state.open.add(taken);
    this.#state.requests.take(taken, this.#state.returned.isEmpty ? undefined : taken).then(
      (result) => this.#onTaken(taken, result),
      (error: unknown) => this.#onFailedTake(taken, error),
    );
  }

  #onTaken(taken: TakenValue<Value>, result: unknown): void {
    this.#takePauseMs = 0;
    if (result === NOTHING) {
      this.#burst = 1;
      this.#state.forget(taken);
      this.rest();
    } else if (result instanceof Undecodable) {
      // During a close, move the value back, because the close may not wait for `onError`.
      if (this.#state.isClosing) void this.giveBack(taken);
      else this.#receiver.onUndecodable(taken, result.error);
    } else {
      this.#burst++;
      taken.value = result as Value;
      this.#receiver.onValue(taken);
    }
  }

  #onFailedTake(taken: TakenValue<Value>, error: unknown): void {
    this.#burst = 1;
    this.#takePauseMs = nextPauseMs(this.#takePauseMs);
    if (!this.#state.retries.mayPass(error)) this.#state.failUnlessStopped(error);
    // If the take runs even later than this move, `recoverValues` finds its value.
    if (CordwoodError.is(error) && error.outcome === 'not_applied') {
      this.#state.forget(taken);
      this.rest();
    } else void this.giveBack(taken);
  }
}
