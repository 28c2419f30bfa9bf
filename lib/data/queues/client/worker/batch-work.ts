import { types } from 'node:util';
import { Rejection, ReturnedWork } from '../../../../client/returned-work.ts';
import { describeFailure } from '../../../../util/describe-failure.ts';
import type { Job } from '../job.ts';
import { iteratorFailure, UnrecoverableError } from '../failure.ts';

const ERROR_TAGS: ReadonlySet<string> = new Set(['[object Error]', '[object DOMException]']);

/**
 * The work in the results of a batch. Its handler cannot throw for one job, so it may also report a failure as a result: an
 * error, or a rejected entry of `Promise.allSettled`. A failure inside an element belongs to the whole batch, because the
 * element may be a chunk of other jobs.
 */
export class BatchWork extends ReturnedWork {
  /** Set if a result that may be the program's own data belongs to no job in particular. */
  #doubt: Rejection | undefined;

  constructor() {
    super(iteratorFailure);
  }

  /**
   * Returns by index why jobs have failed, or undefined if none has. Both lists come from `settle`.
   *
   * @throws a failure that belongs to no job in particular, and is therefore that of the batch
   */
  failures(
    jobs: readonly Job[],
    values: readonly unknown[],
    others: readonly unknown[],
  ): Map<number, unknown> | undefined {
    for (const value of others) {
      const failure = failureIn(value);
      if (failure instanceof Doubt) this.#doubt ??= failure;
      else if (failure !== undefined) throw failure.reason;
    }
    // An interrupted batch gives back every job whose result is not `true`, whatever that means.
    const isInterrupted = jobs.some(({ wasToldToStop }) => wasToldToStop);
    let failures: Map<number, unknown> | undefined;
    for (let i = 0; i < jobs.length; i++) {
      // A doubt is not thrown, because the jobs would then run again in smaller batches.
      const failure = failureIn(values[i]) ?? this.#doubt;
      if (failure === undefined || (isInterrupted && failure instanceof Doubt)) continue;
      (failures ??= new Map()).set(i, failure.reason);
    }
    return failures;
  }

  protected override contentsOf(value: object, depth: number): Iterable<unknown> {
    const result = depth === 0 ? unwrapSettled(value) : value;
    if (isRejectedEntry(result)) {
      const failure = failureOfEntry(result);
      if (depth === 0) return [];
      if (failure instanceof Doubt) this.#doubt ??= failure;
      else this.fail(failure.reason);
      return [];
    }
    return types.isMap(value) || types.isSet(value) ? value.values() : super.contentsOf(value, depth);
  }
}

/** `{ status: 'rejected', reason: 'spam' }` may be a failure or a verdict, so its job is neither acknowledged nor repeated. */
class Doubt extends Rejection {
  constructor({ reason }: PromiseRejectedResult) {
    super(
      new UnrecoverableError(
        `the handler returned { status: 'rejected', reason } with a reason that is not an Error (${describeFailure(reason)}), ` +
          'so the job is not retried. If that is a result, give it another field, such as id. If it is a failure, ' +
          'reject with an Error, and retry the job',
      ),
    );
  }
}

function failureIn(result: unknown): Rejection | undefined {
  if (result instanceof Rejection) return result;
  const value = unwrapSettled(result);
  if (isError(value)) return new Rejection(value);
  return isRejectedEntry(value) ? failureOfEntry(value) : undefined;
}

/** An error cannot be stored, so an entry that has one is no result. */
function failureOfEntry(entry: PromiseRejectedResult): Rejection {
  return isError(entry.reason) ? new Rejection(entry.reason) : new Doubt(entry);
}

/** An error from another realm, as under Jest, is not an instance of this realm's `Error`. */
function isError(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return value instanceof Error || ERROR_TAGS.has(Object.prototype.toString.call(value));
}

/** Returns the value in a fulfilled entry of `Promise.allSettled`. Other results are returned unchanged. */
export function unwrapSettled(result: unknown): unknown {
  return isEntry(result, 'fulfilled', 'value') ? (result as PromiseFulfilledResult<unknown>).value : result;
}

function isRejectedEntry(result: unknown): result is PromiseRejectedResult {
  return isEntry(result, 'rejected', 'reason');
}

/** A result with further fields is the program's own, such as a payment that was rejected. */
function isEntry(result: unknown, status: string, field: string): boolean {
  if (typeof result !== 'object' || result === null || !(field in result)) return false;
  return (result as { status?: unknown }).status === status && Object.keys(result).length === 2;
}
