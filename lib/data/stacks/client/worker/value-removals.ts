import { CordwoodError } from '../../../../../protocol/errors.ts';
import type { TakenValue } from './taken-value.ts';
import { isFull } from './worker-retries.ts';
import type { WorkerState } from './worker-state.ts';

/**
 * How a deletion or a move has ended. False: the value was gone, and no attempt of this worker can have removed it.
 * `unconfirmed`: the worker has stopped and given up. True: there is nothing to warn of.
 */
export type Removal = boolean | 'unconfirmed';

/** Deletes a worker's values or moves them out of its stacks, and repeats those commands until the cluster confirms them. */
export class ValueRemovals<Value> {
  readonly #state: WorkerState<Value>;
  /** Number of deletions and moves that are being retried. */
  #resends = 0;
  #failures = 0;

  constructor(state: WorkerState<Value>) {
    this.#state = state;
  }

  get isResending(): boolean {
    return this.#resends > 0;
  }

  /** Number of deletions and moves whose first attempt has failed. */
  get failures(): number {
    return this.#failures;
  }

  finish(taken: TakenValue<Value>): void {
    taken.stage = 'leaving';
    taken.value = undefined;
    this.#state.returned.forget(taken.checksum);
    const onDeleted = (removal: Removal): void => {
      this.warnOfRepeat(taken, removal);
      this.#state.forget(taken);
    };
    this.#state.requests
      .finish(taken)
      .then(onDeleted, (error: unknown) =>
        this.#resend(error, () => this.#state.requests.finish(taken)).then(onDeleted),
      );
  }

  async moveBack(taken: TakenValue<Value>): Promise<void> {
    await this.moveOut(taken, this.#state.settings.names.stack);
    this.#state.forget(taken);
  }

  moveOut(taken: TakenValue<Value>, to: string, checksummed?: TakenValue<Value>): Promise<Removal> {
    taken.stage = 'leaving';
    this.#state.noteChange();
    const send = (): Promise<boolean> => this.#state.requests.moveOut(taken.name, to, checksummed);
    return send().catch((error: unknown) => this.#resend(error, send));
  }

  /** Called when a value whose handler has ended was to be deleted or set aside. */
  warnOfRepeat({ ack }: TakenValue<Value>, removal: Removal): void {
    if (ack === 'committed') return;
    if (removal === false && ack === 'none')
      this.#state.retries.warnOfLease(
        'has finished a value that had already been moved back, so the value is handled again',
      );
    else if (removal === 'unconfirmed') this.#state.retries.warnOfUnconfirmed();
  }

  /**
   * Repeats a deletion or a move that has failed with `firstError`, also after the lease: until another worker has moved the value
   * back, it still counts. Only a worker that has stopped gives up, and leaves the value to the others. Never rejects.
   */
  async #resend(firstError: unknown, send: () => Promise<boolean>): Promise<Removal> {
    const attempts = { mayHaveRun: false };
    const mayRepeat = (error: unknown): boolean => {
      attempts.mayHaveRun ||= !CordwoodError.is(error) || error.outcome !== 'not_applied';
      return (
        this.#state.retries.mayPass(error) &&
        (!this.#state.isStopped || (this.#state.lease.isHeld && !isFull(error)))
      );
    };
    this.#resends++;
    this.#failures++;
    try {
      if (!mayRepeat(firstError)) throw firstError;
      return (await this.#state.retries.repeat(send, mayRepeat)) || attempts.mayHaveRun;
    } catch (error) {
      const isClosed = this.#state.isStopped && CordwoodError.is(error) && error.code === 'CLOSED';
      if (isClosed || this.#state.retries.mayPass(error)) return 'unconfirmed';
      this.#state.fail(this.#state.requests.withRemedy(error));
      return true;
    } finally {
      this.#resends--;
      this.#state.noteChange();
    }
  }
}
