import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import type { Message } from '../layout.ts';
import { MAX_JOURNAL_BYTES, MAX_RUN_STEPS } from '../limits.ts';
import type { Step } from './steps/step.ts';

/** Why an execution is over. */
export type Ending =
  | { readonly kind: 'done'; readonly result: unknown }
  | {
      readonly kind: 'failed';
      readonly error: unknown;
      readonly retryFrom: number;
      /** If a retry would repeat no step: the failed steps that the code has got over. */
      readonly deadEnd?: readonly string[] | undefined;
      readonly earlyContinuation?: 'refused';
    }
  | { readonly kind: 'continued'; readonly input: unknown; readonly unread?: readonly Message[] }
  /** All its branches wait. The records of `unsaved` must be stored with that. */
  | { readonly kind: 'parked'; readonly runAt: number; readonly unsaved: readonly Step[] }
  /** The worker cannot go on, for a reason that is not the run's. */
  | { readonly kind: 'broken'; readonly error: unknown };

/** So long may code hold its slot while no step runs or waits. What it awaits then may never settle. */
export const MAX_STALL_MS = 10_000;

export function stalled(): Error {
  return badArgument(
    new TypeError(
      `the code has awaited something for ${MAX_STALL_MS / 1000} s while no step was running or waiting. If that is a step ` +
        'which a loser of a race has begun, begin it before the race. Move anything else into a step. Then retry the run',
    ),
  );
}

export function tooLong(): CordwoodError {
  return new CordwoodError(
    'LIMIT',
    `a run has at most ${MAX_RUN_STEPS} steps, with results of ${MAX_JOURNAL_BYTES >> 20} MiB in all: ` +
      'use run.continueAsNew, or children. For this run, keep the code of its finished steps, or they could run again, and ' +
      'call continueAsNew right after them',
  );
}
