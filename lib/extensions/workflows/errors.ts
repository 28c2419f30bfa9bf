import { CordwoodError } from '../../../protocol/errors.ts';
import { reasonOf } from '../../data/queues/client/failure.ts';
import { MAX_DELAY_MS } from '../../data/queues/limits.ts';
import type { RunFailure } from './types.ts';

/**
 * What the code of a workflow catches if a step or a child has failed permanently. It is made from the stored
 * failure, also the first time, so the code sees the same in each replay. Its `message` and `code` are those
 * of the error that was thrown.
 */
export class StepError extends Error {
  override readonly name: string = 'StepError';
  /** The name of the step. */
  readonly step: string;
  readonly code: string | number | undefined;
  /** What was stored of the error, with its `name` and `stack`. */
  readonly failure: RunFailure;

  /** @internal */
  constructor(step: string, failure: RunFailure) {
    super(failure.message);
    this.step = step;
    this.code = failure.code;
    this.failure = failure;
  }
}

/**
 * Throw this in a step to name the pause before its next attempt. The attempt counts like any other.
 *
 * @example
 * if (response.status === 429) throw new RetryAfterError('too many requests', response.headers.get('retry-after'));
 */
export class RetryAfterError extends Error {
  override readonly name: string = 'RetryAfterError';
  /** Undefined if the header was missing or malformed. The step's backoff then applies. */
  readonly retryAfterMs: number | undefined;

  /** @param after milliseconds, a date, or the text of a `Retry-After` header, which has seconds or a date */
  constructor(
    message: string,
    after: number | Date | string | null | undefined,
    options?: { readonly cause?: unknown },
  ) {
    super(message, options);
    const isSeconds = typeof after === 'string' && /^\s*[\d.]+\s*$/.test(after);
    const ms =
      typeof after === 'number'
        ? after
        : isSeconds
          ? 1000 * Number(after)
          : new Date(after ?? NaN).getTime() - Date.now();
    this.retryAfterMs = Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, 0), MAX_DELAY_MS);
  }
}

const MAX_LABEL_LENGTH = 100;

/** Returns what is stored of anything that was thrown. */
export function failureOf(thrown: unknown): RunFailure {
  if (thrown instanceof StepError) return { ...thrown.failure, step: thrown.step };
  const reason = reasonOf(thrown);
  const at = reason.indexOf('\n    at ');
  const code = propertyOf(thrown, 'code');
  return {
    name: labelOf(propertyOf(thrown, 'name')) ?? 'Error',
    message: at < 0 ? reason : reason.slice(0, at),
    code: typeof code === 'number' ? code : labelOf(code),
    stack: at < 0 ? undefined : reason.slice(at + 1),
  };
}

/** Reads a property of a thrown value, whose getter may itself throw. */
function propertyOf(thrown: unknown, name: string): unknown {
  try {
    return (thrown as Record<string, unknown>)[name];
  } catch {
    return undefined;
  }
}

function labelOf(given: unknown): string | undefined {
  return typeof given === 'string' ? cut(given, MAX_LABEL_LENGTH) : undefined;
}

/** Shortens a text, and replaces half a surrogate pair, which cannot be stored. */
export function cut(text: string, length: number): string {
  return Buffer.from(text.slice(0, length)).toString();
}

export function describeRun(workflow: string, id: string): string {
  return `the run ${JSON.stringify(id)} of the workflow ${JSON.stringify(workflow)}`;
}

export function describeFailure({ step, message }: RunFailure): string {
  return step === undefined ? message : `step ${JSON.stringify(step)}: ${message}`;
}

/** Explains why a retry repeats none of these failed steps, and how to repeat them. */
export function adviceAtDeadEnd(steps: readonly string[]): string {
  const names = JSON.stringify(steps);
  return (
    `a retry does not repeat the steps ${names}, which have failed or timed out, ` +
    'because later steps have started and may have undone their work. If the failed ' +
    `steps are safe to repeat, retry with the option steps: ${names}`
  );
}

export function noRun(workflow: string, id: string): CordwoodError {
  return new CordwoodError(
    'NOT_FOUND',
    `the workflow ${JSON.stringify(workflow)} has no run ${JSON.stringify(id)}: it was never started, or is no longer kept`,
  );
}

/** The error for those who wait for a run that has not ended with a result. Without a failure, it was cancelled. */
export function noResult(workflow: string, id: string, failure: RunFailure | undefined): CordwoodError {
  const run = describeRun(workflow, id);
  return failure === undefined
    ? new CordwoodError('RUN_CANCELLED', `${run} was cancelled`)
    : new CordwoodError('RUN_FAILED', `${run} has failed: ${describeFailure(failure)}`, { cause: failure });
}

/** What is stored with a run that has lost `what`. */
export function lossOf(workflow: string, what: string, hasEnded = false): RunFailure {
  const stop = hasEnded ? ' after it ended' : ', and cannot continue. To abandon the run, cancel it';
  const message =
    `the run has lost ${what}${stop}. To restore the run, delete it, and run ` +
    `"cordwood restore BACKUP --workflow ${workflow} --merge" with a backup from ` +
    'before the loss; steps that ran after that backup will run again';
  return { name: 'CordwoodError', code: 'DATA_LOST', message };
}

export function lostRun(workflow: string, id: string, { message }: RunFailure): CordwoodError {
  return new CordwoodError('DATA_LOST', `${describeRun(workflow, id)}: ${message}`);
}

export function onlyJobLeft(workflow: string, id: string): CordwoodError {
  return new CordwoodError(
    'DATA_LOST',
    `${describeRun(workflow, id)} has a job, but no record. Unless a restore has ` +
      'recreated the job of a run that has ended, the run is lost: delete it, and ' +
      'restore the workflow from a backup if you need it',
  );
}
