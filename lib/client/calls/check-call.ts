import { Kind } from '../../../protocol/constants.ts';
import { badArgument, CordwoodError } from '../../../protocol/errors.ts';
import { shown, unknownOption } from '../../util/check-options.ts';
import type { CallOptions } from '../options.ts';

/**
 * The options of all kinds of calls. A misspelt option would have no effect: without its key, for example, a command
 * would run twice.
 */
const CALL_OPTIONS: ReadonlySet<string> = new Set([
  'after',
  'delayMs',
  'key',
  'ttlMs',
  'signal',
  'timeoutMs',
  'idempotencyKey',
  'level',
  'maxStalenessMs',
  'prefix',
  'pageSize',
]);

/**
 * The changes that obey a condition take it out of their options. Any other change would be made whatever the condition
 * says, for example by a former holder of the lock.
 */
export const CONDITIONS: ReadonlySet<string> = new Set(['ifLock', 'ifRevision']);

/** Programs may give their reads the same options as their changes, and that does no harm. */
const CHANGES: ReadonlySet<Kind> = new Set([
  Kind.command,
  Kind.keyedCommand,
  Kind.mergedWrite,
  Kind.keyedMergedWrite,
]);

/** These never reach a call. They are known here so that a misspelt one is recognised. */
const TAKEN_OUT_BEFORE = [
  'waitMs',
  'leaseMs',
  'concurrency',
  'onError',
  'group',
  'priority',
  'maxTries',
  'backoffMs',
  'timeLimitMs',
  'keepResultMs',
];

/** Why a call with these options must not be made; null if it may be. `timeoutMs` is the call's or the client's. */
export function faultOfCall(options: CallOptions | undefined, timeoutMs: number, kind: Kind): Error | null {
  if (!mayBeOptions(options)) return notOptions(options);
  for (const name in options) {
    // An option that is undefined counts as left out, even if this kind of call does not have it.
    if (CALL_OPTIONS.has(name) || options[name as keyof CallOptions] === undefined) continue;
    if (!CONDITIONS.has(name))
      return badArgument(
        new TypeError(unknownOption(name, [...CALL_OPTIONS, ...CONDITIONS, ...TAKEN_OUT_BEFORE])),
      );
    if (CHANGES.has(kind))
      return badArgument(new TypeError(`this call cannot obey ${name}: use it with put or delete of a map`));
  }
  if (typeof timeoutMs !== 'number')
    return badArgument(new TypeError(`timeoutMs must be a number, not ${typeof timeoutMs}`));
  if (!(timeoutMs >= 0))
    return badArgument(new RangeError(`timeoutMs must be a number of at least 0, not ${timeoutMs}`));
  const signal = options?.signal;
  if (signal === undefined) return null;
  // An AbortController is easily passed in place of its signal. Later checks would find that only when half of the call
  // has been made.
  if (!isSignal(signal)) return badArgument(new TypeError('signal must be an AbortSignal'));
  return signal.aborted
    ? new CordwoodError('ABORTED', 'the call was aborted before it began', { cause: signal.reason })
    : null;
}

/**
 * Refuses what cannot be options, such as a callback, which would never be called.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function assertOptions(options: object | undefined): void {
  if (!mayBeOptions(options)) throw notOptions(options);
}

/**
 * Like `assertOptions`, for options that come after a value. A number there is not the index of an item, but was meant
 * to be something: after `put(key, value, 5000)`, the entry would never expire.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function assertLastOptions(options: object | undefined): void {
  if (options !== undefined && typeof options !== 'object') throw notOptions(options);
}

/** A number has no effect, because `names.map(client.top, client)` passes the index of each name. */
function mayBeOptions(options: unknown): boolean {
  return options === undefined || typeof options === 'object' || typeof options === 'number';
}

function notOptions(given: unknown): TypeError {
  return badArgument(
    new TypeError(`the options must be an object, such as { timeoutMs: 1000 }, not ${shown(given)}`),
  );
}

function isSignal(value: unknown): value is AbortSignal {
  return typeof (value as AbortSignal | null)?.addEventListener === 'function';
}
