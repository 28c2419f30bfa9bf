import { CordwoodError } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { withFault } from '../../../../client/whose-fault.ts';
import { decodeOrKeep } from '../../../../machine/shared/answer-value.ts';
import { isTracing, Trace } from '../../../../util/open-telemetry.ts';
import { sendChecked } from '../../../../util/standard-schema.ts';
import { isOutage } from '../../../../client/outage.ts';
import {
  hasStoppedWaiting,
  isUnclear,
  isUnrecoverable,
  jobTimeout,
  UnrecoverableError,
} from '../../../../data/queues/client/failure.ts';
import { LAST_RUN_REST_MS } from '../../../../data/queues/client/worker/closed-client-grace.ts';
import { refuseGeneratorFunction } from '../../../../client/generator-functions.ts';
import { afterReturnedWork } from '../../../../client/returned-work.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { DEFAULT_BACKOFF, postponedMs } from '../../../../data/queues/pauses.ts';
import { stepKeys } from '../../client/workflow-in-transaction.ts';
import { failureOf, RetryAfterError } from '../../errors.ts';
import { parsePlace, placeOf, type StepRecord } from '../../layout.ts';
import { checkSize, MAX_VALUE_BYTES } from '../../limits.ts';
import { stepKey } from '../../step-key.ts';
import type { StepContext, StepOptions } from '../../types.ts';
import type { WorkerContext } from '../context.ts';
import type { Execution } from './execution.ts';
import { faultyStep, isBug } from '../replay/hold.ts';
import { indexPostponement } from './postponed-steps.ts';
import { stallOf, StepLimit } from './step-limit.ts';
import { hasLost, type Step, type Turn } from '../steps/step.ts';

const DEFAULTS = { maxTries: 5, ...DEFAULT_BACKOFF };
/**
 * How many lapses do not count as attempts. Without a limit, a step that is too slow for its lock or
 * transaction would be retried forever.
 */
const FREE_LAPSES = 3;
const INTERNAL_SPAN = 0;

/** The error of a result that cannot be stored. Another attempt would only repeat the step's effect. */
class Unfit {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

/** Thrown for a step inside a step. It is not retried, because another attempt would make the same mistake. */
export class NestedStep extends TypeError {}

/** The attempts at one step or transaction. They are counted in its record, and not by the run's job. */
export class Attempts {
  readonly #context: WorkerContext;
  readonly #execution: Execution;
  readonly #step: Step;
  readonly #work: (given: never) => unknown;
  readonly #options: StepOptions;
  readonly #isTransaction: boolean;
  #startedMs = 0;

  constructor(
    execution: Execution,
    step: Step,
    work: (given: never) => unknown,
    options: StepOptions,
    isTransaction: boolean,
  ) {
    this.#context = execution.context;
    this.#execution = execution;
    this.#step = step;
    this.#work = work;
    this.#options = options;
    this.#isTransaction = isTransaction;
  }

  resume(): void {
    if (this.#step.record === undefined) this.#attempt();
    else this.#pause();
  }

  /** Waits for the time of the next attempt, or for a `retry`. */
  #pause(record?: StepRecord): void {
    const execution = this.#execution;
    const step = this.#step;
    const onMessage = ({ key }: { readonly key: string }): void => {
      step.record = { ...step.record!, untilMs: execution.journal.reachedMs };
      execution.save(step, step.record, undefined, key);
      this.#attempt();
    };
    execution.wait(step, { onDue: () => this.#attempt(), onMessage }, record);
  }

  get #key(): string {
    const { id, head, store } = this.#execution.journal;
    const { place, record } = this.#step;
    const formerly = record?.formerly;
    const keyed = formerly === undefined ? place : placeOf(parsePlace(place).round, 'step', 0, formerly);
    return stepKey(store.workflow, id, head!.nonce, keyed);
  }

  /** The number of the attempt that runs. */
  get #tries(): number {
    const { record } = this.#step;
    return record === undefined ? 1 : (record.tries ?? 1) + 1;
  }

  #attempt(): void {
    const execution = this.#execution;
    if (!execution.mayAttempt()) return;
    this.#startedMs = this.#step.record?.startedMs ?? execution.journal.nowMs;
    if (this.#options.maxRuns === undefined) this.#start();
    else if (this.#hasRunsLeft) this.#countAndStart();
    else
      this.#fail(
        new UnrecoverableError(
          `the step has used up its maxRuns of ${this.#options.maxRuns} without a stored result. Its ` +
            'last execution may have taken effect, so check that before you retry the run',
        ),
      );
  }

  /** The starts so far. If `maxRuns` was added to a pending step, its recorded attempts count. */
  get #runs(): number {
    const { record } = this.#step;
    return record?.runs ?? this.#tries - 1 + (record?.postponed ?? 0);
  }

  get #hasRunsLeft(): boolean {
    return this.#runs < (this.#options.maxRuns ?? Infinity);
  }

  /** Commits the start before it happens, because a worker that crashes cannot count it afterwards. */
  #countAndStart(): void {
    const execution = this.#execution;
    const step = this.#step;
    const runs = this.#runs;
    const due = {
      ...step.record,
      ...this.#record('waiting', this.#tries - 1),
      endedMs: undefined,
      untilMs: execution.journal.reachedMs,
    };
    execution.save(step, (step.record = { ...due, runs: runs + 1 }));
    execution.request(step.saving!, () => {
      if (execution.isUndisturbed && !hasLost(step)) this.#start();
      else execution.save(step, (step.record = { ...due, runs }));
    });
  }

  #start(): void {
    const execution = this.#execution;
    const trace = isTracing() ? this.#trace() : undefined;
    const hide = execution.shown.add(this.#step.name, this.#tries);
    if (this.#isTransaction) execution.request(this.#transact(trace), hide);
    else this.#call(trace, hide);
  }

  #call(trace: Trace | undefined, hide: () => void): void {
    const execution = this.#execution;
    const { timeLimitMs } = this.#options;
    const stop = new Stop();
    const untrack = execution.track(this.#step, (reason) => stop.abort(reason));
    let isOver = false;
    const end = (hasFailed: boolean, outcome: unknown): void => {
      if (isOver) return;
      isOver = true;
      hide();
      limit?.cancel();
      trace?.end(hasFailed ? { error: outcome instanceof Unfit ? outcome.error : outcome } : undefined);
      // Ignore the result of a step that saw its signal abort, because it may have returned before its work
      // was done. Ignore an error while the worker stops, because the program may have closed something that
      // the step needs.
      if (!hasFailed) {
        if (execution.takesResults && !stop.wasTold) this.#succeed(outcome);
      } else if (execution.isUndisturbed && !hasLost(this.#step)) {
        const isStopping = execution.journal.job.workerStopped!.aborted && !isUnrecoverable(outcome);
        if (!isStopping || execution.mayAttempt()) this.#fail(outcome);
      }
      untrack();
    };
    const limit =
      timeLimitMs === undefined
        ? undefined
        : new StepLimit(execution, timeLimitMs, () => {
            const error = jobTimeout(`the step took longer than its time limit of ${timeLimitMs} ms`);
            stop.abort(error);
            end(true, error);
          });
    this.#invoke(new Context(this.#key, this.#tries, stop), trace).then(
      (value) => end(false, value),
      async (error: unknown) =>
        end(true, isOver || !hasStoppedWaiting(error) ? error : await this.#blamed(error)),
    );
  }

  /**
   * Turns the error into a timeout of the cluster if the step gave up a call to Cordwood, as with
   * `AbortSignal.timeout`, while the cluster was slow.
   */
  async #blamed(error: unknown): Promise<unknown> {
    if (isOutage(error) || isUnrecoverable(error) || (await stallOf(this.#execution.journal)) === 0)
      return error;
    const message = 'the step has stopped waiting for the cluster, which did not answer';
    return withFault('unclear', new CordwoodError('TIMEOUT', message, { cause: error }));
  }

  /** Calls the step's function, and checks its result. */
  async #invoke(given: unknown, trace: Trace | undefined): Promise<unknown> {
    const execution = this.#execution;
    const work = this.#work as (given: unknown) => unknown;
    refuseGeneratorFunction('the step', work);
    let returned: unknown;
    execution.isInStep = true;
    try {
      returned = trace === undefined ? work(given) : trace.run(() => work(given));
    } finally {
      execution.isInStep = false;
    }
    const value = await afterReturnedWork(returned, (message) => new Unfit(new TypeError(message)));
    const { schema } = this.#options;
    if (schema === undefined) return value;
    const what = `the step ${JSON.stringify(this.#step.name)}`;
    return sendChecked(schema, [value], what, async ([checked]) => checked).catch((error: unknown) => {
      // oxlint-disable-next-line typescript/only-throw-error -- it never leaves this class
      throw new Unfit(error);
    });
  }

  #succeed(value: unknown): void {
    const execution = this.#execution;
    const turn = execution.reserve(this.#step);
    const record = this.#record('done', this.#tries, turn.order, value);
    const bytes = encode(record);
    this.#noteOutcome(record);
    if (bytes instanceof Unfit) {
      execution.settle(turn, null);
      this.#fail(bytes);
    } else execution.save(this.#step, isStoredAsIs(value) ? record : decode(bytes), turn, undefined, bytes);
  }

  /**
   * A commit with an unknown outcome may take effect later. So each further commit, also that of a failure, reads the
   * record first: it either finds the result, or makes that late commit conflict.
   */
  async #transact(trace: Trace | undefined): Promise<void> {
    const execution = this.#execution;
    const { journal } = execution;
    const step = this.#step;
    const key = journal.keys.steps + step.place;
    let turn: Turn | undefined;
    let size = 0;
    let phase = 'before' as 'before' | 'function' | 'after';
    let record: StepRecord;
    // Wait for the step's pending write. A late retry of it would overwrite the result, and the transaction
    // would run again.
    if (step.saving !== undefined) await step.saving;
    try {
      record = await this.#context.transact(async (transaction) => {
        const edit = journal.editIn(transaction.attempt);
        const stored = (await edit.map.get(key)) as StepRecord | undefined;
        if (stored?.state === 'done') return stored;
        stepKeys.set(transaction.attempt, () => this.#key);
        phase = 'function';
        const value = await this.#invoke(transaction, trace);
        phase = 'after';
        transaction.attempt.assertOpen();
        turn ??= execution.reserve(step);
        const bytes = encode(this.#record('done', this.#tries, turn.order, value));
        // oxlint-disable-next-line typescript/only-throw-error -- it never leaves this class
        if (bytes instanceof Unfit) throw bytes;
        edit.putPart(journal.head!, key, bytes);
        size = bytes.length;
        return decode(bytes);
      });
      trace?.end();
    } catch (thrown) {
      const error = thrown instanceof Unfit ? thrown.error : thrown;
      trace?.end({ error });
      // The record could not be read, or the commit was refused. That is not a failure of the step.
      if (hasCode(thrown, 'DATA_LOST') ? phase !== 'function' : phase === 'before' && isUnclear(thrown))
        throw thrown;
      if (this.#holds(thrown)) return;
      const failed = this.#failed(thrown, () => (turn ??= execution.reserve(step)));
      record = await journal.commit(async (edit) => {
        const stored = (await edit.map.get(key)) as StepRecord | undefined;
        if (stored?.state === 'done') return stored;
        edit.putPart(journal.head!, key, failed);
        return failed;
      });
      if (record.state !== 'done' && this.#counts(error)) this.#report(error);
    }
    this.#noteOutcome(record);
    step.record = record;
    if (record.state !== 'waiting') {
      execution.settle(turn ?? execution.reserve(step), record, size);
      return;
    }
    if (turn !== undefined) execution.settle(turn, null);
    this.resume();
  }

  #fail(thrown: unknown): void {
    if (this.#holds(thrown)) return;
    const execution = this.#execution;
    const step = this.#step;
    let turn: Turn | undefined;
    const record = this.#failed(thrown, () => (turn = execution.reserve(step)));
    this.#noteOutcome(record);
    if (turn !== undefined) execution.save(step, record, turn);
    else this.#pause(record);
    const error = thrown instanceof Unfit ? thrown.error : thrown;
    this.#report(error);
  }

  #noteOutcome(record: StepRecord): void {
    indexPostponement(this.#execution.journal, this.#step.place, this.#step.record, record);
  }

  #report(error: unknown): void {
    const { journal } = this.#execution;
    if (this.#counts(error)) this.#context.failures.add();
    this.#context.onError(error, { id: journal.id, step: this.#step.name });
  }

  /** Holds the run instead of storing a failure that a bug has caused, which the code would answer by undoing its work. */
  #holds(thrown: unknown): boolean {
    if (hasLost(this.#step)) return false;
    const { place } = this.#step;
    const hasRunsLeft = this.#hasRunsLeft;
    const isLast =
      !hasRunsLeft ||
      thrown instanceof NestedStep ||
      this.#tries >= (this.#options.maxTries ?? DEFAULTS.maxTries);
    // An effect that has happened, or must not happen twice, is repeated only if an operator decides so. A
    // failed transaction has had no effect.
    const isRepeatable = this.#isTransaction || (!(thrown instanceof Unfit) && this.#options.maxTries !== 1);
    const awaits = isRepeatable && hasRunsLeft ? 'a new worker' : 'a higher version';
    if (thrown instanceof Unfit)
      this.#execution.holdAt(
        faultyStep(place, 'has run, but its result cannot be stored', thrown.error, awaits, hasRunsLeft),
      );
    else if (isLast && isBug(thrown))
      this.#execution.holdAt(faultyStep(place, 'has a bug', thrown, awaits, hasRunsLeft));
    else return false;
    this.#context.failures.add();
    return true;
  }

  get #lapses(): number {
    return this.#step.record?.lapses ?? 0;
  }

  /** Whether the attempt that has thrown this counts. */
  #counts(thrown: unknown): boolean {
    if (!isOutage(thrown, this.#execution.journal.job.workerStopped!.aborted))
      return !this.#hasGrace(thrown) || this.#isLastEffect;
    return isUnclear(thrown) && this.#lapses >= FREE_LAPSES;
  }

  /** Whether a postponement would repeat an effect beyond `maxTries`. A transaction that has failed has had no effect. */
  get #isLastEffect(): boolean {
    const tries = this.#tries - (this.#step.record?.bugs ?? 0);
    return !this.#isTransaction && tries >= (this.#options.maxTries ?? DEFAULTS.maxTries);
  }

  #hasGrace(thrown: unknown): boolean {
    return this.#context.closedClients.excuses(this.#execution.journal.keys.steps + this.#step.place, thrown);
  }

  /** Returns the record after a failed attempt. */
  #failed(thrown: unknown, reserve: () => Turn): StepRecord {
    const { maxTries = DEFAULTS.maxTries, backoffMs = DEFAULTS.backoffMs } = this.#options;
    const { maxBackoffMs = Math.max(DEFAULTS.maxBackoffMs, backoffMs) } = this.#options;
    const error = failureOf(thrown instanceof Unfit ? thrown.error : thrown);
    const counts = this.#counts(thrown);
    if ((counts || !this.#hasRunsLeft) && this.#hasGrace(thrown))
      this.#execution.journal.restMs = LAST_RUN_REST_MS;
    const tries = this.#tries - Number(!counts);
    // A loser of a race is never held, so its bugs count.
    const isExcused = counts && isBug(thrown) && !hasLost(this.#step);
    const bugs = (this.#step.record?.bugs ?? 0) + Number(isExcused);
    if (
      !this.#hasRunsLeft ||
      (counts &&
        (tries - bugs >= maxTries ||
          thrown instanceof Unfit ||
          thrown instanceof NestedStep ||
          isUnrecoverable(thrown)))
    )
      return { ...this.#record('failed', tries, reserve().order), error, isBug: isBug(thrown) || undefined };
    const postponed = (this.#step.record?.postponed ?? 0) + Number(!counts);
    // A transaction that was not committed has had no effect, so it need not wait for a long backoff.
    const backoff = this.#isTransaction ? DEFAULTS : { backoffMs, maxBackoffMs };
    const pauseMs = counts
      ? Math.min(backoffMs * 2 ** Math.min((isExcused ? tries : tries - bugs) - 1, 40), maxBackoffMs)
      : postponedMs({ ...backoff, jitterPercent: 0 }, 0, postponed);
    const untilMs = Math.ceil(
      this.#execution.journal.nowMs +
        ((thrown instanceof RetryAfterError ? thrown.retryAfterMs : undefined) ?? pauseMs),
    );
    const lapses = this.#lapses + Number(isUnclear(thrown)) || undefined;
    return {
      ...this.#record('waiting', tries),
      endedMs: undefined,
      untilMs,
      error,
      lapses,
      runs: this.#step.record?.runs,
      bugs: bugs || undefined,
      postponed: postponed || undefined,
    };
  }

  #record(state: StepRecord['state'], tries: number, order?: number, value?: unknown): StepRecord {
    return {
      state,
      order,
      after: this.#step.after,
      since: this.#step.since,
      renamed: this.#step.renamed,
      formerly: this.#step.record?.formerly,
      startedMs: this.#startedMs,
      endedMs: this.#execution.journal.nowMs,
      tries: tries === 1 ? undefined : tries,
      error: this.#step.record?.error,
      isTransaction: this.#isTransaction || undefined,
      value,
    };
  }

  #trace(): Trace {
    const { name } = this.#step;
    const attributes = {
      'cordwood.workflow.name': this.#context.definition.name,
      'cordwood.workflow.run.id': this.#execution.journal.id,
      'cordwood.workflow.step.attempt': this.#tries,
    };
    return new Trace(`step ${name}`, { kind: INTERNAL_SPAN, attributes }, []);
  }
}

function encode(record: StepRecord): Uint8Array | Unfit {
  try {
    const bytes = encodeValue(record);
    if (bytes.length > MAX_VALUE_BYTES)
      checkSize('the result of a step', encodeValue(record.value), MAX_VALUE_BYTES);
    return bytes;
  } catch (error) {
    return new Unfit(error);
  }
}

/**
 * Whether a value is unchanged by storing it. Many steps return nothing or an id, and decoding their record
 * would add a tenth to their cost.
 */
function isStoredAsIs(value: unknown): boolean {
  if (typeof value === 'number') return Number.isSafeInteger(value) && !Object.is(value, -0);
  return value === undefined || value === null || typeof value === 'boolean' || typeof value === 'string';
}

/** The code gets the stored form the first time too, or a `URL` would turn into a string only in a replay. */
function decode(bytes: Uint8Array): StepRecord {
  return decodeOrKeep(bytes, 0, bytes.length) as StepRecord;
}

class Context implements StepContext {
  readonly key: string;
  readonly tries: number;
  readonly #stop: Stop;

  constructor(key: string, tries: number, stop: Stop) {
    this.key = key;
    this.tries = tries;
    this.#stop = stop;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }
}

/** Makes the signal of an attempt only if its function reads it. */
class Stop {
  #controller: AbortController | undefined;
  #stop: { readonly reason: unknown } | undefined;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#stop !== undefined) this.#controller.abort(this.#stop.reason);
    return this.#controller.signal;
  }

  get wasTold(): boolean {
    return this.#controller?.signal.aborted === true;
  }

  abort(reason: unknown): void {
    this.#stop ??= { reason };
    this.#controller?.abort(reason);
  }
}
