import { AsyncResource } from 'node:async_hooks';
import { isLackOfSpace, isOutage } from '../../../../client/outage.ts';
import { afterReturnedWork } from '../../../../client/returned-work.ts';
import { isThenable } from '../../../../util/is-thenable.ts';
import { pause } from '../../../../util/runtime.ts';
import { MAX_RETURNS, returnPauseMs } from './returned-values.ts';
import { HandlerContext, type TakenValue } from './taken-value.ts';
import type { ValueRemovals } from './value-removals.ts';
import type { WorkSettings } from './work-options.ts';
import type { WorkerSlots } from './worker-slots.ts';
import type { WorkerState } from './worker-state.ts';

/** Runs a worker's handlers, and decides from the end of each whether its value is deleted, moved back or set aside. */
export class HandlerRuns<Value> {
  readonly #state: WorkerState<Value>;
  readonly #slots: WorkerSlots<Value>;
  readonly #removals: ValueRemovals<Value>;
  #handlers = 0;
  #reports = 0;

  constructor(state: WorkerState<Value>, slots: WorkerSlots<Value>, removals: ValueRemovals<Value>) {
    this.#state = state;
    this.#slots = slots;
    this.#removals = removals;
  }

  /** Whether a handler has not ended, even one whose value a close has moved back. */
  get hasHandlers(): boolean {
    return this.#handlers > 0;
  }

  /** Whether a call of `onError` is yet to begin or to end. */
  get hasReports(): boolean {
    return this.#reports > 0;
  }

  handle(taken: TakenValue<Value>): void {
    taken.stage = 'running';
    taken.returns = this.#state.returned.of(taken.checksum);
    this.#handlers++;
    try {
      // Otherwise a handler would see what the one before it has set with `enterWith`.
      const returned = new AsyncResource('CordwoodValue').runInAsyncScope(
        this.#state.settings.handler,
        undefined,
        taken.value,
        new HandlerContext(taken),
      );
      const work = afterReturnedWork(returned);
      if (isThenable(work))
        return void work.then(
          () => this.#end(taken, null),
          (error: unknown) => this.#end(taken, { error }),
        );
    } catch (error) {
      this.#end(taken, { error });
      return;
    }
    this.#end(taken, null);
  }

  /** Moves a value to the failed ones, and reports its error. */
  async setAside(taken: TakenValue<Value>, error: unknown): Promise<void> {
    this.#reports++;
    this.#state.returned.forget(taken.checksum);
    const removal = await this.#removals.moveOut(taken, this.#state.settings.names.failed);
    this.#removals.warnOfRepeat(taken, removal);
    // `tx.ack` fails if the value has been moved back, which is no failure of that value.
    if (removal === false && taken.ack !== 'none') this.#noteReported();
    else void this.#tell(this.#state.settings.onError, error, taken.value);
    this.#state.forget(taken);
    this.#slots.refill();
  }

  #end(taken: TakenValue<Value>, failure: { readonly error: unknown } | null): void {
    this.#handlers--;
    if (taken.stage === 'leaving') this.#slots.rest();
    else if (taken.ack === 'committed') this.#endAcknowledged(taken, failure);
    else if (taken.wasToldToStop || (failure !== null && this.#isExcused(taken, failure.error)))
      void this.#slots.giveBack(taken);
    else if (failure === null) {
      this.#removals.finish(taken);
      this.#slots.refill();
    } else if (isLackOfSpace(failure.error)) {
      this.#state.retries.warnOfFull(failure.error);
      void this.#postpone(taken, false);
    } else if (taken.returns.counted < MAX_RETURNS && isOutage(failure.error, this.#state.isStopped))
      void this.#postpone(taken, true);
    else void this.setAside(taken, failure.error);
  }

  /** The handler's transaction has deleted the value, so a later error can only be reported. The empty stack is left to drop. */
  #endAcknowledged(taken: TakenValue<Value>, failure: { readonly error: unknown } | null): void {
    if (failure !== null) {
      this.#reports++;
      void this.#tell(this.#state.settings.onErrorAfterAck, failure.error, taken.value);
    }
    this.#removals.finish(taken);
    this.#slots.refill();
  }

  /** Moves a value back after a transient error. If that `mayCount` against the value, it does unless this worker meets an outage, too. */
  async #postpone(taken: TakenValue<Value>, mayCount: boolean): Promise<void> {
    taken.stage = 'leaving';
    const failures = this.#removals.failures;
    const { all, counted } = taken.returns;
    await pause(this.#state.runtime, returnPauseMs(all), this.#state.stopped);
    await this.#removals.moveOut(taken, this.#state.settings.names.stack, taken);
    if (taken.checksum !== undefined && this.#removals.failures === failures)
      this.#state.returned.note(taken.checksum, { all: all + 1, counted: counted + Number(mayCount) });
    this.#state.forget(taken);
    this.#slots.rest();
  }

  /**
   * Whether a handler's error says nothing about its value. During a close, the program may have closed what the handler needs. A
   * handler may also have passed on the signal that stops the worker.
   */
  #isExcused({ stopReason }: TakenValue<Value>, error: unknown): boolean {
    if (this.#state.isClosing || stopReason !== undefined) return true;
    const { signal } = this.#state.settings;
    return signal?.aborted === true && [error, (Object(error) as Error).cause].includes(signal.reason);
  }

  async #tell(
    onError: WorkSettings<Value>['onError'],
    error: unknown,
    value: Value | undefined,
  ): Promise<void> {
    try {
      await onError(error, value);
    } catch (thrown) {
      this.#state.fail(thrown);
    }
    this.#noteReported();
  }

  #noteReported(): void {
    this.#reports--;
    this.#state.noteChange();
  }
}
