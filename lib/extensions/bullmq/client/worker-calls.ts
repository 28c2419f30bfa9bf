import type {
  JobProgress,
  JobsOptions,
  KeepJobs,
  MoveToDelayedOpts,
  MoveToWaitingChildrenOpts,
  RetryJobOpts,
  WorkerOptions,
} from 'bullmq';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isRetryable } from '../../../client/retry.ts';
import { pause, systemRuntime } from '../../../util/runtime.ts';
import type { Commands } from '../state/bull-part.ts';
import { ActiveJobs } from './active-jobs.ts';
import { type JobConsumer, List, type NoJob, type StoredJob } from '../state/calls.ts';
import { AWAITED_MS } from '../../../client/shutdown.ts';
import { atExit } from '../../../util/at-exit.ts';
import { warnOnce } from '../../../util/warn-once.ts';
import { TAKES_NEXT } from './batcher.ts';
import { type BullConnection, connectionClosed, type InputsOf, isClosed } from './bull-connection.ts';
import { FreeSlots, isLoopToken } from './free-slots.ts';
import { HeldBackLocks } from './held-back-locks.ts';
import type { Role } from './queue-link.ts';
import { QueueReads } from './queue-reads.ts';
import {
  type Accepted,
  accepted,
  isTooLarge,
  named,
  toAnyNumber,
  toBoolean,
  toFailure,
  toIteration,
  toNext,
  toNumber,
  toRetention,
  toShortText,
  toText,
} from './translate.ts';

/** What the backend reads of the options of a queue, a worker, a reader of events or a producer of flows. */
export type BackendOptions = { readonly connection?: unknown } & Pick<
  WorkerOptions,
  | 'prefix'
  | 'name'
  | 'concurrency'
  | 'lockDuration'
  | 'limiter'
  | 'metrics'
  | 'removeOnComplete'
  | 'removeOnFail'
  | 'maxStalledCount'
  | 'stalledInterval'
>;

export interface GivenJob {
  readonly id?: string | undefined;
  readonly opts: JobsOptions;
}
type Keep = boolean | number | KeepJobs | undefined;
interface Finished {
  result: unknown[];
  finishedOn: number;
}

/** BullMQ's defaults for workers. A queue can end and take jobs too, and has no such options. */
const DEFAULT_MS = 30_000;
/** The pause before a call is repeated that a full cluster has refused. */
const FULL_PAUSE_MS = 250;
/** After so many refusals a worker gives up most of the text of an error, and reports that it is stuck. */
const REFUSALS = { cutsErrors: 8, reports: 40 };
/** A failure with texts of this size passes a full memory, see `Reserve`. */
const TIGHT_ERROR_BYTES = 100;

const NO_JOB: NoJob = [0, 0];

/** The commands that end an attempt. Their first inputs are the job's id and the token of its lock. */
const ENDS_ATTEMPT: ReadonlySet<keyof Commands> = new Set(['complete', 'fail', 'postpone', 'retry'] as const);
/** These also give up the lock, and begin with the same inputs. */
const UNLOCKS: ReadonlySet<keyof Commands> = new Set([...ENDS_ATTEMPT, 'awaitChildren', 'giveBack'] as const);

/** The inputs of a command. `errorBytes` limits the texts of an error among them. */
type Inputs<Name extends keyof Commands> = (errorBytes?: number) => InputsOf<Commands[Name]>;

/** The third layer of the backend: what workers and their handlers call. */
export class WorkerCalls extends QueueReads {
  protected readonly options: BackendOptions;
  readonly #slots: FreeSlots;
  readonly #heldBack = new HeldBackLocks({
    isHeldBack: () => this.connection.isHeldBack,
    lockMs: () => this.#lockMs,
    extend: async (ids, tokens) => this.send('extendLocks', ids, tokens, this.#lockMs),
  });
  readonly #active: ActiveJobs | undefined;
  /** The jobs that have succeeded, and whose reports were given up. */
  readonly #unrecorded = new Set<string>();
  /** Whether the last wait for a job timed out, and when the last take said that the next delayed job is due. */
  #hasWaitedInVain = false;
  #dueMs = 0;
  #hasCheckedStalled = false;
  readonly #forgetExit: (() => void) | undefined;
  #dropping: Promise<unknown> | null = null;

  constructor(connection: BullConnection, name: string, options: BackendOptions, role: Role) {
    super(connection, options.prefix ?? 'bull', name, role);
    this.options = options;
    this.#slots = new FreeSlots(Number(options.concurrency) || 1, ([[id], token]) => {
      // If this fails, the job stalls and is taken again.
      this.send('giveBack', id, token, true).catch((error: unknown) => this.report(error));
    });
    this.#forgetExit = role === 'worker' ? atExit(() => connection.sendAtExit()) : undefined;
    const calls = role === 'worker' ? (connection.givenCalls ?? {}) : undefined;
    this.#active =
      calls &&
      new ActiveJobs(calls, (id, token, isUnseen) =>
        this.send('giveBack', id, token, ...(isUnseen ? ([true] as const) : ([] as const))).catch(
          () => undefined,
        ),
      );
  }

  override close(force?: boolean): Promise<void> {
    this.#slots.release();
    this.#heldBack.clear();
    return super.close(force).finally(() => {
      this.#forgetExit?.();
      this.#active?.leave();
    });
  }

  override disconnectBlocking(): Promise<void> {
    this.#active?.noteStopping();
    return super.disconnectBlocking();
  }

  override reconnectBlocking(): Promise<void> {
    this.#active?.noteRunning();
    return super.reconnectBlocking();
  }

  /**
   * A stopped worker eventually gives up waiting for a quorum, because the other replicas may have stopped
   * and restart only after this one. It still outlasts an ordinary outage, or a finished job would run again.
   */
  override onOutage(error: CordwoodError): void {
    super.onOutage(error);
    const { isLocal, outageMs } = this.connection;
    if (this.#active?.isLeftBehind !== true || !isLocal || outageMs < AWAITED_MS) return;
    if (!this.#active.isIdle())
      warnOnce(
        'CORDWOOD_CALLS_DROPPED',
        `a stopped worker of ${this.qualifiedName} has given up waiting for a leader, so its last jobs may run again`,
      );
    this.abortCalls();
  }

  override async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    const call = this.#slots.hasJob ? { member: '0', score: 0 } : await super.waitForJob(seconds);
    this.#hasWaitedInVain = call === null;
    return call;
  }

  async moveToActive(token: string, name?: string): Promise<unknown[]> {
    // As with Redis, a worker starts after a round trip. Programs add a job, and only then listen to their new worker.
    const { signal } = this.searches.options;
    await this.listed;
    if (signal!.aborted || this.#active?.isClosing === true) throw connectionClosed();
    const next = this.#slots.jobFor(token) ?? (await this.#take(token, name));
    this.#slots.took(token, next.length > 2);
    return toNext(this.#handOut(next, token) ? next : NO_JOB);
  }

  /** Returns whether BullMQ may have a job that has come. Under a rate, keeps its lock if BullMQ is going to. */
  #handOut(next: readonly unknown[], token: string): boolean {
    if (next.length <= 2 || this.closing !== undefined || !isLoopToken(token)) return true;
    const id = (next as StoredJob)[0];
    if (this.#active?.add(id, token) === false) return false;
    if (this.connection.hasRate && (this.options as WorkerOptions).skipLockRenewal !== true)
      this.#heldBack.add(id, token);
    return true;
  }

  async #take(token: string, name: string | undefined): Promise<StoredJob | NoJob> {
    const none = this.#hasWaitedInVain ? await this.#lookBeforeTaking() : null;
    if (none !== null) return none;
    const tokens = this.#slots.tokensAfter(token);
    const further = tokens.length > 0 ? ([tokens] as const) : ([] as const);
    const taken = await this.#work('take', () => [Date.now(), this.#consumer(token, name), ...further]);
    this.#dueMs = !('jobs' in taken) && taken.length === 2 ? taken[1] : 0;
    if (!('jobs' in taken)) return taken;
    this.#slots.keep(taken.jobs.slice(1).map((job, at) => [job, tokens[at]!]));
    return taken.jobs[0]!;
  }

  /** BullMQ takes after each wait, and a take is a write. Resolves to its answer if a read shows that it would find nothing. */
  async #lookBeforeTaking(): Promise<NoJob | null> {
    this.#hasWaitedInVain = false;
    const isDue = (atMs: number): boolean => atMs !== 0 && atMs <= Date.now();
    if (isDue(this.#dueMs)) return null;
    const outlook = await this.ask('outlook', [-1, false, 0], 0).catch(unlessClosed);
    if (outlook === null || outlook[1] || isDue(outlook[2])) return null;
    return [0, (this.#dueMs = outlook[2])];
  }

  /** Returns the result of a command with which a job leaves its slot, or throws BullMQ's error. */
  #ended<T>(result: T, command: string, jobId: string | undefined, token: string): Accepted<T> {
    if (!Array.isArray(result) || result.length === 2) this.#slots.free(token);
    else if (!this.#handOut(result, token)) return NO_JOB as Accepted<T>;
    return accepted(result, command, { jobId, state: 'active' });
  }

  async moveToCompleted(
    job: GivenJob,
    value: unknown,
    keep: Keep,
    token: string,
    fetchNext: boolean,
  ): Promise<Finished> {
    const finishedOn = Date.now();
    const result = (JSON.stringify(value) as string | undefined) ?? 'null';
    const retention = toRetention(keep ?? this.options.removeOnComplete);
    const complete = (json: string): Promise<ReturnType<Commands['complete']>> =>
      this.#work('complete', () => [
        toText(job.id),
        toText(token),
        finishedOn,
        json,
        retention,
        this.#metricPoints,
        this.#nextConsumer(token, fetchNext),
      ]);
    let next;
    try {
      next = await complete(result);
    } catch (error) {
      if (!isOfJob(error)) throw error;
      // BullMQ fails the job with this error. By this name it knows that the handler, which has succeeded, must not run again.
      if (!isTooLarge(error)) throw Object.assign(error, { name: 'UnrecoverableError' });
      // The work is done, so the job completes, with the reason in place of its value.
      this.report(named(error, `the return value of job ${job.id}`));
      next = await complete(JSON.stringify(`not stored: ${error.message}`));
    }
    return { result: toNext(this.#ended(next, 'moveToFinished', job.id, token)), finishedOn };
  }

  async moveToFailed(
    job: GivenJob,
    reason: string | undefined,
    keep: Keep,
    token: string,
    fetchNext: boolean,
    fields?: Record<string, unknown>,
  ): Promise<Finished> {
    const finishedOn = Date.now();
    const next = await this.#work('fail', (errorBytes) => [
      toText(job.id),
      toText(token),
      finishedOn,
      toFailure({ ...fields, failedReason: reason ?? 'null' }, errorBytes),
      toAnyNumber(job.opts.attempts ?? 0),
      toRetention(keep ?? this.options.removeOnFail),
      this.#metricPoints,
      this.#nextConsumer(token, fetchNext),
    ]);
    return { result: toNext(this.#ended(next, 'moveToFinished', job.id, token)), finishedOn };
  }

  async moveToDelayed(
    jobId: string,
    timestamp: number,
    delay: number,
    token = '0',
    { skipAttempt, fieldsToUpdate, fetchNext = false }: MoveToDelayedOpts = {},
  ): Promise<unknown[]> {
    const next = await this.#work('postpone', (errorBytes) => [
      toText(jobId),
      toText(token),
      toNumber(timestamp, 'timestamp'),
      toNumber(delay, 'delay'),
      skipAttempt ? null : toFailure(fieldsToUpdate, errorBytes),
      this.#nextConsumer(token, fetchNext),
    ]);
    return toNext(this.#ended(next, 'moveToDelayed', jobId, token));
  }

  async retryJob(
    jobId: string,
    lifo: boolean,
    token = '0',
    { fieldsToUpdate }: RetryJobOpts = {},
  ): Promise<void> {
    const code = await this.#work('retry', (errorBytes) => [
      toText(jobId),
      toText(token),
      Date.now(),
      toBoolean(lifo),
      toFailure(fieldsToUpdate, errorBytes),
    ]);
    this.#ended(code, 'retryJob', jobId, token);
  }

  async moveToWaitingChildren(
    jobId: string,
    token: string,
    { child }: MoveToWaitingChildrenOpts = {},
  ): Promise<boolean> {
    const childKey = child ? toText(`${child.queue}:${child.id}`) : null;
    const code = await this.#work('awaitChildren', () => [
      toText(jobId),
      toText(token),
      Date.now(),
      childKey,
    ]);
    // The handler continues.
    if (code === 0) {
      if (isLoopToken(token)) this.#active?.keep(toText(jobId), token);
      return false;
    }
    this.#ended(code, 'moveToWaitingChildren', jobId, token);
    return true;
  }

  async moveJobFromActiveToWait(jobId: string, token = '0'): Promise<number> {
    const code = await this.#work('giveBack', () => [toText(jobId), toText(token)]);
    return this.#ended(code, 'moveJobFromActiveToWait', jobId, token);
  }

  async extendLock(jobId: string, token: string, duration: number): Promise<number> {
    return 1 - (await this.extendLocks([jobId], [token], duration)).length;
  }

  extendLocks(jobIds: string[], tokens: string[], duration: number): Promise<string[]> {
    return this.#work('extendLocks', () => [
      jobIds.map(toText),
      tokens.map(toText),
      toNumber(duration, 'lockDuration'),
    ]).catch(async (error: unknown) => {
      if (!isLost(error)) throw error;
      // One lost job must not cost the others their locks.
      if (jobIds.length > 1)
        return (
          await Promise.all(jobIds.map((id, at) => this.extendLocks([id], [tokens[at]!], duration)))
        ).flat();
      this.report(error);
      return jobIds;
    });
  }

  async moveStalledJobsToWait(): Promise<string[]> {
    const { stalledInterval = DEFAULT_MS, maxStalledCount = 1 } = this.options;
    // The check is a write, and only an active job can stall. The first check keeps its place before the first take.
    if (this.#hasCheckedStalled && (await this.ask('counts', null).catch(unlessClosed))?.[List.active] === 0)
      return [];
    this.#hasCheckedStalled = true;
    const pages: string[][] = [];
    for (let after: string | null = null; ;) {
      const page: ReturnType<Commands['rescueStalled']> = await this.#work('rescueStalled', () => [
        stalledInterval,
        maxStalledCount,
        after,
      ]);
      if (Array.isArray(page)) return [...pages, page].flat();
      pages.push(page.result);
      after = page.after;
    }
  }

  /** If this fails, the scheduler has no next job. So it counts as a part of the worker's loop. */
  updateJobSchedulerNextMillis(
    id: string,
    nextMillis: number | undefined,
    _data: string,
    next: JobsOptions,
    producerId?: string,
  ): Promise<string | null> {
    return this.#work('advanceScheduler', () => [
      toText(id),
      Date.now(),
      producerId ?? null,
      toIteration(nextMillis, next),
    ]);
  }

  async updateData(job: GivenJob, data: unknown): Promise<void> {
    const json = (JSON.stringify(data) as string | undefined) ?? '{}';
    const code = await this.#retry('setData', () => [toText(job.id), json]).catch(
      naming('the data of the job'),
    );
    accepted(code, 'updateData', { jobId: job.id });
  }

  async updateProgress(jobId: string, progress: JobProgress): Promise<void> {
    const json = (JSON.stringify(progress) as string | undefined) ?? '0';
    const code = await this.#note('setProgress', () => [toText(jobId), json]).catch(
      naming('the progress of the job'),
    );
    accepted(code, 'updateProgress', { jobId });
  }

  async addLog(jobId: string, row: string, keepLogs?: number): Promise<number> {
    const keep = toNumber(keepLogs || 0, 'keepLogs');
    return accepted(await this.#note('log', () => [toText(jobId), toShortText(row), keep]), 'addLog', {
      jobId,
    });
  }

  get #metricPoints(): number {
    return toAnyNumber(this.options.metrics?.maxDataPoints ?? 0);
  }

  get #lockMs(): number {
    return toNumber(this.options.lockDuration ?? DEFAULT_MS, 'lockDuration');
  }

  #consumer(token: string, name: string | undefined): JobConsumer {
    const { max = null, duration = null } = this.options.limiter ?? {};
    return [
      toText(token),
      this.#lockMs,
      name ? toText(name) : null,
      max === null ? null : toNumber(max, 'limiter.max'),
      duration === null ? null : toNumber(duration, 'limiter.duration'),
    ];
  }

  #nextConsumer(token: string, fetchNext: boolean): JobConsumer | null {
    return fetchNext && this.closing === undefined && this.#active?.isClosing !== true
      ? this.#consumer(token, this.options.name)
      : null;
  }

  /**
   * Sends a command of a worker's loop. If the cluster cannot serve it, the worker gets the one error after which it waits
   * and repeats the call. After any other, it would fail a job that has succeeded, or ask for jobs without a pause.
   */
  async #work<Name extends keyof Commands>(
    name: Name,
    inputs: Inputs<Name>,
  ): Promise<ReturnType<Commands[Name]>> {
    let lock: readonly [id: string, token: string] | undefined;
    if (name === 'take') this.#active?.beginCall();
    try {
      const given = inputs();
      if (UNLOCKS.has(name)) {
        lock = given as unknown as [string, string];
        this.#active?.beginCall(lock[0]);
        // A worker that closes follows any error of `complete` with a failure. The job must stall instead.
        if (this.#unrecorded.delete(lock[0]) && name !== 'complete') throw connectionClosed();
        if (this.connection.hasRate) this.#heldBack.add(lock[0], lock[1]);
      }
      return await this.send(name, ...given);
    } catch (first) {
      if (name === 'complete' && isClosed(first) && lock !== undefined) this.#unrecorded.add(lock[0]);
      if (mayBeOfNext(name, inputs, first)) return await this.#work(name, withoutNext(inputs));
      if (this.role !== 'worker' || (name === 'extendLocks' && isLost(first))) throw first;
      return await this.#repeat(name, inputs, first).catch((error: unknown) => {
        if (isClosed(error) || (isOfJob(error) && name !== 'take')) throw error;
        this.report(error);
        throw connectionClosed(error);
      });
    } finally {
      if (lock !== undefined) this.#heldBack.delete(lock[0], lock[1]);
      if (lock !== undefined || name === 'take') this.#active?.endCall();
    }
  }

  /**
   * Sends a progress report or a log line. Handlers often do not await these, and a rejection would end the process. So in a
   * worker, trouble of the cluster goes to its `error` event. One that had to wait may find its job gone, which is no error.
   * So may one that comes after its handler has ended. A running handler is told, as with Redis, because that may be what stops it.
   */
  async #note<Name extends 'setProgress' | 'log'>(name: Name, inputs: Inputs<Name>): Promise<number> {
    try {
      const given = inputs();
      const code = await this.send(name, ...given);
      return code < 0 && this.#active?.isOver((given as unknown as [string])[0]) === true ? 0 : code;
    } catch (first) {
      if (this.role !== 'worker') throw first;
      if (isTooLarge(first))
        warnOnce(
          'CORDWOOD_JOB_PROGRESS',
          `a progress report or log line in ${this.qualifiedName} is too large, and was not stored: ${(first as Error).message}`,
        );
      else if (isOfJob(first)) throw first;
      try {
        return Math.max(0, await this.#repeat(name, inputs, first));
      } catch (error) {
        this.report(error);
        return 0;
      }
    }
  }

  /** Sends a command that a handler may make. Its job would fail with any error. */
  async #retry<Name extends keyof Commands>(
    name: Name,
    inputs: Inputs<Name>,
  ): Promise<ReturnType<Commands[Name]>> {
    try {
      return await this.send(name, ...inputs());
    } catch (error) {
      if (this.role !== 'worker') throw error;
      return this.#repeat(name, inputs, error);
    }
  }

  /** Retries a worker's command while it fails with a transient error, above all `MEMORY_FULL`. */
  async #repeat<Name extends keyof Commands>(
    name: Name,
    inputs: Inputs<Name>,
    first: unknown,
  ): Promise<ReturnType<Commands[Name]>> {
    const ignore = (): void => undefined;
    for (let refusals = 1, error = first; ; refusals++) {
      // A take is not repeated here, so that its worker can close.
      if (!isRetryable(error) || name === 'take' || this.closing !== undefined) throw error;
      const isFull = (error as CordwoodError).code === 'MEMORY_FULL';
      if (refusals % REFUSALS.reports === 0) this.report(error);
      if (ENDS_ATTEMPT.has(name)) {
        // BullMQ no longer extends the lock of a job whose handler has ended. The job would stall, and run again.
        const [id, token] = inputs() as unknown as [string, string];
        await this.send('extendLocks', [id], [token], this.#lockMs).catch(ignore);
      }
      await pause(systemRuntime, FULL_PAUSE_MS);
      // All calls that wait share one such command.
      if (isFull)
        await (this.#dropping ??= this.send('dropOldEvents')
          .catch(ignore)
          .finally(() => (this.#dropping = null)));
      try {
        return await this.send(
          name,
          ...inputs(isFull && refusals >= REFUSALS.cutsErrors ? TIGHT_ERROR_BYTES : undefined),
        );
      } catch (next) {
        if (mayBeOfNext(name, inputs, next)) return this.#work(name, withoutNext(inputs));
        error = next;
      }
    }
  }
}

/** Whether a job may have been kept from ending only because the next one is damaged. */
function mayBeOfNext<Name extends keyof Commands>(name: Name, inputs: Inputs<Name>, error: unknown): boolean {
  const isOfDamage = CordwoodError.is(error) && (error.code === 'DATA_LOST' || error.code === 'BUSY');
  return isOfDamage && TAKES_NEXT.has(name) && (inputs() as unknown[]).at(-1) !== null;
}

/**
 * Rethrows only a closed connection. After any other failed read, the caller sends its write, which reports
 * the error.
 */
function unlessClosed(error: unknown): null {
  if (isClosed(error)) throw error;
  return null;
}

function isLost(error: unknown): boolean {
  return CordwoodError.is(error) && error.code === 'DATA_LOST';
}

function withoutNext<Name extends keyof Commands>(inputs: Inputs<Name>): Inputs<Name> {
  return (errorBytes) => (inputs(errorBytes) as unknown[]).with(-1, null) as InputsOf<Commands[Name]>;
}

function isOfJob(error: unknown): error is Error {
  if (isClosed(error)) return false;
  return !CordwoodError.is(error) || error.code === 'TOO_LARGE' || error.code === 'BAD_COMMAND';
}

function naming(what: string): (error: unknown) => never {
  return (error) => {
    throw named(error, what);
  };
}
