import type { Attempt } from '../../../transactions/client/attempt.ts';
import { Stacks } from '../../operations.ts';
import { NO_RETURNS, type Returns } from './returned-values.ts';
import type { StackHandlerContext } from './work-options.ts';
import type { WorkerLease } from './worker-lease.ts';

/** One of a worker's stacks, from the sending of its take until the cluster has confirmed that the stack is gone. */
export class TakenValue<Value> {
  readonly lease: WorkerLease;
  readonly serial: number;
  /** `leaving`: the value is being deleted or moved, and nothing that its handler does later has an effect. */
  stage: 'taking' | 'running' | 'leaving' = 'taking';
  value: Value | undefined = undefined;
  /** Of the value's bytes; set only while the worker has returned values to recognize, or when it returns this one. */
  checksum: number | undefined = undefined;
  /** How often the worker had returned the value when its handler began. */
  returns: Returns = NO_RETURNS;
  /** `attempted`: a transaction with `tx.ack` has run, and may have deleted the value. */
  ack: 'none' | 'attempted' | 'committed' = 'none';
  /** Why the handler should stop; undefined if it may continue. */
  stopReason: unknown = undefined;
  /** Created when the handler asks for its signal, because that takes longer than everything else that a value needs. */
  #controller: AbortController | null = null;
  /** The token of the first lock that was lost while the handler ran. */
  #lostToken: number | undefined = undefined;

  constructor(lease: WorkerLease) {
    this.lease = lease;
    this.serial = ++lease.lastSerial;
  }

  get name(): string {
    return this.lease.nameOf(this.serial);
  }

  /** Whether the handler has asked for its signal. */
  get isWatched(): boolean {
    return this.#controller !== null;
  }

  /**
   * Whether the handler may have returned before its work was done. A handler that never read its signal
   * cannot have.
   */
  get wasToldToStop(): boolean {
    return this.stopReason !== undefined && this.isWatched;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.stopReason !== undefined) this.#controller.abort(this.stopReason);
    return this.#controller.signal;
  }

  /** Like `interrupt`, because the worker has lost its lease. */
  noteLoss(reason: unknown): void {
    this.#lostToken ??= this.lease.token;
    this.interrupt(reason);
  }

  /** Called when the worker has a lease again. If the cluster has kept the lock all along, a handler that has not heard of the loss never does. */
  noteNewLease(): void {
    if (!this.isWatched && this.#lostToken === this.lease.token) this.stopReason = undefined;
  }

  /** Has no effect unless the handler is running. */
  interrupt(reason: unknown): void {
    if (this.stage !== 'running') return;
    this.stopReason ??= reason;
    this.#controller?.abort(this.stopReason);
  }
}

/** Shows a handler only its signal. */
export class HandlerContext implements StackHandlerContext {
  readonly #taken: TakenValue<unknown>;

  constructor(taken: TakenValue<unknown>) {
    this.#taken = taken;
  }

  get signal(): AbortSignal {
    return this.#taken.signal;
  }

  /** See `Transaction.ack`. Only one take ever fills the value's stack, so if that has a value, it is this one. */
  static ack(context: HandlerContext, attempt: Attempt): void {
    const taken = context.#taken;
    const { name } = taken;
    attempt.handle('ack', name, () => {
      attempt.require(Stacks.expect, { name, size: 1 });
      // A transaction cannot drop the emptied stack. The worker does, or whoever recovers its values.
      attempt.change(Stacks.trim, { name, keep: 1, countsRemoved: true });
      attempt.afterCommit.push(() => void (taken.ack = 'committed'));
      if (taken.ack === 'none') taken.ack = 'attempted';
      return context;
    });
  }
}

export function isLeaving({ stage }: Pick<TakenValue<unknown>, 'stage'>): boolean {
  return stage === 'leaving';
}
