import { badArgument } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { failureOf, StepError } from '../../errors.ts';
import type { StepRecord } from '../../layout.ts';
import { checkName, checkSize, MAX_VALUE_BYTES } from '../../limits.ts';
import { divergence } from '../replay/hold.ts';
import type { Replay } from '../replay/replay.ts';
import { Branch, Past } from '../steps/branch.ts';
import type { Step } from '../steps/step.ts';

const MAX_BRANCHES = 100;

type Outcome = { readonly value: unknown } | { readonly error: unknown };

/**
 * One call of `run.race`. The first branch to end is stored as the winner before the code receives the
 * result, so no deployment can make another one win. A replay takes the losers as far as they had come: they
 * may have noted what is to be undone.
 */
export class Race {
  readonly #replay: Replay;
  readonly #name: string;
  readonly #branches: ReadonlyMap<string, () => unknown>;
  /** Set in a replay. */
  #onHandOver: (() => void) | undefined;
  /** Undefined if the code no longer has the winning branch. */
  #outcome: Outcome | undefined;

  constructor(replay: Replay, name: string, branches: unknown) {
    this.#replay = replay;
    this.#name = name;
    this.#branches = checkBranches(branches);
  }

  resume(step: Step, added: boolean | undefined): void {
    if (step.record !== undefined) this.#repeat(step, step.record);
    else if (step.branch?.past === undefined)
      this.#begin(step, this.#replay.journal.addedAt(step.place, added));
    // This race was still undecided when the branch around it lost.
    else for (const code of this.#branches.values()) void settled(code);
  }

  outcomeOf({ winner: name, value, error }: StepRecord): unknown {
    this.#onHandOver?.();
    const outcome = this.#outcome ?? (error ? { error: new StepError(this.#name, error) } : { value });
    if ('error' in outcome) throw outcome.error;
    return { name, value: outcome.value };
  }

  #begin(step: Step, added: boolean | undefined): void {
    const replay = this.#replay;
    const { branches, journal } = replay;
    const startedMs = journal.nowMs;
    const all = [...this.#branches].map(
      ([name, code]) => [name, code, new Branch(branches, branches.current)] as const,
    );
    const decide = (winner: string, branch: Branch, outcome: Outcome): void => {
      if (branch.defeat !== undefined || !replay.isUndisturbed) return;
      this.#outcome = outcome;
      const losers = all.map((one) => one[2]).filter((other) => other !== branch);
      const lost = losers.flatMap(({ places }) => places);
      try {
        checkSize('the list of the steps that have lost a race', encodeValue(lost), MAX_VALUE_BYTES);
      } catch (error) {
        replay.fail(error);
        return;
      }
      step.record = {
        state: 'waiting',
        startedMs,
        after: step.after,
        renamed: step.renamed,
      };
      const fields = { state: 'done', winner, lost, ...storable(outcome) } as const;
      replay.finish(step, fields, undefined, replay.reserveFirst(step));
      for (const loser of losers) replay.stopBranch(loser, step.saving!);
    };
    // A cancelled run stays where it was.
    const isStopped = replay.undoing?.hasBegun === false;
    for (const [winner, code, branch] of all)
      void branches
        .enter(branch, () => settled(code))
        .then((outcome) => {
          if (branch.defeat !== undefined || isStopped) return;
          // A bug must not win, since no fix would change the winner.
          const hold =
            'error' in outcome && !(outcome.error instanceof StepError)
              ? replay.holdFor(outcome.error)
              : undefined;
          if (hold !== undefined) replay.end(hold);
          else replay.admit(step, { kind: 'race', added, resume: () => decide(winner, branch, outcome) });
        });
  }

  #repeat(step: Step, record: StepRecord): void {
    const replay = this.#replay;
    const { branches } = replay;
    const outer = branches.current;
    const past = new Past(record, outer?.past);
    const losers = new Branch(branches, outer, past);
    this.#onHandOver = () => this.#stopLosers(step, losers);
    replay.reserveForLosers(step, record.lost ?? []);
    for (const [name, code] of this.#branches)
      if (name !== record.winner) void branches.enter(losers, () => settled(code));
      else
        void settled(code).then((outcome) => {
          this.#outcome = outcome;
          replay.handOverStored(step);
        });
    if (!this.#branches.has(record.winner!)) replay.handOverStored(step);
  }

  /** After a deployment, a loser may throw, return earlier, or stop at a new step, since nothing of it may run any more. */
  #stopLosers(step: Step, losers: Branch): void {
    const replay = this.#replay;
    const past = losers.past!;
    const { records } = replay.journal;
    losers.lose(Promise.resolve());
    if (step.record!.isReported === true) return;
    const all = past.unasked.filter(
      (place) => past.hasGot(records.get(place)) && records.get(place)!.isWaived !== true,
    );
    if (all.length > 0) replay.end(divergence(`leaves the race ${JSON.stringify(this.#name)}`, all));
  }
}

async function settled(code: () => unknown): Promise<Outcome> {
  try {
    return { value: await code() };
  } catch (error) {
    return { error };
  }
}

/**
 * Returns the stored form of the winner's outcome. Only the timeline and code that lacks the branch read it,
 * so a value that cannot be stored still wins.
 */
function storable(outcome: Outcome): Pick<StepRecord, 'value' | 'error'> {
  if ('error' in outcome) return { error: failureOf(outcome.error) };
  try {
    checkSize('the value of the branch that has won', encodeValue(outcome), MAX_VALUE_BYTES);
    return outcome;
  } catch (error) {
    return { error: failureOf(error) };
  }
}

/**
 * Accepts only functions as branches. A promise has already begun its steps, and would do so again in each
 * replay.
 */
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
