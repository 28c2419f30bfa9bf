import { isDate } from '../../../../protocol/msgpack/encodable.ts';
import { roundedUp } from '../../../../protocol/operations/fields.ts';
import type { Fields } from '../../../../protocol/operations/operation.ts';
import { Queues } from '../operations.ts';
import type { PushOptions } from './job-types.ts';

/** The options of a push that describe its jobs, and not the call. */
export const PUSH_OPTIONS: readonly string[] = Queues.push.sends
  .filter(({ isOptional }) => isOptional === true)
  .map(({ name }) => (name === 'runAtMs' ? 'runAt' : name));

/** Returns the fields of `push`, or with `values` those of `pushMany`. */
export function pushFields(name: string, value: unknown, values: unknown, options: PushOptions): Fields {
  const { runAt, debounce } = options;
  // Named one by one: an object that is spread and gets further fields takes V8 twenty times as long as the call.
  return {
    name,
    value,
    values,
    delayMs: wholeMs(options.delayMs),
    key: options.key,
    group: options.group,
    priority: options.priority,
    maxTries: options.maxTries,
    backoffMs: options.backoffMs,
    timeLimitMs: options.timeLimitMs,
    keepResultMs: options.keepResultMs,
    runAtMs: wholeMs(isDate(runAt) ? runAt.getTime() : runAt),
    // The default is not sent.
    debounce: debounce === false ? undefined : debounce,
    traceparent: options.traceparent,
    maxBackoffMs: options.maxBackoffMs,
    jitterPercent: options.jitterPercent,
    maxWaitMs: options.maxWaitMs,
    maxRuns: options.maxRuns,
  };
}

/** Returns a delay or a date as it is sent. What is neither is left for the cluster to refuse. */
export function wholeMs(given: number | undefined): number | undefined {
  return typeof given === 'number' ? roundedUp(given) : given;
}

/** Whether a push says more about its job than a delay and a key. */
export function hasRules(options: PushOptions): boolean {
  const { group, priority, maxTries, backoffMs, timeLimitMs, keepResultMs, runAt, debounce } = options;
  return (
    options.traceparent !== undefined ||
    options.maxBackoffMs !== undefined ||
    options.jitterPercent !== undefined ||
    options.maxWaitMs !== undefined ||
    options.maxRuns !== undefined ||
    runAt !== undefined ||
    debounce !== undefined ||
    group !== undefined ||
    priority !== undefined ||
    maxTries !== undefined ||
    backoffMs !== undefined ||
    timeLimitMs !== undefined ||
    keepResultMs !== undefined
  );
}
