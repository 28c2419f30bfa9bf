import { badArgument } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { failureOf, StepError } from '../errors.ts';
import type { StepRecord } from '../layout.ts';
import { checkName, checkSize, MAX_VALUE_BYTES } from '../limits.ts';
import { Branch } from './branch.ts';
import type { Execution } from './execution.ts';
import type { Step } from './step.ts';

const MAX_BRANCHES = 100;

type Outcome = { readonly value: unknown } | { readonly error: unknown };

/**
 * One call of `run.race`. The first branch to end is stored as the winner before the code hears of it, and a replay calls
 * only that branch. So no deployment can make another one win.
 */
export class Race {
  readonly #execution: Execution;
  readonly #name: string;
  readonly #branches: ReadonlyMap<string, () => unknown>;
  /** The hash of the workflow's code. */
  readonly #code: string;
  /** Undefined if the code no longer has the winning branch. */
  #outcome: Outcome | undefined;

  constructor(execution: Execution, name: string, branches: unknown, code: string) {
    this.#execution = execution;
    this.#name = name;
    this.#branches = checkBranches(branches);
    this.#code = code;
  }

  resume(step: Step): void {
    if (step.record === undefined) this.#begin(step);
    else this.#replay(step, step.record);
  }

  outcomeOf({ winner: name, value, error }: StepRecord): unknown {
    const outcome = this.#outcome ?? (error ? { error: new StepError(this.#name, error) } : { value });
    if ('error' in outcome) throw outcome.error;
    return { name, value: outcome.value };
  }

  #begin(step: Step): void {
    const execution = this.#execution;
    const { branches, journal } = execution;
    const startedMs = journal.nowMs;
    const all = [...this.#branches].map(
      ([name, code]) => [name, code, new Branch(branches, branches.current)] as const,
    );
    for (const [winner, code, branch] of all)
      void branches
        .enter(branch, () => settled(code))
        .then((outcome) => {
          if (branch.defeat !== undefined || !execution.isUndisturbed) return;
          this.#outcome = outcome;
          const losers = all.map((one) => one[2]).filter((other) => other !== branch);
          const lost = losers.flatMap(({ places }) => places);
          try {
            checkSize('the list of the steps that have lost a race', encodeValue(lost), MAX_VALUE_BYTES);
          } catch (error) {
            execution.fail(error);
            return;
          }
          step.record = { state: 'waiting', startedMs, after: step.after };
          const fields = { state: 'done', winner, lost, code: this.#code, ...storable(outcome) } as const;
          execution.finish(step, fields, undefined, execution.reserveFirst(step));
          for (const loser of losers) execution.stopBranch(loser, step.saving!);
        });
  }

  #replay(step: Step, { winner, lost = [], code }: StepRecord): void {
    const execution = this.#execution;
    execution.skipLosers(step, lost, code === this.#code);
    const branch = this.#branches.get(winner!);
    if (branch === undefined) execution.handOverStored(step);
    else
      void settled(branch).then((outcome) => {
        this.#outcome = outcome;
        execution.handOverStored(step);
      });
  }
}

async function settled(code: () => unknown): Promise<Outcome> {
  try {
    return { value: await code() };
  } catch (error) {
    return { error };
  }
}

/** Only the timeline needs this, and code from which the branch has been removed. So any value may win. */
function storable(outcome: Outcome): Pick<StepRecord, 'value' | 'error'> {
  if ('error' in outcome) return { error: failureOf(outcome.error) };
  try {
    checkSize('the value of the branch that has won', encodeValue(outcome), MAX_VALUE_BYTES);
    return outcome;
  } catch (error) {
    return { error: failureOf(error) };
  }
}

/** A promise has begun its steps already, and would do so again in each replay. */
function checkBranches(given: unknown): Map<string, () => unknown> {
  const entries = typeof given === 'object' && !Array.isArray(given) ? Object.entries(given ?? {}) : [];
  const areFunctions = entries.every(([, code]) => typeof code === 'function');
  if (entries.length === 0 || entries.length > MAX_BRANCHES || !areFunctions)
    throw badArgument(
      new TypeError(
        `race takes a name, and an object with 1 to ${MAX_BRANCHES} functions, such as ` +
          "{ paid: () => run.waitFor('paid'), late: () => run.sleep('deadline', 60_000) }",
      ),
    );
  for (const [name] of entries) checkName('the name of a branch', name);
  return new Map(entries as [string, () => unknown][]);
}
