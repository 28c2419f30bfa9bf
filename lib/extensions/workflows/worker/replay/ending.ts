import { badArgument, CordwoodError, messageOf } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { sendChecked } from '../../../../util/standard-schema.ts';
import type { Definition } from '../../client/definition.ts';
import type { Message } from '../../layout.ts';
import { checkSize, MAX_JOURNAL_BYTES, MAX_RUN_STEPS, MAX_VALUE_BYTES } from '../../limits.ts';
import type { HoldCause } from './hold.ts';
import type { Step } from '../steps/step.ts';

/** Why an execution is over. */
export type Ending =
  /** `timeouts`: the last waits, if they have timed out and the code has done nothing since. */
  | { readonly kind: 'done'; readonly result: unknown; readonly timeouts?: readonly Step[] }
  /** It was cancelled, and has undone its steps. */
  | { readonly kind: 'undone' }
  | HoldCause
  | {
      readonly kind: 'failed';
      readonly error: unknown;
      readonly retryFrom: number;
      /** If a retry would repeat no step: the failed steps that the code has continued past. */
      readonly deadEnd?: readonly string[] | undefined;
    }
  | { readonly kind: 'continued'; readonly input: unknown; readonly unread?: readonly Message[] }
  /** All branches of the run wait. The records of `unsaved` must be stored when it is parked. */
  | {
      readonly kind: 'parked';
      readonly runAt: number;
      readonly unsaved: readonly Step[];
      /** The `order` of the run's `Frontier`. Set only if every step that the code has begun has a record. */
      readonly frontier?: number | undefined;
    }
  /** The worker cannot continue, for a reason that has nothing to do with the run. */
  | { readonly kind: 'broken'; readonly error: unknown };

/** How long code may hold its slot while no step runs or waits. Whatever it awaits may never settle. */
export const MAX_STALL_MS = 10_000;

/** As `retryFrom`: no failed step is repeated. */
export const NO_STEP: number = Number.MAX_SAFE_INTEGER;

export function stalled(ms: number = MAX_STALL_MS): Error {
  return badArgument(
    new TypeError(
      `the code has awaited something for ${ms / 1000} s while no step was running or waiting. A limiter, ` +
        'semaphore or mutex around a step is never released when a run pauses: put it inside the step, or use ' +
        'run.map, and restart this process. If the code awaits a step that a losing branch of a race started, ' +
        'start that step before the race. Move any other awaited call into a step',
    ),
  );
}

/** Checks the result or the next input that the code has ended with. Resolves to the ending that can be stored. */
export async function storable({ schema, label }: Definition, ending: Ending): Promise<Ending> {
  try {
    if (ending.kind === 'done') checkValue('the result of a run', ending.result);
    if (ending.kind !== 'continued') return ending;
    let { input } = ending;
    if (schema !== undefined) input = await sendChecked(schema, [input], label, async ([checked]) => checked);
    checkValue('the input of a run', input);
    return { ...ending, input };
  } catch (error) {
    return {
      kind: 'held',
      reason: `the code has ended with a value that cannot be stored: ${messageOf(error)}`,
      error,
    };
  }
}

function checkValue(what: string, value: unknown): void {
  // Wrap the value in an array, because it is nested one level deeper inside a record.
  if (encodeValue([value]).length > MAX_VALUE_BYTES) checkSize(what, encodeValue(value), MAX_VALUE_BYTES);
}

export function tooLong(): CordwoodError {
  return new CordwoodError(
    'LIMIT',
    `a run can have at most ${MAX_RUN_STEPS} steps, with results of ${MAX_JOURNAL_BYTES >> 20} MiB in ` +
      'total: use run.continueAsNew, or child runs. For this run, keep the code of its finished ' +
      'steps, or they could run again, and call continueAsNew right after them',
  );
}
