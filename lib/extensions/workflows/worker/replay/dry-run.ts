import { inEmptyContext } from '../../../../util/empty-context.ts';
import { MovableTimer } from '../../../../util/movable-timer.ts';
import type { Definition } from '../../client/definition.ts';
import type { StepRecord } from '../../layout.ts';
import { type Ending, MAX_STALL_MS, stalled } from './ending.ts';
import { hasLost, type Step, type Turn } from '../steps/step.ts';
import { opaque } from './placeholders.ts';
import { type Call, type Deferred, Replay } from './replay.ts';
import type { StoredRun } from './stored-run.ts';

/**
 * Placeholders can keep a loop going forever, so they are limited to this many rounds, plus two for each
 * stored step.
 */
const MIN_ROUNDS = 100;
/** The value in the record of a step that gets a placeholder. */
const UNKNOWN = Symbol('unknown');
const BLOCKED: Ending = { kind: 'parked', runAt: Infinity, unsaved: [] };

/** A replay that calls no step and stores nothing. If the code fits the journal and does not end, it ends as `parked`. */
export class DryRun extends Replay {
  /** The steps at which the code is blocked. */
  deferred: Deferred[] = [];
  /** The places at which the code was blocked before it had reached all stored steps. */
  readonly early: Set<string> = new Set();
  /** The places of the new steps that the dry run has passed although they lack `added: true`. */
  readonly undeclared: string[] = [];
  /** Whether the dry run passes every new step, so that a report can name them all. */
  readonly #looksAhead: boolean;
  #roundsLeft: number;
  #wouldWrite = false;
  #stall: MovableTimer | undefined;

  constructor(definition: Definition, stored: StoredRun, looksAhead = false) {
    super(definition, stored);
    this.#looksAhead = looksAhead;
    this.#roundsLeft = looksAhead ? MIN_ROUNDS + 2 * stored.steps : 0;
  }

  /** Whether the code waits for just what the journal says, so that a worker would only park the run again. */
  get isAtRest(): boolean {
    // A run without a frontier is not at rest, because parking it once more records one.
    if (this.journal.frontier < 0) return false;
    const isAsStored = ({ step: { record }, call: { events } }: Deferred): boolean =>
      record?.state === 'waiting' &&
      (events === undefined ||
        (events.names.join('\n') === record.events!.join('\n') &&
          events.hasTimeout === (record.untilMs !== undefined)));
    return (
      this.ending === BLOCKED && !this.#wouldWrite && this.course.isAtFront && this.deferred.every(isAsStored)
    );
  }

  override begin<Result>(call: Call<Result>): Promise<Result> {
    const outcomeOf = (record: StepRecord): Result => {
      if (record.value !== UNKNOWN) return call.outcomeOf(record);
      return opaque() as Result;
    };
    return super.begin({ ...call, outcomeOf });
  }

  admit(step: Step, call: Deferred['call']): void {
    if (call.kind === 'race' && this.course.isComplete) call.resume(step);
    else this.deferred.push({ step, call });
  }

  save(step: Step, record: StepRecord, turn?: Turn): void {
    this.#wouldWrite = true;
    step.record = record;
    step.saving = Promise.resolve();
    if (turn !== undefined) turn.record = record;
    this.planTurn();
  }

  protected abandonChild(): void {
    this.#wouldWrite = true;
  }

  protected whenBlocked(): void {
    const deferred = (this.deferred = this.deferred.filter(({ step }) => !hasLost(step)));
    // The timer reads a clock, which `replayWorkflows` must not take for a call of the code.
    if (deferred.length === 0)
      this.#stall ??= inEmptyContext(
        () =>
          new MovableTimer(this.journal.store.calls.clusterId?.(), MAX_STALL_MS, () => this.fail(stalled())),
      );
    else if (this.course.isComplete) this.end(BLOCKED);
    else {
      for (const { step } of deferred) this.early.add(step.place);
      if (!this.#looksAhead && !this.isRollback && areDeclared(deferred)) this.end(BLOCKED);
      else if (this.#roundsLeft-- <= 0 || !this.#pass()) this.end(this.divergenceAt(deferred));
    }
  }

  /** Gives placeholders to the steps that most likely stand before stored ones. Returns false if there are none. */
  #pass(): boolean {
    const rankOf = ({ step }: Deferred): number =>
      2 * Number(step.since !== undefined) + Number(step.record === undefined);
    const candidates = this.deferred.filter((one) => one.call.added ?? true);
    const best = candidates.reduce((rank, one) => Math.max(rank, rankOf(one)), 0);
    const passed = new Set(candidates.filter((one) => rankOf(one) === best));
    this.deferred = this.deferred.filter((one) => !passed.has(one));
    this.planTurn();
    for (const { step, call } of passed)
      if (step.record === undefined && call.added === undefined) this.undeclared.push(step.place);
    for (const { step, call } of passed)
      if (call.kind === 'race') call.resume(step);
      else this.finish(step, { state: 'done', event: call.events?.names[0], value: UNKNOWN });
    return passed.size > 0;
  }

  protected noteActivity(): void {
    this.#stall?.cancel();
    this.#stall = undefined;
  }

  protected windDown(ending: Ending): void {
    this.#stall?.cancel();
    this.close(ending);
  }
}

/** Whether the code is blocked at a step with `added: true`, and at no new one without it. */
function areDeclared(deferred: readonly Deferred[]): boolean {
  const others = deferred.filter(({ call }) => call.added !== true);
  return others.length < deferred.length && others.every(({ step }) => step.record !== undefined);
}
