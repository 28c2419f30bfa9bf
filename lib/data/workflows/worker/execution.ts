import { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { MovableTimer } from '../../../util/movable-timer.ts';
import { MAX_LEASE_MS } from '../../queues/limits.ts';
import type { Entry } from '../client/run-store.ts';
import { hasFailed, type Message, parsePlace, type StepKind, type StepRecord } from '../layout.ts';
import { MAX_JOURNAL_BYTES, MAX_RUN_STEPS } from '../limits.ts';
import { AddedSteps } from './steps/added-steps.ts';
import { type Branch, Branches } from './steps/branch.ts';
import { type AwaitedEvents, ChangingNames } from './steps/changing-names.ts';
import { type Ending, MAX_STALL_MS, stalled, tooLong } from './ending.ts';
import { Inbox } from './inbox.ts';
import { type Journal, RunLost } from './journal.ts';
import { hasLost, pendingResult, ResultOrder, type Step, type Turn } from './steps/step.ts';
import { ambiguousName, StepNames, warnOfUnawaited } from './steps/step-names.ts';
import { UnreadEvents } from './steps/unread-events.ts';
import { type Waiter, Waits } from './waits.ts';

/**
 * A run keeps its job through waits until these add up to so much for each step in its journal. A replay takes far less
 * than that, so its cost is bounded by the time that the run waits anyway, however long the journal is.
 */
const HOLD_MS_PER_STEP = 1;
const MAX_HOLD_MS = 10_000;
/** With less left than this, it is not worth asking a node for messages. */
const MIN_LINGER_MS = 20;
/** So long may the other steps of a failed run take to finish. A retry then need not repeat them. */
const FAILURE_GRACE_MS = 5000;
const MAX_PARKED_RECORDS = 100;
const MAX_NAMED_FAILURES = 10;

/**
 * One call of a workflow's code, from a worker's take of the run until the run ends or only waits. The code is never
 * stopped by an exception, which it could catch: its promises just stay pending.
 *
 * It gets one result in each turn of the event loop. So all that follows from a result, up to the next steps that the code
 * asks for, has happened before the next one is chosen.
 */
export class Execution {
  readonly journal: Journal;
  readonly ended: Promise<Ending>;
  /** Whether the function of a step is being called. */
  isInStep = false;
  /** The highest order among the results that the code has got, without steps that a deployment has added. */
  reachedOrder = 0;
  readonly branches: Branches = new Branches();
  readonly #unread = new UnreadEvents(this.branches);
  readonly changing: ChangingNames;
  readonly names: StepNames;
  readonly #results: ResultOrder;
  readonly #added: AddedSteps;
  readonly #inbox: Inbox;
  readonly #waits: Waits;
  /** The last step that the code has begun since it got a result. */
  #latest: string | undefined;
  /** For each attempt that is running, what aborts its signal. */
  readonly #running = new Map<(reason: unknown) => void, Step>();
  /** The waits in races that have found an event, and have not taken it yet. */
  readonly #offered = new Map<Step, { turn: Turn; event: Entry<Message>; store: (turn: Turn) => void }>();
  /** Requests that are under way. */
  #requests = 0;
  /** Set once no more results are handed over, and no more steps begin. */
  #ending: Ending | undefined;
  #onEnd!: (ending: Ending) => void;
  #isOver = false;
  #isTurnDue = false;
  /** Whether a step has been left for the next job. */
  #isLeaving = false;
  #hasProgressed = false;
  /** The order of the last result that the code has got, and of the last one before it asked for another step. */
  #lastOrder = 0;
  #survivedOrder = 0;
  /** The order of the last failure that the code has got, and the names of the first ones. */
  #failedOrder = 0;
  readonly #failedNames: string[] = [];
  #timer: { readonly at: MovableTimer; readonly dueMs: number } | undefined;
  /** Since when the run does nothing but hold its job, and for how long it has done so before. */
  #heldSince: number | undefined;
  #heldMs = 0;
  /** Runs while the code awaits something that is no step. */
  #stall: MovableTimer | undefined;
  #cancelGrace: (() => void) | undefined;
  #isGraceOver = false;
  readonly #leaseMs: number;

  constructor(journal: Journal) {
    this.journal = journal;
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
    this.#results = new ResultOrder(journal.records.values());
    this.#added = new AddedSteps(journal.records.values(), this.#results.highest);
    this.names = new StepNames(journal.head!.round ?? 0, journal.records);
    this.changing = new ChangingNames(journal.records, (place) => this.names.isSpent(place));
    this.#inbox = new Inbox(journal);
    this.#waits = new Waits(this.#inbox);
    this.#leaseMs = journal.job.leaseMs;
  }

  /** Whether the outcome of an attempt is still the step's own, and may not just be an effect of the stop. */
  get isUndisturbed(): boolean {
    return this.#ending === undefined;
  }

  /** Whether the code is reacting to its start or to a result. At other times, it must have awaited something else. */
  get isInTurn(): boolean {
    return this.#isTurnDue && !this.isParked;
  }

  get isParked(): boolean {
    return this.#ending?.kind === 'parked';
  }

  /** Whether a step that succeeds now is still worth storing. */
  get takesResults(): boolean {
    return !this.#isOver && (this.#ending === undefined || ['failed', 'broken'].includes(this.#ending.kind));
  }

  run(code: () => unknown): void {
    const { signal, workerStopped } = this.journal.job;
    if (signal.aborted) {
      this.#onAbort();
      return;
    }
    signal.addEventListener('abort', this.#onAbort);
    workerStopped!.addEventListener('abort', this.#wake);
    this.#planTurn();
    new Promise((resolve) => resolve(code())).then(
      (result) => {
        if (this.#latest !== undefined) warnOfUnawaited(this.#latest);
        this.end({ kind: 'done', result });
      },
      (error: unknown) => this.fail(error),
    );
  }

  /**
   * Answers a call of the code. `resume` is called unless the step has ended already, and always for a race.
   *
   * @param outcomeOf returns what the code gets for the record of an ended step, or throws it
   */
  begin<Result>(
    kind: StepKind,
    name: string,
    outcomeOf: (record: StepRecord) => Result,
    resume: (step: Step) => void,
    events?: AwaitedEvents,
  ): Promise<Result> {
    const { journal } = this;
    const branch = this.branches.current;
    if (branch?.defeat !== undefined) return new Promise(() => undefined);
    if (branch?.past !== undefined) return this.#repeat(branch, kind, name, outcomeOf, resume, events);
    const [place, isAmbiguous] = this.names.next(kind, name, events);
    let record = journal.records.get(place);
    if ((isAmbiguous && record === undefined) || this.names.isUsedByLoser(place))
      this.fail(ambiguousName(kind, name));
    let oldPlace: string | undefined;
    const mayReplace = record === undefined || (events?.formerly !== undefined && record.order === undefined);
    if (mayReplace && journal.records.size > 0) {
      oldPlace = this.changing.noteNew(name, this.#lastOrder, events);
      if (oldPlace !== undefined) {
        const formerly = parsePlace(oldPlace).name;
        record = { ...journal.records.get(oldPlace)!, events: events!.names, formerly };
      }
    }
    if (record === undefined) this.#checkLimits();
    const { promise, handOver: settle } = pendingResult(outcomeOf);
    if (this.#ending !== undefined) return promise;
    this.#latest = name;
    const handOver = (ended: StepRecord): void => {
      this.#latest = undefined;
      this.names.close(step);
      this.#waits.noteResult(step);
      this.#unread.noteResult(step);
      settle(ended);
    };
    const after = this.#lastOrder;
    const since = this.#added.since(after, record);
    const step: Step = { place, name, branch, after, since, record, saving: undefined, handOver };
    branch?.add(place, step);
    this.#added.noteBegin(kind, step);
    journal.records.delete(place);
    this.#survivedOrder = this.#lastOrder;
    this.#planTurn();
    if (oldPlace !== undefined) this.#rename(step, oldPlace);
    else if (record?.order === undefined || kind === 'race') resume(step);
    else this.#results.add(step, record);
    return events === undefined ? promise : (this.#unread.watch(step, promise) as Promise<Result>);
  }

  /** Moves the record, so that its event never serves two waits. */
  #rename(step: Step, oldPlace: string): void {
    const { journal } = this;
    const turn = this.#results.add(step, undefined, step.record!.order);
    journal.records.delete(oldPlace);
    const moved = journal.commit((edit) => {
      edit.deletePart(journal.keys.steps + oldPlace);
      edit.putPart(journal.head!, journal.keys.steps + step.place, step.record!);
    });
    this.request(moved, () => this.settle(turn, step.record!));
  }

  /** Like `begin`, for a branch that has lost in an earlier execution. It gets the results that it got then, and begins nothing. */
  #repeat<Result>(
    branch: Branch,
    kind: StepKind,
    name: string,
    outcomeOf: (record: StepRecord) => Result,
    resume: (step: Step) => void,
    events: AwaitedEvents | undefined,
  ): Promise<Result> {
    const { promise, handOver } = pendingResult(outcomeOf);
    const place = branch.past!.take(kind, name);
    if (place === undefined || this.#ending !== undefined) return promise;
    if (events !== undefined) this.names.passEmptyWaits(name, events, place);
    this.names.noteLost(place, true);
    this.#survivedOrder = this.#lastOrder;
    this.#planTurn();
    const stored = this.journal.records.get(place);
    const record = branch.past!.hasGot(stored) ? stored : undefined;
    const step = { place, name, branch, after: 0, since: undefined, record, saving: undefined, handOver };
    if (kind === 'race') resume(step);
    else if (record !== undefined) this.#results.add(step, record);
    return promise;
  }

  /** Lets the stored result of a race take its turn. */
  handOverStored(step: Step): void {
    this.#results.add(step, step.record);
    this.#planTurn();
  }

  /** Stops a branch that has lost its race. Nothing of that is stored before the winner is. */
  stopBranch(branch: Branch, winnerStored: Promise<unknown>): void {
    branch.lose(winnerStored);
    for (const step of branch.steps) {
      this.names.close(step);
      this.#waits.noteResult(step);
      const offer = this.#offered.get(step);
      if (offer !== undefined) {
        this.settle(offer.turn, null);
        this.#inbox.putBack(offer.event);
      }
      if (this.#offered.delete(step) || this.#waits.remove(step)) this.#abandon(step);
    }
    this.#waits.noteNews();
    const reason = new CordwoodError('ABORTED', 'another branch has won the race');
    for (const [abort, step] of this.#running) if (hasLost(step)) abort(reason);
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
      this.request(journal.abandon(place, record), () => undefined);
    }
  }

  #abandon({ place, record, saving, branch }: Step): void {
    const earlier = Promise.all([saving, branch!.defeat]);
    this.request(
      earlier.then(() => this.journal.abandon(place, record!)),
      () => undefined,
    );
  }

  /**
   * Reserves the turn of a wait that has got an event, and calls `store`. In a race, that waits for the earlier results: one
   * of them may make the branch lose, and the event must then stay for a later wait.
   */
  receive(step: Step, event: Entry<Message>, store: (turn: Turn) => void): void {
    const turn = this.reserve(step);
    if (step.branch === undefined) store(turn);
    else this.#offered.set(step, { turn, event, store });
  }

  /** Lets a step wait. `record` replaces the one that it has. */
  wait(step: Step, waiter: Waiter, record?: StepRecord): void {
    if (hasLost(step)) {
      this.#abandon(step);
      return;
    }
    if (record !== undefined || step.record!.state !== 'waiting') {
      const { after, since } = step;
      step.record = { ...(record ?? step.record!), state: 'waiting', after, since };
      this.#waits.unsaved.add(step);
    }
    this.#waits.add(step, waiter);
    this.#wake();
  }

  /** Reserves the next place in the order of results. The caller must `settle` it. */
  reserve(step: Step): Turn {
    return this.#results.add(step);
  }

  /**
   * Reserves a place ahead of all other results, for a race that the last one has decided. In a race around that one, they
   * could otherwise overtake a branch that has taken its event.
   */
  reserveFirst(step: Step): Turn {
    return this.#results.add(step, undefined, this.#lastOrder);
  }

  /** Says what has become of a reserved place. */
  settle(turn: Turn, record: StepRecord | null, bytes = 0): void {
    turn.record = record;
    if (record !== null) turn.step.record = record;
    this.journal.bytes += bytes;
    this.#hasProgressed ||= record !== null;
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

  save(
    step: Step,
    record: StepRecord,
    turn?: Turn,
    messageKey?: string,
    bytes: Uint8Array = encodeValue(record),
  ): void {
    const { journal } = this;
    const key = journal.keys.steps + step.place;
    const write = (): Promise<void> =>
      messageKey === undefined
        ? journal.put(key, bytes)
        : journal.commit((edit) => {
            edit.putPart(journal.head!, key, bytes);
            edit.deletePart(messageKey);
          });
    step.saving = step.saving === undefined ? write() : step.saving.then(write);
    this.request(step.saving, () => {
      if (turn !== undefined) this.settle(turn, record, bytes.length);
    });
  }

  /** Keeps the execution from ending until a request is answered. If that fails, the worker gives up the run. */
  request<Answer>(answer: Promise<Answer>, then: (answer: Answer) => void): void {
    this.#requests++;
    const done = (): void => {
      this.#requests--;
      this.#wake();
    };
    answer.then(then).then(done, (error: unknown) => {
      this.#break(error);
      done();
    });
  }

  /**
   * Whether an attempt may begin. A worker that stops hands the run over between steps. So does one whose job has lost
   * attempts, once the run has moved on: a long run must not fail because five workers have died at five different steps.
   */
  mayAttempt(): boolean {
    const { job } = this.journal;
    this.#isLeaving ||=
      job.workerStopped!.aborted || (job.tries > 1 && this.#hasProgressed && this.#running.size === 0);
    return !this.#isLeaving && this.#ending === undefined;
  }

  /** Notes an attempt that is running, until the returned function is called. */
  track(step: Step, abort: (reason: unknown) => void): () => void {
    this.#running.set(abort, step);
    return () => {
      this.#running.delete(abort);
      this.#wake();
    };
  }

  /** Returns a timer that a test's clock moves too. Renewals go by real time, so the lease must outlast the move. */
  timer(ms: number, callback: () => void): MovableTimer {
    const { job, store } = this.journal;
    const timer = new MovableTimer(store.calls.clusterId?.(), ms, callback);
    timer.beforeMove = () =>
      job.extend(Math.min(Math.ceil(ms) + this.#leaseMs, MAX_LEASE_MS)).catch(() => undefined);
    return timer;
  }

  /** Fails the run. A retry must not repeat a step that the code has followed with others: a refund may be among them. */
  fail(error: unknown): void {
    // Broken code may fail before it comes as far as earlier code has, whose refund still counts.
    const survived = Math.max(this.#survivedOrder, this.#results.survived);
    const isDeadEnd = this.#failedOrder > 0 && this.#failedOrder <= survived;
    const deadEnd = isDeadEnd ? this.#failedNames : undefined;
    this.end({ kind: 'failed', error, retryFrom: survived + 1, deadEnd });
  }

  end(ending: Ending): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    if (this.#running.size > 0) {
      const { stopReason } = this.journal.job;
      const reason = stopReason ?? new CordwoodError('ABORTED', 'the run no longer needs this step');
      for (const abort of this.#running.keys()) abort(reason);
    }
    this.#wake();
  }

  readonly #onAbort = (): void =>
    this.end({ kind: 'broken', error: new RunLost(this.journal.job.stopReason) });

  /** A result that could not be stored must not be followed by the end of the run. */
  #break(error: unknown): void {
    if (this.#ending === undefined) this.end({ kind: 'broken', error });
    else this.#ending = { kind: 'broken', error };
  }

  #checkLimits(): void {
    const { journal } = this;
    if (++journal.steps > MAX_RUN_STEPS || journal.bytes > MAX_JOURNAL_BYTES) this.fail(tooLong());
  }

  #planTurn(): void {
    this.#stall?.cancel();
    this.#stall = undefined;
    if (this.#isTurnDue) return;
    this.#isTurnDue = true;
    this.journal.store.calls.runtime.defer(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    this.#isTurnDue = false;
    this.#wake();
  };

  /** Does what can be done next. While a turn is due, the code may still be busy with its last result. */
  readonly #wake = (): void => {
    if (this.#isOver || (this.#isTurnDue && this.#ending === undefined)) return;
    if (this.#ending !== undefined) {
      this.#windDown(this.#ending);
      return;
    }
    const turn = this.#nextTurn();
    if (turn === undefined) {
      this.#whenBlocked();
      return;
    }
    this.#release();
    this.#lastOrder = turn.order;
    if (turn.step.since === undefined) this.reachedOrder = Math.max(this.reachedOrder, turn.order);
    this.#added.noteResult(turn.step);
    if (hasFailed(turn.record!)) this.#noteFailure(turn);
    this.#planTurn();
    turn.step.handOver(turn.record!);
  };

  #nextTurn(): Turn | undefined {
    const held = this.#added.release();
    if (held !== undefined) for (const { step, record } of held) this.#results.add(step, record!);
    let turn = this.#results.next();
    // A race counts on its branches having got all results up to the one that decides it.
    while (turn !== undefined && turn.step.branch === undefined && this.#added.hold(turn))
      turn = this.#results.next();
    return turn;
  }

  #noteFailure({ order, step: { name } }: Turn): void {
    const names = this.#failedNames;
    this.#failedOrder = order;
    if (names.length < MAX_NAMED_FAILURES && !names.includes(name)) names.push(name);
  }

  #whenBlocked(): void {
    const waits = this.#waits;
    // What ends a wait calls `#wake` again, which must not overtake the rest of the poll.
    this.#isTurnDue = true;
    waits.poll(this.journal.reachedMs);
    this.#isTurnDue = false;
    if (this.#ending !== undefined) {
      this.#windDown(this.#ending);
      return;
    }
    this.#takeOffer();
    const isBusy = this.#requests + this.#running.size > 0;
    if (!isBusy && waits.isEmpty && !this.#isLeaving) {
      this.#stall ??= this.timer(MAX_STALL_MS, () => this.fail(stalled()));
      return;
    }
    const holdMs = isBusy ? Infinity : this.#holdMs();
    if (holdMs === null && waits.unsaved.size <= MAX_PARKED_RECORDS) {
      const runAt = this.#isLeaving ? 0 : waits.dueMs;
      this.end({ kind: 'parked', runAt, unsaved: [...waits.unsaved] });
      return;
    }
    for (const step of waits.unsaved) this.save(step, step.record!);
    waits.unsaved.clear();
    if (holdMs === null) return;
    if (isBusy) this.#release();
    else this.#heldSince ??= this.journal.store.calls.runtime.now();
    if (waits.wantsMessages) this.#inbox.follow(this.#onNews, (error) => this.#break(error));
    this.#setTimer(holdMs, this.#requests + this.#running.size === 0);
  }

  #takeOffer(): void {
    const step = this.#results.first?.step;
    const offer = step && this.#offered.get(step);
    if (offer === undefined) return;
    this.#offered.delete(step!);
    offer.store(offer.turn);
  }

  /** Returns for how long a run that only waits may keep its job; null if it is to be parked. */
  #holdMs(): number | null {
    const { journal } = this;
    if (this.#isLeaving || journal.job.workerStopped!.aborted) return null;
    this.#release();
    const leftMs = Math.min(journal.steps * HOLD_MS_PER_STEP, MAX_HOLD_MS) - this.#heldMs;
    const { dueMs, wantsMessages } = this.#waits;
    return dueMs - journal.nowMs <= leftMs || (wantsMessages && leftMs >= MIN_LINGER_MS) ? leftMs : null;
  }

  #release(): void {
    if (this.#heldSince === undefined) return;
    this.#heldMs += this.journal.store.calls.runtime.now() - this.#heldSince;
    this.#heldSince = undefined;
    if (this.#timer !== undefined) this.#timer.at.isIdle = false;
  }

  #setTimer(holdMs: number, isIdle: boolean): void {
    const { nowMs } = this.journal;
    const isForWait = this.#waits.dueMs <= nowMs + holdMs;
    const dueMs = isForWait ? this.#waits.dueMs : nowMs + holdMs;
    if (this.#timer?.dueMs !== dueMs) {
      this.#timer?.at.cancel();
      this.#timer = undefined;
      if (dueMs === Infinity) return;
      const at = this.timer(dueMs - nowMs, () => {
        this.#timer = undefined;
        if (isForWait) {
          this.#lookAtClock();
          return;
        }
        this.#heldMs = Infinity;
        this.#wake();
      });
      this.#timer = { at, dueMs };
    }
    this.#timer.at.isIdle = isIdle;
  }

  /** Only the cluster's clock ends a wait, and a timeout only if no event has come before it. */
  #lookAtClock(): void {
    const { journal } = this;
    this.#release();
    const reads = async (): Promise<number> => {
      const reachedMs = await journal.askTime();
      if (this.#waits.wantsMessages) await this.#inbox.read();
      return reachedMs;
    };
    this.request(journal.insist(reads), (reachedMs) => {
      journal.reachedMs = Math.max(journal.reachedMs, reachedMs);
      this.#waits.noteNews();
    });
  }

  readonly #onNews = (): void => {
    this.#waits.noteNews();
    this.#wake();
  };

  /** Steps of a cancelled run keep its slot until they have stopped, so that those of one group never overlap. */
  #windDown(ending: Ending): void {
    this.#timer?.at.cancel();
    this.#stall?.cancel();
    this.#inbox.stop();
    if (this.#requests > 0) return;
    if (this.#running.size > 0 && ending.kind === 'broken') return;
    if (this.#running.size > 0 && ending.kind === 'failed' && !this.#isGraceOver) {
      if (this.#cancelGrace !== undefined) return;
      const grace = this.timer(FAILURE_GRACE_MS, () => {
        this.#isGraceOver = true;
        this.#wake();
      });
      this.#cancelGrace = () => grace.cancel();
      return;
    }
    const { signal, workerStopped } = this.journal.job;
    this.#isOver = true;
    this.#cancelGrace?.();
    this.branches.close();
    signal.removeEventListener('abort', this.#onAbort);
    workerStopped!.removeEventListener('abort', this.#wake);
    this.#onEnd(ending.kind === 'continued' ? { ...ending, unread: this.#unread.list() } : ending);
  }
}
