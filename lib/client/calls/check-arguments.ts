import { types } from 'node:util';
import { badArgument } from '../../../protocol/errors.ts';
import { isOptions, shown } from '../../util/check-options.ts';

/*
 * Refuses arguments that a method would otherwise ignore, as in `stack.push(1, 2, 3)`. The methods pass `arguments`, because a
 * rest parameter would hide the mistake from TypeScript. `at` is the index of the method's options.
 */

const ONE_AT_A_TIME = 'call it once for each';
const TO_EXPIRE = 'to set a time to live, pass { ttlMs }';
const TO_WAIT = 'to wait, pass { waitMs }';

/** What the caller has probably meant. A method of a transaction shares the advice of the plain method, unless it is listed. */
const ADVICE: Readonly<Record<string, string>> = {
  'stack.push': 'to push several values, use pushMany([a, b]); to limit the size, pass { maxSize }',
  'stack.pushMany': 'put all values into one array; to limit the size, pass { maxSize }',
  'stack.pop': `to pop several values, use popMany(count); ${TO_WAIT}`,
  'stack.top': 'to read several values, use range(start, stop)',
  'stack.values': 'to read a part of a stack, use range(start, stop)',
  'stack.trim': 'pass only the number of values to keep',
  'stack.move': `${ONE_AT_A_TIME} value; ${TO_WAIT}`,
  'tx.stack.move': `${ONE_AT_A_TIME} value`,
  'tx.stack.push': `${ONE_AT_A_TIME} value; to limit the size, pass { maxSize }`,
  'tx.stack.pop': `${ONE_AT_A_TIME} value`,
  'queue.push': 'to delay a job, use push(job, { delayMs }); to add several jobs, use pushMany([a, b])',
  'tx.queue.push': 'to delay a job, use push(job, { delayMs })',
  'queue.pushMany': 'put all jobs into one array; to delay them, pass { delayMs }',
  'queue.take': `${TO_WAIT}; to take several jobs, use takeMany(count)`,
  'queue.takeMany': TO_WAIT,
  'queue.cancel': `${ONE_AT_A_TIME} job`,
  'queue.retry': `${ONE_AT_A_TIME} job`,
  'queue.discard': `${ONE_AT_A_TIME} job`,
  'queue.promote': `${ONE_AT_A_TIME} job`,
  'queue.pause': 'a pause lasts until you call resume()',
  'job.ack': 'to store a result, use finish(result)',
  'map.put': TO_EXPIRE,
  'map.delete': 'to delete only a certain revision, pass { ifRevision }',
  'cache.set': TO_EXPIRE,
  'counter.add': TO_EXPIRE,
  'rateLimiter.take': `${ONE_AT_A_TIME} hit`,
  'topic.publish': `${ONE_AT_A_TIME} message`,
};

/** Whether the argument at `at` cannot be options, or another argument follows it. */
export function hasStrayArgument(args: IArguments, at: number): boolean {
  if (args.length <= at) return false;
  for (let i = at + 1; i < args.length; i++) if (args[i] !== undefined) return true;
  return !isOptions(args[at]);
}

/** The result of a method that returns a promise, if it has a stray argument. */
export function rejectArguments(call: string, args: IArguments, at: number): Promise<never> {
  return Promise.reject(strayArgument(call, args[at]));
}

/**
 * For an `async` method, and for one that returns no promise.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function checkArguments(call: string, args: IArguments, at: number): void {
  if (hasStrayArgument(args, at)) throw strayArgument(call, args[at]);
}

function strayArgument(call: string, options: unknown): TypeError {
  const what = isOptions(options) ? 'arguments after its options' : `${shown(options)} as its options`;
  const advice =
    ADVICE[call] ??
    ADVICE[call.replace(/^tx\./, '')] ??
    'remove the argument, or pass all options in one object';
  const ofCallback = typeof options === 'number' ? '; as a callback, wrap it in an arrow function' : '';
  return badArgument(new TypeError(`${call}() does not accept ${what}: ${advice}${ofCallback}`));
}

/**
 * Returns the values of a `pushMany` as a list. A string or a Buffer would be taken apart.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function listOfValues<T>(call: string, values: readonly T[] | ReadonlySet<T>): readonly T[] {
  if (Array.isArray(values)) return values as readonly T[];
  if (types.isSet(values)) return [...(values as Set<T>)];
  throw badArgument(new TypeError(`${call}() takes an array or a Set: to push one value, use push(value)`));
}

/**
 * Returns the selector of a call that applies to everything without one; undefined for everything. A selector that is
 * given but undefined may be a missing property, so a caller who passes options for everything writes `{ all: true }`.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function selectorIn<Selector>(
  call: string,
  args: IArguments,
  given: Selector | { readonly all: true } | undefined,
): Selector | undefined {
  if (args.length === 0) return undefined;
  if (given === undefined || given === null)
    throw badArgument(
      new TypeError(
        `${call}() got ${String(given)}: to apply it to everything, pass no argument, or { all: true }`,
      ),
    );
  const isAll = (given as { all?: unknown }).all === true && Object.keys(given).length === 1;
  return isAll ? undefined : (given as Selector);
}
