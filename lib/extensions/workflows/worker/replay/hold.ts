import { describeFailure } from '../../../../util/describe-failure.ts';
import { isUnrecoverable } from '../../../../data/queues/client/failure.ts';
import { failureOf, StepError } from '../../errors.ts';
import { type Held, parsePlace } from '../../layout.ts';
import { describePlace } from './course.ts';

/** Why a run must not continue with the code that a worker has. */
export interface HoldCause {
  readonly kind: 'held';
  readonly reason: string;
  /** If the code differs from the journal: `reason` without its advice, which assumes that the code is the newer of the two. */
  readonly difference?: string | undefined;
  /** Set if the run is held for its higher version: the version of the code. */
  readonly olderVersion?: number | undefined;
  readonly step?: string | undefined;
  readonly error?: unknown;
  /** The places that `resume` waives. */
  readonly missed?: readonly string[] | undefined;
  readonly retryFrom?: number | undefined;
  /** Set if a replay does not show the cause, but only another attempt: what that attempt waits for. */
  readonly awaits?: Held['awaits'];
  /** See `Held`. */
  readonly beforeError?: string | undefined;
  /** See `Head`. */
  readonly doubted?: string | undefined;
}

const MAX_SHOWN = 20;
const HOW_TO_DECLARE =
  'Raise version and keep the old path for old runs, or use added: true if old runs should follow the new code too';
const BUGS = [TypeError, ReferenceError, RangeError, SyntaxError];
const BUG_CODES: readonly unknown[] = [
  'ERR_ASSERTION',
  'ERR_INVALID_URL',
  'ERR_MODULE_NOT_FOUND',
  'MODULE_NOT_FOUND',
];

/** Whether the code declares with this error that its run has failed. */
export function isIntended(error: unknown): boolean {
  return error instanceof StepError || isUnrecoverable(error);
}

/**
 * Whether the function of a step has thrown an error that indicates a bug. The `TypeError` of `fetch` is
 * excluded by its `cause`.
 */
export function isBug(error: unknown): boolean {
  if (error instanceof AggregateError) return (error.errors as unknown[]).some(isPlainBug);
  return isPlainBug(error);
}

function isPlainBug(error: unknown): boolean {
  const { code, cause } = Object(error) as { code?: unknown; cause?: { code?: unknown } | null };
  if (!BUGS.some((type) => error instanceof type)) return !isUnrecoverable(error) && BUG_CODES.includes(code);
  return cause === undefined || BUG_CODES.includes(cause?.code);
}

function differing(difference: string, advice: string): Pick<HoldCause, 'kind' | 'reason' | 'difference'> {
  return { kind: 'held', reason: `${difference}. ${advice}`, difference };
}

/** `action`: what the code does instead of reaching the first of the `missed` places. */
export function divergence(action: string, missed: readonly string[]): HoldCause {
  const hold = differing(
    `the journal has ${describePlace(missed[0]!)}, but the code skips it and ${action}`,
    'Roll the code back, or declare the change: raise version and keep the old path for old runs, use formerly for a renamed ' +
      'step, or use added: true for a new step that old runs should execute too. Read clocks and random numbers only inside steps',
  );
  return { ...hold, step: parsePlace(missed[0]!).name, missed };
}

/**
 * `next`: a place that the run had reached, and the code has not. `last`: the place of the last result that
 * the code has received.
 */
export function thrownBy(error: unknown, next: string | undefined, last: string | undefined): HoldCause {
  const place = next ?? last;
  const where =
    place === undefined
      ? 'at its start'
      : `${next === undefined ? 'after' : 'before it reached'} ${describePlace(place)}`;
  const advice = next === undefined ? '. To fail a run on purpose, throw an UnrecoverableError' : '';
  const reason = `the code has thrown ${where}: ${describeError(error)}${advice}`;
  return { kind: 'held', reason, step: place && parsePlace(place).name, error };
}

export function describePlaces(places: readonly string[]): string {
  const more = places.length > MAX_SHOWN ? ` and ${places.length - MAX_SHOWN} more` : '';
  return places.slice(0, MAX_SHOWN).map(describePlace).join(', ') + more;
}

export function describeUndeclared(places: readonly string[]): string {
  return undeclared(places).reason;
}

function undeclared(places: readonly string[]): HoldCause {
  return differing(
    `the code adds ${describePlaces(places)} at a point that the run has already passed`,
    HOW_TO_DECLARE,
  );
}

export function undeclaredAdditions(places: readonly string[]): HoldCause {
  const hold = undeclared(places);
  const reason = `${hold.reason}. If nothing was added, look for a missing await`;
  return { ...hold, reason, step: parsePlace(places[0]!).name };
}

/** The hold has no `missed` places, so `resume` does not release it. */
export function hidesUndoing(step: string): HoldCause {
  const hold = differing(
    `the run is cancelled, so its code stops at the new step ${JSON.stringify(step)}, and would miss any onCancel after that step`,
    'Roll the code back, or raise version and keep the old path for old runs. To end the run without undoing anything, cancel it with force',
  );
  return { ...hold, step };
}

export function changedWait(place: string): HoldCause {
  const hold = differing(
    `the code changes the events of ${describePlace(place)}, or adds or removes its timeout, while the run is waiting there`,
    HOW_TO_DECLARE,
  );
  return { ...hold, step: parsePlace(place).name };
}

export function reordered(place: string, follower: string): HoldCause {
  const hold = differing(
    `the journal has ${describePlace(place)} before ${describePlace(follower)}, but the code has them in the opposite order`,
    'Roll the code back, or raise version and keep the old order for old runs',
  );
  return { ...hold, step: parsePlace(place).name, missed: [place] };
}

export function unawaited(place: string): HoldCause {
  const reason = `the code has ended without awaiting ${describePlace(place)}: await it, and use run.map instead of forEach`;
  return { kind: 'held', reason, step: parsePlace(place).name };
}

export function doubtfulEvents(places: readonly string[]): HoldCause {
  const reason =
    `the code calls continueAsNew, but nothing proves that it has used the event of ${describePlaces(places)}, which may only have reached the ` +
    'loser of a race. If it has, do not resume the run, because the next round would get the event again: deploy code that awaits ' +
    'the promise of waitFor a second time once the event has come, in the function that calls continueAsNew. Otherwise, resume the run, and start such waits inside a branch of run.race';
  return {
    kind: 'held',
    reason,
    step: parsePlace(places[0]!).name,
    awaits: 'a new worker',
    doubted: places[0],
  };
}

export function tooManyReplays(limit: number): HoldCause {
  const reason =
    `the code calls continueAsNew after so many concurrent waits that checking their events takes more than ${limit} replays. ` +
    'Resume the run to make them all, which can take long. To avoid that, continue sooner, or make each wait an item of a single run.map';
  return { kind: 'held', reason, awaits: 'a new worker' };
}

/** `what` continues a sentence whose subject is the step. */
export function faultyStep(
  place: string,
  what: string,
  error: unknown,
  awaits: NonNullable<HoldCause['awaits']>,
  hasRunsLeft = true,
): HoldCause {
  const next = hasRunsLeft
    ? 'The step is retried by'
    : 'The step has used up its maxRuns, so it will fail when the run is picked up by';
  const reason = `${describePlace(place)} ${what}: ${describeError(error)}. ${next} ${awaits}, or after resume`;
  return { kind: 'held', reason, step: parsePlace(place).name, error, awaits };
}

function describeError(error: unknown): string {
  return `${failureOf(error).name}: ${describeFailure(error)}`;
}
