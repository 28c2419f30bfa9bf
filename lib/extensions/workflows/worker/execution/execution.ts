import { CordwoodError } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { MovableTimer } from '../../../../util/movable-timer.ts';
import { MAX_LEASE_MS } from '../../../../data/queues/limits.ts';
import type { Entry } from '../../client/run-store.ts';
import { CANCEL_PLACE, type Message, type StepRecord } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { type Ending, MAX_STALL_MS, stalled } from '../replay/ending.ts';
import { Inbox } from './inbox.ts';
import { type Journal, RunLost } from './journal.ts';
import { Lingering } from './lingering.ts';
import { type HoldCause, undeclaredAdditions } from '../replay/hold.ts';
import { parallelAdditions } from '../replay/parallel-additions.ts';
import { type Deferred, Replay } from '../replay/replay.ts';
import { RunningSteps } from './running-steps.ts';
import type { Branch } from '../steps/branch.ts';
import { hasLost, type Step, type Turn } from '../steps/step.ts';
import { type Waiter, Waits } from './waits.ts';

/** How long the other steps of a failed run may take to finish, so that a retry need not repeat them. */
const FAILURE_GRACE_MS = 5000;
const MAX_PARKED_RECORDS = 100;
/** How long the code may await something other than a step before this is reported to `onError`. */
const STALL_REPORT_MS = 250;

/** Resolves to the places at which the code may continue although it has not reached all stored steps yet. */
export type FindAdded = () => Promise<ReadonlySet<string>>;

/**
 * The replay that executes the remaining steps of a run, from when a worker takes its job until the run ends
 * or only waits.
 */
export class Execution extends Replay<Journal> {
  readonly context: WorkerContext;
  readonly shown: RunningSteps;
  readonly #inbox: Inbox;
  readonly #waits: Waits;
  readonly #lingering: Lingering;
  readonly #findAdded: FindAdded;
  /**
   * The steps that wait until the code has proved to fit the journal. Undefined once it has, or if the
   * journal is empty.
   */
  #deferred: Deferred[] | undefined;
  #addedPlaces: ReadonlySet<string> | undefined;
  #isLookingAhead = false;
  /** For each attempt that is running, what aborts its signal. */
  readonly #running = new Map<(reason: unknown) => void, Step>();
  /** The waits in races that have found an event, and have not taken it yet. */
  readonly #offered = new Map<Step, { turn: Turn; event: Entry<Message>; store: (turn: Turn) => void }>();
  /** Requests that are under way. */
  #requests = 0;
  /** Whether a step has been left for the next job. */
  #isLeaving = false;
  #hasProgressed = false;
  /** A timer that runs while the code awaits something other than a step. */
  #stall: MovableTimer | undefined;
  #cancelGrace: (() => void) | undefined;
  #isGraceOver = false;
  readonly #leaseMs: number;

  constructor(context: WorkerContext, journal: Journal, findAdded: FindAdded) {
    super(context.definition, journal);
    this.context = context;
    this.shown = new RunningSteps(journal);
    this.#inbox = new Inbox(journal);
    this.#waits = new Waits(this.#inbox);
    this.#lingering = new Lingering(journal, this.#waits, {
      timer: (ms, callback) => this.timer(ms, callback),
      onDue: () => this.#lookAtClock(),
      onOver: this.wake,
    });
    this.#findAdded = findAdded;
    if (journal.steps > 0) this.#deferred = [];
    this.#leaseMs = journal.job.leaseMs;
  }

  /** Whether the code is reacting to its start or to a result. At other times, it must have awaited something else. */
  get isInTurn(): boolean {
    return this.isTurnDue && !this.isParked;
  }

  get isParked(): boolean {
    return this.ending?.kind === 'parked';
  }

  /** Whether a step that succeeds now is still worth storing. */
  get takesResults(): boolean {
    return (
      !this.isOver && (this.ending === undefined || ['failed', 'broken', 'held'].includes(this.ending.kind))
    );
  }

  override run(code: () => unknown): void {
    const { job, head } = this.journal;
    if (job.signal.aborted) {
      this.#onAbort();
      return;
    }
    job.signal.addEventListener('abort', this.#onAbort);
    job.workerStopped!.addEventListener('abort', this.wake);
    if (head!.canUndo === true) this.#inbox.follow(this.#onNews, (error) => this.#break(error));
    super.run(code);
  }

  admit(step: Step, call: Deferred['call']): void {
    // A race must be decided before its losers get further results.
    const isFree = this.#deferred === undefined || (call.kind === 'race' && this.course.isComplete);
    if (isFree || this.#addedPlaces?.has(step.place) === true) call.resume(step);
    else this.#deferred!.push({ step, call });
  }

  /**
   * Releases the deferred steps if the code has reached all stored steps, or will after these. Otherwise
   * holds the run.
   */
  #decide(deferred: Deferred[]): void {
    const release = (released: readonly Deferred[]): void => {
      this.planTurn();
      // A waiting step that has lost its race is resumed too, so that it is stored as abandoned.
      for (const { step, call } of released)
        if (this.isUndisturbed && (!hasLost(step) || step.record?.state === 'waiting')) call.resume(step);
    };
    if (this.course.isComplete) {
      this.#deferred = undefined;
      const { journal } = this;
      const additions = journal.isResumed ? [] : parallelAdditions(deferred, journal.frontier);
      if (additions.length === 0) release(deferred);
      else this.end(undeclaredAdditions(additions));
    } else if (this.isRollback) this.end(this.divergenceAt(deferred));
    else {
      const asked = deferred.splice(0);
      const hold = this.divergenceAt(asked);
      this.#lookAhead(this.#findAdded(), (places) => {
        this.#addedPlaces = places;
        if (this.course.isComplete || asked.every(({ step }) => places.has(step.place) || hasLost(step)))
          release(asked);
        else this.end(hold);
      });
    }
  }

  #lookAhead<Answer>(answer: Promise<Answer>, then: (answer: Answer) => void): void {
    this.#isLookingAhead = true;
    this.request(answer, (found) => {
      this.#isLookingAhead = false;
      then(found);
    });
  }

  protected abandonChild(place: string, record: StepRecord): void {
    this.request(this.journal.abandon(place, record), () => undefined);
  }

  override stopBranch(branch: Branch, winnerStored: Promise<unknown>): void {
    super.stopBranch(branch, winnerStored);
    for (const step of branch.steps) {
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

  /** Makes a step wait. `record` replaces its current record. */
  wait(step: Step, waiter: Waiter, record?: StepRecord): void {
    if (hasLost(step)) {
      this.#abandon(step);
      return;
    }
    if (record !== undefined || step.record!.state !== 'waiting') {
      const { after, since, renamed } = step;
      step.record = { ...(record ?? step.record!), state: 'waiting', after, since, renamed };
      this.#waits.unsaved.add(step);
    }
    this.#waits.add(step, waiter);
    this.wake();
  }

  /** Fills a reserved turn with its record, or with null if the step has not ended after all. */
  settle(turn: Turn, record: StepRecord | null, bytes = 0): void {
    turn.record = record;
    if (record !== null) turn.step.record = record;
    this.journal.bytes += bytes;
    this.#hasProgressed ||= record !== null;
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
      this.wake();
    };
    answer.then(then).then(done, (error: unknown) => {
      this.#break(error);
      done();
    });
  }

  /**
   * Whether an attempt may begin. A worker that stops hands the run over between steps. So does one whose job
   * has lost attempts, once the run has progressed. Otherwise a long run would fail because five workers have
   * died at five different steps.
   */
  mayAttempt(): boolean {
    const { job } = this.journal;
    this.#isLeaving ||=
      job.workerStopped!.aborted ||
      ((job.tries > 1 || this.context.replayCheck() !== undefined) &&
        this.#hasProgressed &&
        this.#running.size === 0);
    return !this.#isLeaving && this.ending === undefined;
  }

  /** Notes an attempt that is running, until the returned function is called. */
  track(step: Step, abort: (reason: unknown) => void): () => void {
    this.#running.set(abort, step);
    return () => {
      this.#running.delete(abort);
      this.wake();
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

  /** The running steps of a held run are not aborted, or they would have to run again. */
  override end(ending: Ending): void {
    if (this.ending !== undefined) return;
    this.ending = ending;
    if (ending.kind !== 'held') this.#abortSteps();
    this.wake();
  }

  /**
   * Holds the run for the fault of one step. A replay would not find that fault again, so it replaces any
   * other reason.
   */
  holdAt(hold: HoldCause): void {
    if (this.ending?.kind !== 'held') this.end(hold);
    else if (this.ending.awaits !== 'a higher version') this.ending = hold;
  }

  #abortSteps(): void {
    if (this.#running.size === 0) return;
    const reason =
      this.journal.job.stopReason ?? new CordwoodError('ABORTED', 'the run no longer needs this step');
    for (const abort of this.#running.keys()) abort(reason);
  }

  readonly #onAbort = (): void => {
    this.end({ kind: 'broken', error: new RunLost(this.journal.job.stopReason) });
    this.#abortSteps();
  };

  /**
   * Ends the execution as broken, replacing any other ending, so that a run does not end after a result that
   * could not be stored.
   */
  #break(error: unknown): void {
    if (this.ending === undefined) this.end({ kind: 'broken', error });
    else this.ending = { kind: 'broken', error };
  }

  protected noteActivity(ended?: Step): void {
    this.#stall?.cancel();
    this.#stall = undefined;
    if (ended === undefined) return;
    this.#lingering.pause();
    this.#waits.noteResult(ended);
  }

  protected whenBlocked(): void {
    if (this.#isLookingAhead) return;
    if (this.#deferred !== undefined && this.#deferred.length > 0) {
      this.#decide(this.#deferred);
      return;
    }
    const waits = this.#waits;
    // Set `isTurnDue` during the poll: ending a wait calls `wake` again, which must not overtake the rest of
    // the poll.
    this.isTurnDue = true;
    waits.poll(this.journal.reachedMs);
    this.isTurnDue = false;
    if (this.ending !== undefined) {
      this.windDown(this.ending);
      return;
    }
    this.#takeOffer();
    const isBusy = this.#requests + this.#running.size > 0;
    if (!isBusy && waits.isEmpty && !this.#isLeaving) {
      this.#stall ??= this.timer(STALL_REPORT_MS, () => {
        this.context.onStall(stalled(STALL_REPORT_MS), this.journal.id);
        this.#stall = this.timer(MAX_STALL_MS - STALL_REPORT_MS, () => this.fail(stalled()));
      });
      return;
    }
    if (waits.unsaved.size > 0 && this.openPlace === undefined)
      for (const step of waits.unsaved) step.record = { ...step.record!, isAlone: true };
    const stayMs = isBusy ? Infinity : this.#isLeaving ? null : this.#lingering.leftMs();
    if (stayMs === null && waits.unsaved.size <= MAX_PARKED_RECORDS) {
      const runAt = this.#isLeaving ? 0 : waits.dueMs;
      const isAllRecorded = !this.#isLeaving && this.#deferred === undefined;
      const frontier = isAllRecorded ? this.highestReceived : undefined;
      this.end({ kind: 'parked', runAt, unsaved: [...waits.unsaved], frontier });
      return;
    }
    for (const step of waits.unsaved) this.save(step, step.record!);
    waits.unsaved.clear();
    if (stayMs === null) return;
    if (waits.wantsMessages) this.#inbox.follow(this.#onNews, (error) => this.#break(error));
    this.#lingering.stay(stayMs, this.#requests + this.#running.size === 0);
  }

  #takeOffer(): void {
    const step = this.results.first?.step;
    const offer = step && this.#offered.get(step);
    if (offer === undefined) return;
    this.#offered.delete(step!);
    offer.store(offer.turn);
  }

  /**
   * Reads the cluster's clock, and then the inbox. Only that clock ends a wait, and a wait times out only if
   * no event came first.
   */
  #lookAtClock(): void {
    const { journal } = this;
    this.#lingering.pause();
    const reads = async (): Promise<number> => {
      const reachedMs = await journal.askTime();
      if (this.#waits.wantsMessages) await this.#inbox.read();
      return reachedMs;
    };
    this.request(journal.retryCall(reads), (reachedMs) => {
      journal.reachedMs = Math.max(journal.reachedMs, reachedMs);
      this.#waits.noteNews();
    });
  }

  readonly #onNews = (): void => {
    this.#isLeaving ||= this.#inbox.takeFor(CANCEL_PLACE) !== undefined;
    this.#waits.noteNews();
    this.wake();
  };

  /** Steps of a cancelled run keep its slot until they have stopped, so that those of one group never overlap. */
  protected windDown(ending: Ending): void {
    this.#lingering.stop();
    this.#stall?.cancel();
    this.#inbox.stop();
    if (this.#requests > 0) return;
    if (this.#running.size > 0 && (ending.kind === 'broken' || ending.kind === 'held')) return;
    if (this.#running.size > 0 && ending.kind === 'failed' && !this.#isGraceOver) {
      if (this.#cancelGrace !== undefined) return;
      const grace = this.timer(FAILURE_GRACE_MS, () => {
        this.#isGraceOver = true;
        this.wake();
      });
      this.#cancelGrace = () => grace.cancel();
      return;
    }
    const { signal, workerStopped } = this.journal.job;
    this.#cancelGrace?.();
    this.shown.stop();
    signal.removeEventListener('abort', this.#onAbort);
    workerStopped!.removeEventListener('abort', this.wake);
    this.close(ending);
  }
}
