import { badArgument, CordwoodError } from '../../../protocol/errors.ts';
import { shown } from '../../util/check-options.ts';

/** For the names of workflows, steps, events and schedules, for ids, and for the keys of events. Two of them fit a map's key. */
export const MAX_NAME_BYTES = 200;
/** The maximum size of an input, and of the result of a step or a run. */
export const MAX_VALUE_BYTES: number = 1 << 20;
export const MAX_EVENT_BYTES: number = 64 << 10;
/** The maximum number of events that a run has not received yet. */
export const MAX_PENDING_EVENTS = 10_000;
/**
 * Further room for events that the run waits for. Without them, it could never continue and receive the
 * others.
 */
export const AWAITED_EVENTS_RESERVE = 1000;
/** A worker holds the journal of a run in memory. Sleeps, waits and children count as steps. */
export const MAX_RUN_STEPS = 25_000;
export const MAX_JOURNAL_BYTES: number = 64 << 20;

const DAY_MS = 86_400_000;
export const DEFAULT_KEEP_MS: number = 7 * DAY_MS;
/** For how long the key of an event is remembered. A run that never ends would otherwise collect them forever. */
export const EVENT_KEY_MS: number = 30 * DAY_MS;

/** Control characters separate the parts of keys, and half a surrogate pair has no UTF-8. */
const NOT_IN_NAMES = /[\p{Cc}\p{Cs}]/u;

/** @throws TypeError `BAD_OPTION` */
export function checkName(what: string, given: unknown): asserts given is string {
  const isText = typeof given === 'string' && given !== '' && !NOT_IN_NAMES.test(given);
  if (isText && Buffer.byteLength(given) <= MAX_NAME_BYTES) return;
  const form = `a string of 1 to ${MAX_NAME_BYTES} bytes without control characters`;
  throw badArgument(new TypeError(`${what} must be ${form}, not ${shown(given)}`));
}

/** Refuses a slash, with which the name could refer to the upkeep queue of another workflow. */
export function checkWorkflowName(given: unknown): asserts given is string {
  checkName('the name of a workflow', given);
  if (given.includes('/'))
    throw badArgument(new TypeError('the name of a workflow must not contain a slash'));
}

/** @throws CordwoodError `TOO_LARGE` */
export function checkSize(what: string, { length }: Uint8Array, maxBytes: number): void {
  if (length <= maxBytes) return;
  throw new CordwoodError(
    'TOO_LARGE',
    `${what} has ${length} bytes, but the limit is ${maxBytes}: store the data elsewhere, and pass its key`,
  );
}

/** Limits the name to half the usual length, because the ids of its runs append a colon and a date. */
export function checkScheduleName(given: unknown): asserts given is string {
  checkName('the name of a schedule', given);
  if (Buffer.byteLength(given) > MAX_NAME_BYTES / 2)
    throw badArgument(new RangeError(`the name of a schedule must have at most ${MAX_NAME_BYTES / 2} bytes`));
}
