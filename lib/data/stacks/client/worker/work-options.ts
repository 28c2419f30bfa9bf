import { badArgument } from '../../../../../protocol/errors.ts';
import { refuseGeneratorFunction } from '../../../../client/generator-functions.ts';
import { CLOSE_GRACE_MS } from '../../../../client/shutdown.ts';
import {
  callback,
  checkOptions,
  flag,
  MAX_TIMER_MS,
  type Rules,
  signal,
  wholeNumber,
} from '../../../../util/check-options.ts';
import { describeFailure } from '../../../../util/describe-failure.ts';
import { inOwnContext } from '../../../../util/own-context.ts';
import { MIN_TTL_MS } from '../../../locks/client/lock.ts';
import { DEFAULT_LEASE_MS, MAX_LEASE_MS } from '../../../locks/operations.ts';
import { WorkerNames } from '../../worker-names.ts';

/** The second argument of a handler of `stack.work`. Pass it to `tx.ack` to delete the value in a transaction. */
export interface StackHandlerContext {
  /**
   * Aborts when the worker has lost its lease, or when its client closes and the grace period is nearly over. If the handler
   * has read this property, its value then returns to the stack, whether the handler returns or throws.
   */
  readonly signal: AbortSignal;
}

/** Options of `stack.work`. */
export interface StackWorkOptions<Value = unknown> {
  /** Maximum number of handlers that run at a time. Default 1. */
  readonly concurrency?: number | undefined;
  /**
   * Lease duration: how long the values of a dead worker stay taken. A live worker renews its lease, so a handler may run for
   * longer. At least 100 ms. Default 30 s.
   *
   * The lease is best longer than an election. If a handler blocks the event loop for longer than the lease, other
   * workers move its value back every time, and its worker warns with `CORDWOOD_WORKER_LEASE_LOST`. Raise `leaseMs`
   * then, and also if a slow link needs longer than that for `concurrency` values.
   */
  readonly leaseMs?: number | undefined;
  /** Stops taking values. Values that were already taken are finished. A handler that returns early because of it has succeeded. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Stops the worker once the stack is empty and no worker has a value in progress, both at one moment. The values of dead workers
   * count until they have been recovered and handled. Failed values do not count.
   *
   * Use this option to end a search. `size() === 0` would end it early, because the stack is empty while a handler is
   * about to push.
   */
  readonly untilEmpty?: boolean | undefined;
  /**
   * How long `close` of the client or its node waits for running handlers and `onError`. Then it moves the handlers' values back.
   * Their signals abort when a fifth of this period remains, and a handler that uses its signal then gets the full period again.
   * Default 3 s.
   */
  readonly closeGraceMs?: number | undefined;
  /**
   * Called with the error of a handler, after the move of its value to `NAME/failed`, or after `tx.ack` has deleted it.
   * `value` is undefined if it could not be
   * decoded. If the callback throws or rejects, `work` rejects with that error. Default: a warning of the process.
   *
   * To close the client here, write `void client.close()`, because awaiting the close takes the whole `closeGraceMs`.
   */
  readonly onError?: ((error: unknown, value: Value | undefined) => unknown) | undefined;
}

/** @internal The checked arguments of `stack.work`, with their defaults. */
export interface WorkSettings<Value> {
  readonly names: WorkerNames;
  readonly handler: (value: Value, context: StackHandlerContext) => unknown;
  readonly concurrency: number;
  readonly leaseMs: number;
  readonly signal: AbortSignal | undefined;
  readonly untilEmpty: boolean;
  readonly closeGraceMs: number;
  readonly onError: (error: unknown, value: Value | undefined) => unknown;
  /** Differs from `onError` only in its default. */
  readonly onErrorAfterAck: WorkSettings<Value>['onError'];
}

const RULES: Rules<StackWorkOptions> = {
  concurrency: wholeNumber(1),
  leaseMs: wholeNumber(MIN_TTL_MS, MAX_LEASE_MS),
  signal,
  untilEmpty: flag,
  closeGraceMs: wholeNumber(0, MAX_TIMER_MS),
  onError: callback,
};

/** @internal */
export function workSettings<Value>(
  name: string,
  handler: WorkSettings<Value>['handler'],
  options: StackWorkOptions<Value>,
): WorkSettings<Value> {
  // Otherwise every value would move to the failed ones.
  if (typeof handler !== 'function') throw badArgument(new TypeError('the handler must be a function'));
  refuseGeneratorFunction('the handler', handler);
  checkOptions(options, RULES);
  const names = new WorkerNames(name);
  return {
    names,
    handler,
    concurrency: options.concurrency ?? 1,
    leaseMs: options.leaseMs ?? DEFAULT_LEASE_MS,
    signal: options.signal,
    untilEmpty: options.untilEmpty ?? false,
    closeGraceMs: options.closeGraceMs ?? CLOSE_GRACE_MS,
    onError: inOwnContext(
      options.onError ?? warnOf(`, so its value moves to ${JSON.stringify(names.failed)}`),
    ),
    onErrorAfterAck: inOwnContext(options.onError ?? warnOf(' after tx.ack had deleted its value')),
  };
}

function warnOf(consequence: string): (error: unknown) => void {
  return (error) =>
    process.emitWarning(`a handler has failed${consequence}: ${describeFailure(error)}`, {
      code: 'CORDWOOD_VALUE_FAILED',
      detail: 'Pass an onError callback to work() to handle these errors yourself.',
    });
}
