import { isOutage } from '../../../../client/outage.ts';
import type { Definition } from '../../client/definition.ts';
import { StepError } from '../../errors.ts';
import { hasFailed, type StepKind, type StepRecord } from '../../layout.ts';
import { MAX_JOURNAL_BYTES, MAX_RUN_STEPS } from '../../limits.ts';
import { type Ending, tooLong } from './ending.ts';
import { AddedSteps } from '../steps/added-steps.ts';
import { type Branch, Branches } from '../steps/branch.ts';
import { ambiguousName, type AwaitedEvents, StepNames } from '../steps/step-names.ts';
import { hasLost, pendingResult, ResultOrder, type Step, type Turn } from '../steps/step.ts';
import { type EndedMap, UnreadEvents } from '../steps/unread-events.ts';
import { Course, describePlace, hasEffect } from './course.ts';
import {
  changedWait,
  divergence,
  hidesUndoing,
  type HoldCause,
  isIntended,
  reordered,
  thrownBy,
  unawaited,
} from './hold.ts';
import type { StoredRun } from './stored-run.ts';
import { Undoing } from './undoing.ts';

const MAX_NAMED_FAILURES = 10;

/** What the code asks for with a method of `run`. */
export interface Call<Result = unknown> {
  readonly kind: StepKind;
  readonly name: string;
  readonly formerly?: string | undefined;
  /** True if the code declares that the step replaces no other; false if its name is a number, which another may have had. */
  readonly added?: boolean | undefined;
  readonly events?: AwaitedEvents;
  /** Returns what the code gets for the record of an ended step, or throws it. */
  readonly outcomeOf: (record: StepRecord) => Result;
  /** Begins or continues the step. It is called unless the step has ended already, and always for a race. */
  readonly resume: (step: Step) => void;
}

/**
 * A step that must not continue until it is known that the code fits the journal. For a race, `resume` stores
 * its winner.
 */
export interface Deferred {
  readonly step: Step;
  readonly call: Pick<Call, 'kind' | 'added' | 'events' | 'resume'>;
}

/**
 * One call of a workflow's code, which gets the stored results of a run. What becomes of the steps that have none is up to
 * the subclass. The code is never stopped by an exception, which it could catch: its promises just stay pending.
 *
 * It gets one result in each turn of the event loop. So all that follows from a result, up to the next steps that the code
 * asks for, has happened before the next one is chosen.
 */
export abstract class Replay<Stored extends StoredRun = StoredRun> {
  readonly definition: Definition;
  readonly journal: Stored;
  readonly ended: Promise<Ending>;
  /** Whether the function of a step is being called. */
  isInStep = false;
  readonly branches: Branches = new Branches();
  readonly unread: UnreadEvents = new UnreadEvents(this.branches);
  readonly names: StepNames;
  readonly course: Course;
  readonly undoing: Undoing | undefined;
  /** Whether a higher version of the code has worked on the run. */
  readonly isRollback: boolean;
  protected readonly results: ResultOrder;
  /** The highest order among all results that the code has received. */
  protected highestReceived = 0;
  /** Set once no more results are handed over, and no more steps begin. */
  protected ending: Ending | undefined;
  protected isOver = false;
  protected isTurnDue = false;
  readonly #added: AddedSteps;
  /** The steps and children whose results the code has not received yet. */
  readonly #open = new Set<Step>();
  /** See `Ending`. */
  readonly #timeouts: Step[] = [];
  /** In a cancelled run: the name of a new or added step at which the code has stopped. */
  #stoppedAtNew: string | undefined;
  #onEnd!: (ending: Ending) => void;
  #lastPlace: string | undefined;
  /**
   * The order of the last result that the code has received, and of the last one before it asked for another
   * step.
   */
  #lastOrder = 0;
  #survivedOrder = 0;
  /** The order of the last failure that the code has received, and the names of the first ones. */
  #failedOrder = 0;
  readonly #failedNames: string[] = [];

  constructor(definition: Definition, journal: Stored) {
    const { records } = journal;
    const { round = 0, version = 0, undoFrom, isUndoResumed = false } = journal.head!;
    this.definition = definition;
    this.journal = journal;
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
    this.isRollback = version > definition.version;
    this.undoing = undoFrom === undefined ? undefined : new Undoing(undoFrom, isUndoResumed);
    this.results = new ResultOrder(records.values(), undoFrom);
    this.#added = new AddedSteps(records.values(), this.results.highest);
    this.names = new StepNames(round, records);
    this.course = new Course(
      records,
      (place, record) => this.names.isSpent(place) || this.undoing?.excuses(place, record) === true,
    );
  }

  /** Lets a step continue, now or once the code has proved to fit. */
  abstract admit(step: Step, call: Deferred['call']): void;
  /** Stores a record, and then gives it to its turn. */
  abstract save(step: Step, record: StepRecord, turn?: Turn, messageKey?: string): void;
  protected abstract abandonChild(place: string, record: StepRecord): void;
  /** Called when the code has received all available results. */
  protected abstract whenBlocked(): void;
  /** Called when the code asks for a step, and with the step when it gets a result. */
  protected abstract noteActivity(ended?: Step): void;
  /** Called after the ending is known, until it calls `close`. */
  protected abstract windDown(ending: Ending): void;

  /** Whether the outcome of an attempt is still the step's own, and may not just be an effect of the stop. */
  get isUndisturbed(): boolean {
    return this.ending === undefined;
  }

  /** The place of a step or child whose result the code has not received yet. */
  get openPlace(): string | undefined {
    for (const step of this.#open) if (!hasLost(step)) return step.place;
    return undefined;
  }

  run(code: () => unknown): void {
    this.planTurn();
    new Promise((resolve) => resolve(code())).then(
      (result) => {
        if (this.undoing === undefined) this.conclude({ kind: 'done', result, timeouts: this.#timeouts });
      },
      (error: unknown) => {
        // A cancelled run is undone even if its code fails.
        if (this.undoing === undefined || this.holdFor(error) !== undefined) this.fail(error);
        else this.undoing.noteThrow();
      },
    );
  }

  /** Answers a call of the code. */
  begin<Result>(call: Call<Result>): Promise<Result> {
    const { journal } = this;
    const { kind, events } = call;
    const branch = this.branches.current;
    if (branch?.defeat !== undefined) return new Promise(() => undefined);
    if (branch?.past !== undefined) return this.#repeat(branch, call);
    const storedName = this.#storedName(call);
    const [place, isAmbiguous] = this.names.next(kind, storedName, events);
    const record = journal.records.get(place);
    const name = record === undefined && kind !== 'event' ? call.name : (record?.renamed ?? storedName);
    if ((isAmbiguous && record === undefined) || this.names.isUsedByLoser(place))
      this.fail(ambiguousName(kind, storedName));
    if (this.undoing?.stops(kind, place, record) === true) return this.#stay(call, record);
    const hold =
      this.undoing === undefined ? this.#checkOrder(place, record) : this.undoing.doubt(place, record);
    if (hold !== undefined) this.end(hold);
    if (this.#changesWaitUndeclared(call, record)) this.end(changedWait(place));
    if (record === undefined && (++journal.steps > MAX_RUN_STEPS || journal.bytes > MAX_JOURNAL_BYTES))
      this.fail(tooLong());
    const { promise, handOver: settle } = pendingResult(call.outcomeOf);
    if (this.ending !== undefined) return promise;
    const handOver = (ended: StepRecord): void => {
      this.#open.delete(step);
      this.names.close(step);
      this.unread.noteResult(step, ended);
      if (this.handsOver(step)) settle(ended);
    };
    const after =
      this.undoing?.hasBegun === true ? Math.max(this.#lastOrder, this.undoing.from) : this.#lastOrder;
    const since = this.#added.since(after, record);
    const renamed = name === storedName ? undefined : name;
    const step: Step = {
      place,
      name,
      branch,
      after,
      since,
      renamed,
      record,
      saving: undefined,
      handOver,
    };
    branch?.add(place, step);
    this.#added.noteBegin(kind, step);
    this.noteBegun(step);
    if (kind === 'step' || kind === 'child') this.#open.add(step);
    if (kind !== 'event') this.#timeouts.length = 0;
    journal.records.delete(place);
    this.#survivedOrder = this.#lastOrder;
    this.planTurn();
    if (kind === 'race') call.resume(step);
    else if (record?.order !== undefined) this.results.add(step, record);
    else {
      const added = journal.addedAt(place, call.added);
      this.admit(step, added === call.added ? call : { ...call, added });
    }
    return events === undefined ? promise : (this.unread.watch(step, promise) as Promise<Result>);
  }

  /** The order of the result that the code has received last. */
  get lastOrder(): number {
    return this.#lastOrder;
  }

  /** Called when the items of a `run.map` have ended. Returns whether the code learns that. */
  endMap(map: EndedMap): boolean {
    this.unread.noteMap(map);
    return true;
  }

  protected noteBegun(_step: Step): void {}

  /** Whether the code gets this result. */
  protected handsOver(_step: Step): boolean {
    return true;
  }

  #checkOrder(place: string, record: StepRecord | undefined): HoldCause | undefined {
    if (record === undefined || record.winner !== undefined) return undefined;
    const follower = this.course.followerOf(record);
    return follower === undefined ? undefined : reordered(place, follower);
  }

  /**
   * Whether the code changes a pending wait without declaring it. A timeout that is added to a pending wait
   * would, for example, cancel every order that has already waited longer.
   */
  #changesWaitUndeclared({ events, added, formerly }: Call, record: StepRecord | undefined): boolean {
    if (events === undefined || record?.state !== 'waiting') return false;
    if (added === true || formerly !== undefined || this.journal.isResumed) return false;
    return (
      events.hasTimeout !== (record.untilMs !== undefined) ||
      events.names.toSorted().join('\n') !== record.events!.toSorted().join('\n')
    );
  }

  /** Leaves the code of a cancelled run at a step that has no result. */
  #stay<Result>({ name, added }: Call<Result>, record: StepRecord | undefined): Promise<Result> {
    if (record !== undefined) this.#added.noteAsked(record);
    if (record === undefined || record.since !== undefined || added === true) this.#stoppedAtNew ??= name;
    this.planTurn();
    return new Promise(() => undefined);
  }

  /**
   * Returns the name under which a step is stored. A wait stays at its old place only in the runs that have
   * it there, since its event is never received twice.
   */
  #storedName({ kind, name, formerly }: Call): string {
    if (kind !== 'event') return this.names.storedAs(kind, name, formerly);
    if (formerly === undefined) return name;
    const [old, own] = [formerly, name].map((one) => this.journal.records.get(this.names.peek(kind, one)));
    if (old === undefined) return name;
    // Waits repeat their names, so the later of the two belongs to a later call.
    return own === undefined || (old.after ?? 0) < (own.after ?? 0) ? formerly : name;
  }

  /** Like `begin`, for a branch that has lost in an earlier execution. It gets the results that it got then, and begins nothing. */
  #repeat<Result>(
    branch: Branch,
    { kind, name, formerly, outcomeOf, resume, events }: Call<Result>,
  ): Promise<Result> {
    const { promise, handOver } = pendingResult(outcomeOf);
    const place = branch.past!.take(kind, name, this.names.storedAs(kind, name, formerly));
    if (place === undefined || this.ending !== undefined) return promise;
    if (events !== undefined) this.names.passEmptyWaits(name, events, place);
    this.names.noteLost(place, true);
    this.#survivedOrder = this.#lastOrder;
    this.planTurn();
    const stored = this.journal.records.get(place);
    const record = branch.past!.hasGot(stored) ? stored : undefined;
    const step = {
      place,
      name,
      branch,
      after: 0,
      since: undefined,
      record,
      saving: undefined,
      handOver,
    };
    if (kind === 'race') resume(step);
    else if (record !== undefined) this.results.add(step, record);
    return promise;
  }

  /** Lets the stored result of a race take its turn. */
  handOverStored(step: Step): void {
    this.results.add(step, step.record);
    this.planTurn();
  }

  /** Stops a branch that has lost its race. Nothing of that is stored before the winner is. */
  stopBranch(branch: Branch, winnerStored: Promise<unknown>): void {
    branch.lose(winnerStored);
    for (const step of branch.steps) this.names.close(step);
  }

  /** Keeps other steps out of the places of a decided race's losers. Their worker may have died before it cancelled their children. */
  reserveForLosers(race: Step, places: readonly string[]): void {
    const { journal } = this;
    for (const place of places) {
      if (this.names.isLost(place)) continue;
      this.names.noteLost(place, false);
      race.branch?.add(place);
      const record = journal.records.get(place);
      if (record !== undefined) this.#added.noteAsked(record);
      if (record?.state !== 'waiting' || record.child === undefined) continue;
      journal.records.delete(place);
      this.abandonChild(place, record);
    }
  }

  /** Reserves the next place in the order of results. The caller must `settle` it. */
  reserve(step: Step): Turn {
    return this.results.add(step);
  }

  /**
   * Reserves a place ahead of all other results, for a race that the last one has decided. In a race around that one, they
   * could otherwise overtake a branch that has taken its event.
   */
  reserveFirst(step: Step): Turn {
    return this.results.add(step, undefined, this.#lastOrder);
  }

  /** Stores the end of a step, and deletes the message that has brought it. Its value must be in its stored form. */
  finish(
    step: Step,
    fields: Omit<StepRecord, 'order' | 'startedMs'>,
    messageKey?: string,
    turn: Turn = this.reserve(step),
  ): void {
    const record = { ...step.record!, ...fields, endedMs: this.journal.nowMs, order: turn.order };
    this.save(step, record, turn, messageKey);
  }

  /** Ends the run as its code says, unless that has left out steps of the journal, or has not awaited some. */
  conclude(ending: Ending): void {
    const open = this.openPlace;
    if (ending.kind === 'continued' && this.ending === undefined) this.unread.noteNeeded(this.#lastOrder);
    if (!this.course.isComplete) this.end(divergence('ends', this.course.missed));
    else this.end(open === undefined || this.journal.isResumed ? ending : unawaited(open));
  }

  /** Returns the hold for an error of the code; undefined if the error needs no hold. */
  holdFor(error: unknown): HoldCause | undefined {
    const { course } = this;
    const isEarly = !course.isComplete;
    if (isOutage(error) || (!isEarly && isIntended(error))) return undefined;
    const retryFrom = error instanceof StepError ? this.#survived + 1 : undefined;
    const last = this.#lastPlace;
    const hold = { ...thrownBy(error, course.missed[0], last), retryFrom };
    return !isEarly && last !== undefined && hasEffect(last) ? { ...hold, beforeError: last } : hold;
  }

  /** Fails or holds the run. A retry must not repeat a step that the code has followed with others: a refund may be among them. */
  fail(error: unknown): void {
    const isDeadEnd = this.#failedOrder > 0 && this.#failedOrder <= this.#survived;
    const deadEnd = isDeadEnd ? this.#failedNames : undefined;
    this.end(this.holdFor(error) ?? { kind: 'failed', error, retryFrom: this.#survived + 1, deadEnd });
  }

  /**
   * The highest order after which a step has begun. Stored steps count too, because earlier code may have
   * gone further and made a refund.
   */
  get #survived(): number {
    return Math.max(this.#survivedOrder, this.results.survived);
  }

  end(ending: Ending): void {
    if (this.ending !== undefined) return;
    this.ending = ending;
    this.wake();
  }

  /** Returns the hold that says where the code diverges from the journal. */
  protected divergenceAt(deferred: readonly Deferred[]): HoldCause {
    const fresh = deferred.filter((one) => one.step.record === undefined);
    const { step } = fresh.find(({ call }) => call.added !== true) ?? fresh[0] ?? deferred[0]!;
    return divergence(`continues with ${describePlace(step.place)}`, this.course.missed);
  }

  protected close(ending: Ending): void {
    this.isOver = true;
    this.branches.close();
    this.#onEnd(ending);
  }

  protected planTurn(ended?: Step): void {
    this.noteActivity(ended);
    if (this.isTurnDue) return;
    this.isTurnDue = true;
    this.journal.store.calls.runtime.defer(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    this.isTurnDue = false;
    this.wake();
  };

  /** Does what can be done next. While a turn is due, the code may still be busy with its last result. */
  protected readonly wake = (): void => {
    if (this.isOver || (this.isTurnDue && this.ending === undefined)) return;
    if (this.ending !== undefined) {
      this.windDown(this.ending);
      return;
    }
    const turn = this.#nextTurn();
    if (turn !== undefined) this.#handOver(turn);
    else if (this.undoing?.hasBegun === false) this.#undo(this.undoing);
    else this.whenBlocked();
  };

  #handOver(turn: Turn): void {
    const { step, order } = turn;
    const record = turn.record!;
    this.#lastOrder = order;
    this.highestReceived = Math.max(this.highestReceived, order);
    this.#lastPlace = step.place;
    this.#added.noteResult(step);
    this.course.noteResult(step, record);
    if (record.state === 'failed') this.undoing?.noteFailure();
    if (hasFailed(record)) this.#noteFailure(turn);
    if (record.state === 'timedOut' && step.branch === undefined) this.#timeouts.push(step);
    else this.#timeouts.length = 0;
    this.planTurn(step);
    step.handOver(record);
  }

  /**
   * Starts the undoing, or holds the run if the code has not reached all stored steps, because it would then
   * undo too little.
   */
  #undo(undoing: Undoing): void {
    const hiding = this.course.isComplete ? undefined : this.#stoppedAtNew;
    if (!this.definition.undoesOnCancel)
      this.end({
        kind: 'held',
        reason:
          'the run is cancelled and must undo its steps, but the deployed code lacks ' +
          'undoOnCancel. To end the run without undoing them, cancel it with force',
      });
    else if (hiding !== undefined) this.end(hidesUndoing(hiding));
    else if (!this.course.isAtFront || !this.course.isComplete)
      this.end(divergence('would undo the run', this.course.missed));
    else {
      this.names.reopen();
      for (const [place, record] of undoing.passed) this.journal.records.set(place, record);
      this.planTurn();
      this.branches
        .outside(() => undoing.run())
        .then(
          () => this.conclude({ kind: 'undone' }),
          (error: unknown) => this.fail(error),
        );
    }
  }

  #nextTurn(): Turn | undefined {
    const held = this.#added.release();
    if (held !== undefined) for (const { step, record } of held) this.results.add(step, record!);
    let turn = this.results.next();
    // Never hold back the result of a race's branch. A race relies on its branches receiving all results up
    // to the one that decides it.
    while (turn !== undefined && turn.step.branch === undefined && this.#added.hold(turn))
      turn = this.results.next();
    return turn;
  }

  #noteFailure({ order, step: { name } }: Turn): void {
    const names = this.#failedNames;
    this.#failedOrder = order;
    if (names.length < MAX_NAMED_FAILURES && !names.includes(name)) names.push(name);
  }
}
