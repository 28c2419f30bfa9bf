import { warnOnce } from '../../util/warn-once.ts';

/*
 * Programs that pass a write more than it takes, as in `stack.push(1, 2, 3)`, have always run, so they only get a warning.
 * The methods pass `arguments`, because a rest parameter would hide the mistake from TypeScript.
 */

const ONE_AT_A_TIME = 'call it once for each';
const TO_EXPIRE = 'to set a time to live, pass { ttlMs }';
const TO_WAIT = 'to wait, pass { waitMs }';

/** What the caller has probably meant. A method of a transaction shares the advice of the plain method, unless it is listed. */
const ADVICE: Readonly<Record<string, string>> = {
  'stack.push': 'to push several values, use pushMany([a, b]); to limit the size, pass { maxSize }',
  'stack.pushMany': 'put all values into one array; to limit the size, pass { maxSize }',
  'stack.pop': `to pop several values, use popMany(count); ${TO_WAIT}`,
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

const NO_OPTIONS = Object.freeze({});

/** By call: the index that `Array.from(values, call)` would pass next. */
const nextIndexes = new Map<string, number>();

/**
 * Warns if a write ignores one of its arguments. Its `options` are at index `at`. Returns the options to continue with, so that
 * a method to which it delegates does not warn of a callback's index.
 */
export function checkArguments<Options>(
  call: string,
  args: IArguments,
  at: number,
  options: Options,
): Options {
  if (typeof options !== 'number') {
    checkExtraArguments(call, args, at);
    return options instanceof Date ? (NO_OPTIONS as Options) : options;
  }
  if (!isCallback(call, args)) warnOfArgument(call, 'a number in place of its options');
  return NO_OPTIONS as Options;
}

/** Like `checkArguments`, for a write that refuses a number as its options. */
export function checkExtraArguments(call: string, args: IArguments, at: number): void {
  const options: unknown = args[at];
  let ignored: string;
  if (options instanceof Date) ignored = 'a date in place of its options';
  else if (typeof options === 'object' || options === undefined) {
    if (args.length <= at + 1 || args[args.length - 1] === undefined) return;
    ignored = 'the arguments after its options';
  } else if (call.startsWith('tx.') && (options === true || typeof options === 'function'))
    ignored = `a ${typeof options} in place of its options`;
  // The call fails.
  else return;
  if (!isCallback(call, args)) warnOfArgument(call, ignored);
}

/** Returns the values of a `pushMany` as a list. Warns if they are a single value that the call will take apart. */
export function listOfValues<T>(call: string, values: readonly T[] | ReadonlySet<T>): readonly T[] {
  if (values instanceof Set) return [...(values as Set<T>)];
  const given: unknown = values;
  if (typeof given === 'string' || Buffer.isBuffer(given))
    warnOnce(
      'CORDWOOD_IGNORED_ARGUMENT',
      `${call}() pushes each ${typeof given === 'string' ? 'character of a string' : 'byte of a Buffer'} separately: ` +
        'to push one value, use push(value); otherwise pass an array or a Set',
      `${call} of one value`,
    );
  return values as readonly T[];
}

/** Whether the last arguments are those that `forEach`, `map` or `Array.from` give to a callback. */
function isCallback(call: string, args: IArguments): boolean {
  const [last, key, value] = [1, 2, 3].map((back): unknown => args[args.length - back]);
  if (last instanceof Set || last instanceof Map) return last.has(key);
  if (typeof last === 'object' && last !== null)
    return typeof key === 'number' && args.length > 2 && Object.is(Reflect.get(last, key), value);
  // `Array.from` and the methods of iterators pass only a value and its index.
  if (args.length !== 2 || typeof last !== 'number' || (last !== 0 && last !== nextIndexes.get(call)))
    return false;
  nextIndexes.set(call, last + 1);
  return true;
}

function warnOfArgument(call: string, what: string): void {
  const advice =
    ADVICE[call] ??
    ADVICE[call.replace(/^tx\./, '')] ??
    'remove it, or pass all options in one object, such as { timeoutMs }';
  warnOnce(
    'CORDWOOD_IGNORED_ARGUMENT',
    `${call}() ignores ${what}: ${advice}`,
    `${call} with an ignored argument`,
  );
}
