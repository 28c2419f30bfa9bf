import { randomUUID } from 'node:crypto';
import { badArgument, CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { unwatched } from '../../../client/calls/command-watch.ts';
import { LinkedSignal, TIME_UP } from '../../../client/calls/linked-signal.ts';
import { runningTimer } from '../../../client/calls/running-clock.ts';
import type { CommandOptions, QueryOptions } from '../../../client/options.ts';
import type { PinningCalls } from '../../../client/part-calls.ts';
import {
  checkOptions,
  filledText,
  filledTexts,
  flag,
  MAX_TIMER_MS,
  type Rules,
  signal as abortSignal,
  timeMs,
} from '../../../util/check-options.ts';
import { typed } from '../../../util/schema-types.ts';
import { sendChecked, type StandardSchema } from '../../../util/standard-schema.ts';
import { jobTimeout } from '../../../data/queues/client/failure.ts';
import { hasCode } from '../../../data/queues/client/retry-command.ts';
import { JobQueue } from '../../../data/queues/client/job-queue.ts';
import type { Recurrence } from '../../../data/queues/recurrence/recurrence.ts';
import { describeRun } from '../errors.ts';
import { idInList, listPrefix, RUN_STATES, SCHEDULES, type UpkeepJob, upkeepName } from '../layout.ts';
import { checkName, checkScheduleName, checkSize, MAX_VALUE_BYTES } from '../limits.ts';
import type {
  AnyEvents,
  RunCallOptions,
  RunChangeOptions,
  RunCancelOptions,
  RunCommandOptions,
  RunDetails,
  RunInfo,
  RunListOptions,
  RunMismatch,
  RunRetryOptions,
  RunReuseOptions,
  RunSendOptions,
  RunStartOptions,
  RunState,
  RunSummary,
  WorkflowWorkOptions,
} from '../types.ts';
import type { Transact } from '../worker/context.ts';
import { mismatchOf } from '../worker/deployment/mismatch.ts';
import { workOnRuns } from '../worker/work.ts';
import { awaitReceipt } from './await-receipt.ts';
import { checkStart, Definition, START_RULES } from './definition.ts';
import { endAllHolds, endHold } from './end-hold.ts';
import { cancelRun, removeRun, retryRun, sendEvent, startRun } from './run-changes.ts';
import { awaitEnd, getRun, inspectRun, listHeld, listRuns, resultOf } from './run-reads.ts';
import { RunStore } from './run-store.ts';
import { captureValue } from '../../../util/capture-value.ts';
import { checkArguments } from '../../../client/calls/check-arguments.ts';
import { asDeclared } from '../../../client/calls/command-watch.ts';

const CALL_RULES: Rules<RunCallOptions> = { signal: abortSignal, timeoutMs: timeMs };
const CHANGE_RULES: Rules<RunChangeOptions> = { ...CALL_RULES, independent: flag };
const COMMAND_RULES = { ...CHANGE_RULES, idempotencyKey: filledText };
const SEND_RULES: Rules<RunSendOptions> = { ...COMMAND_RULES, untilReceived: flag };
const START_CALL_RULES = { ...START_RULES, ...COMMAND_RULES, reuseId: flag };
const RETRY_RULES: Rules<RunRetryOptions> = {
  ...CHANGE_RULES,
  steps: filledTexts('a list of step names'),
};
const RESULT_RULES: Rules<RunCallOptions> = {
  signal: abortSignal,
  timeoutMs: { form: 'a number of at least 0', fits: (value) => typeof value === 'number' && value >= 0 },
};
const LIST_RULES: Rules<RunListOptions> = {
  ...CALL_RULES,
  state: { form: `one of ${RUN_STATES.join(', ')}`, fits: (value) => RUN_STATES.includes(value as RunState) },
};
const PAGE_LENGTH = 200;
const CHECKED_AT_ONCE = 20;

/**
 * A handle for one workflow, made by `client.workflow`. Creating a handle sends no request.
 *
 * `Input`, `Result` and `Events` are the types of what its runs take, return and receive. They are not checked at
 * run time, unless the handle has schemas.
 *
 * @example
 * void order.work();
 * const id = await order.start({ item: 'apple' }, { id: 'order-17' });
 * await order.send(id, 'packed');
 * console.log(await order.result(id));
 */
export class Workflow<Input = unknown, Result = unknown, Events = AnyEvents> {
  readonly name: string;
  /** @internal */
  readonly definition: Definition;
  readonly #store: RunStore;
  readonly #transact: Transact;

  /** @internal Use `client.workflow`. */
  constructor(calls: PinningCalls, name: string, rest: readonly unknown[], transact: Transact) {
    this.definition = new Definition(name, rest);
    this.name = name;
    this.#store = new RunStore(calls, name);
    this.#transact = transact;
  }

  /**
   * The queue that holds this workflow's runs. Use it to pause or limit runs, and to see how many wait for a
   * worker.
   */
  get queue(): JobQueue {
    return new JobQueue(this.#store.calls, this.#store.name);
  }

  /**
   * Starts a run, unless one with the given `id` exists, and resolves to the run ID.
   *
   * @throws CordwoodError `TOO_LARGE`
   */
  async start(
    input: Input,
    options: RunStartOptions & RunReuseOptions & RunCommandOptions = {},
  ): Promise<string> {
    checkArguments('workflow.start', arguments, 1);
    return (await this.tryStart(input, options)).id;
  }

  /** Like `start`, but resolves to `{ id, started }`. */
  async tryStart(
    input: Input,
    options: RunStartOptions & RunReuseOptions & RunCommandOptions = {},
  ): Promise<{ readonly id: string; readonly started: boolean }> {
    checkArguments('workflow.tryStart', arguments, 1);
    checkOptions(options, START_CALL_RULES);
    checkStart(options);
    const { signal, timeoutMs, idempotencyKey, independent } = options;
    return this.#checked(this.definition.schema, input, (checked) => {
      const fingerprint = idempotencyKey === undefined ? undefined : [this.name, options.id, checked];
      return startRun(
        this.#store,
        checked,
        {
          id: options.id,
          reuseId: options.reuseId,
          group: options.group,
          priority: options.priority,
          version: this.definition.startVersion,
          isChecked: this.definition.schema && true,
        },
        { signal, timeoutMs, idempotencyKey, fingerprint, independent },
      );
    });
  }

  /**
   * Waits until a run has ended, and resolves to its result. Any program can wait for a result, and the wait
   * survives node failures.
   *
   * @throws CordwoodError `RUN_FAILED`, `RUN_CANCELLED`, `NOT_FOUND`, and `TIMEOUT` after `timeoutMs` if that is given
   */
  async result(id: string, options: RunCallOptions = {}): Promise<Result> {
    checkArguments('workflow.result', arguments, 1);
    checkId(id, options, RESULT_RULES);
    const head = await this.#waitFor(
      (signal) => awaitEnd(this.#store, id, Infinity, { signal }),
      options,
      () =>
        jobTimeout(
          `${describeRun(this.name, id)} has not ended within ${options.timeoutMs} ms; the run continues`,
        ),
    );
    return resultOf(this.name, id, head) as Result;
  }

  /**
   * Sends an event to a run; the event is stored until the run waits for it. A retry with the same
   * `idempotencyKey` does not add a second event.
   *
   * Each event goes to one wait, in the order in which the events were stored. A key is retained for 30 days. A run can
   * end without receiving an event, which the worker reports to `onError`. `start` and `send` are transactions, so
   * await each before you make a call that depends on it.
   *
   * @throws CordwoodError `NOT_FOUND` if there is no such run, `CONFLICT` if it is done or cancelled, `LIMIT`, `TOO_LARGE`; with
   *   `untilReceived` also `RUN_FAILED`, after which a retry may still receive the event
   */
  async send<Name extends keyof Events & string>(
    id: string,
    event: Name,
    value?: Events[Name],
    options: RunSendOptions = {},
  ): Promise<void> {
    checkArguments('workflow.send', arguments, 3);
    checkId(id, options, SEND_RULES);
    if (options.idempotencyKey !== undefined)
      checkName('the idempotency key of an event', options.idempotencyKey);
    const schema = this.definition.eventSchema(event);
    const { untilReceived, ...call } = options;
    const receipt = untilReceived === true ? (call.idempotencyKey ?? randomUUID()) : undefined;
    const { runtime } = this.#store.calls;
    const untilMs = runtime.now() + (call.timeoutMs ?? Infinity);
    await this.#checked(schema, value, (checked) =>
      sendEvent(this.#store, id, { event, value: checked, isChecked: schema && true, receipt }, call),
    );
    if (receipt === undefined) return;
    const kept = `${describeRun(this.name, id)} has not received the event yet; the event stays queued for the run`;
    await this.#waitFor(
      (signal) => awaitReceipt(this.#store, id, receipt, signal),
      { signal: call.signal, timeoutMs: Math.max(0, untilMs - runtime.now()) },
      () => jobTimeout(kept, 'unknown'),
    ).catch((error: unknown) => {
      // Report the outcome as unknown, so that the sender does not treat the stored event as lost.
      if (hasCode(error, 'NO_LEADER'))
        throw new CordwoodError('NO_LEADER', `${kept}: ${messageOf(error)}`, {
          outcome: 'unknown',
          cause: error,
        });
      throw hasCode(error, 'ABORTED', 'CLOSED')
        ? new CordwoodError((error as CordwoodError).code, kept, { outcome: 'unknown', cause: error })
        : error;
    });
  }

  /**
   * Cancels a run, with its running steps and its children. Resolves to false if it is done or cancelled already.
   *
   * @throws CordwoodError `NOT_FOUND`
   */
  async cancel(id: string, options: RunCancelOptions = {}): Promise<boolean> {
    checkArguments('workflow.cancel', arguments, 1);
    checkId(id, options, { ...CHANGE_RULES, force: flag });
    return asDeclared(options.independent, () => cancelRun(this.#store, id, options));
  }

  /**
   * Continues a failed run from the step that failed. If the run is still running, steps that are waiting for a
   * retry are retried immediately. Resolves to false if there was nothing to do.
   *
   * The steps and children that failed last get new attempts. A failed step is not retried if the run has started other
   * steps since the failure, because goods must not be shipped after a refund. If the step is safe to retry, list it:
   * `retry(id, { steps: ['ship'] })`.
   *
   * @throws CordwoodError `NOT_FOUND`, and `CONFLICT` if it is done or cancelled, or would only fail again
   */
  async retry(id: string, options: RunRetryOptions = {}): Promise<boolean> {
    checkArguments('workflow.retry', arguments, 1);
    checkId(id, options, RETRY_RULES);
    const { steps, ...call } = options;
    return asDeclared(options.independent, () => retryRun(this.#store, id, steps, call));
  }

  /**
   * Resumes a held run with the deployed code. Recorded steps that the code does not reach are skipped, so a
   * renamed step runs again. If the code throws, the run is held again. Resolves to false if the run is not held.
   *
   * @throws CordwoodError `NOT_FOUND`
   */
  async resume(id: string, options: RunChangeOptions = {}): Promise<boolean> {
    checkArguments('workflow.resume', arguments, 1);
    checkId(id, options, CHANGE_RULES);
    return asDeclared(options.independent, () => endHold(this.#store, id, 'resume', options));
  }

  /**
   * Fails a held run. Its parent then gets a `StepError`. Resolves to false if it is not held.
   *
   * @throws CordwoodError `NOT_FOUND`
   */
  async fail(id: string, options: RunChangeOptions = {}): Promise<boolean> {
    checkArguments('workflow.fail', arguments, 1);
    checkId(id, options, CHANGE_RULES);
    return asDeclared(options.independent, () => endHold(this.#store, id, 'fail', options));
  }

  /** Resumes all held runs. Resolves to the number of runs resumed. */
  async resumeAll(options: RunChangeOptions = {}): Promise<number> {
    checkArguments('workflow.resumeAll', arguments, 0);
    checkOptions(options, CHANGE_RULES);
    return asDeclared(options.independent, () => endAllHolds(this.#store, 'resume', options));
  }

  /** Fails all held runs. Resolves to the number of runs failed. */
  async failAll(options: RunChangeOptions = {}): Promise<number> {
    checkArguments('workflow.failAll', arguments, 0);
    checkOptions(options, CHANGE_RULES);
    return asDeclared(options.independent, () => endAllHolds(this.#store, 'fail', options));
  }

  /** Lists the runs that are held. */
  async *held(options: RunCallOptions = {}): AsyncGenerator<RunSummary, void, undefined> {
    checkArguments('workflow.held', arguments, 0);
    checkOptions(options, CALL_RULES);
    for (let after: string | null | undefined; after !== null;) {
      const page = await listHeld(this.#store, { after, limit: PAGE_LENGTH }, options);
      yield* page.runs;
      after = page.next;
    }
  }

  /**
   * Resolves to the unfinished runs that this code would hold. The check replays their journals without
   * executing any step or writing any data.
   */
  async check(options: RunCallOptions = {}): Promise<RunMismatch[]> {
    checkArguments('workflow.check', arguments, 0);
    checkOptions(options, CALL_RULES);
    this.#requireCode('check its runs');
    const judge = async (id: string): Promise<RunMismatch[]> => {
      const mismatch = await mismatchOf({ store: this.#store, definition: this.definition }, id, options);
      return mismatch === undefined ? [] : [mismatch];
    };
    const found: RunMismatch[] = [];
    for await (const entries of this.#store.pages(listPrefix('running'), CHECKED_AT_ONCE, options))
      found.push(...(await Promise.all(entries.map(({ key }) => judge(idInList(key))))).flat());
    return found;
  }

  /**
   * Deletes a run immediately, which frees its ID. An unfinished run is cancelled. Resolves to false if the run
   * does not exist.
   */
  async delete(id: string, options: RunChangeOptions = {}): Promise<boolean> {
    checkArguments('workflow.delete', arguments, 1);
    checkId(id, options, CHANGE_RULES);
    return asDeclared(options.independent, () => removeRun(this.#store, id, options));
  }

  /** Resolves to the state, input, and result or error of a run, or to undefined if the run does not exist. */
  async get(id: string, options?: QueryOptions): Promise<RunInfo<unknown, Result> | undefined> {
    checkArguments('workflow.get', arguments, 1);
    checkName('the run ID', id);
    return this.#typed(await getRun(this.#store, id, options)) as RunInfo<unknown, Result> | undefined;
  }

  /** Like `get`, but includes the run's steps, its current waits, and the events that it has not received yet. */
  async inspect(id: string, options?: QueryOptions): Promise<RunDetails<unknown, Result> | undefined> {
    checkArguments('workflow.inspect', arguments, 1);
    checkName('the run ID', id);
    return this.#typed(await inspectRun(this.#store, id, options)) as RunDetails<unknown, Result> | undefined;
  }

  /** Lists the runs, or those in one `state`, the newest first. */
  async *list(options: RunListOptions = {}): AsyncGenerator<RunSummary, void, undefined> {
    checkArguments('workflow.list', arguments, 0);
    checkOptions(options, LIST_RULES);
    const { state, ...call } = options;
    for (let after: string | null | undefined; after !== null;) {
      const page = await listRuns(this.#store, { state, after, limit: PAGE_LENGTH }, call);
      yield* page.runs;
      after = page.next;
    }
  }

  /**
   * Starts a run every `everyMs` or on a cron schedule. Resolves to the time of the first run. Each run ID
   * consists of the schedule name and the scheduled time: `nightly:2030-01-31T03:00:00.000Z`.
   */
  async schedule(
    name: string,
    recurrence: Recurrence,
    input: Input,
    options?: CommandOptions,
  ): Promise<number> {
    checkArguments('workflow.schedule', arguments, 3);
    checkScheduleName(name);
    return this.#checked(this.definition.schema, input, (checked) => {
      checkSize('the input of a run', encodeValue(checked), MAX_VALUE_BYTES);
      const job = {
        task: 'start',
        schedule: name,
        input: checked,
        isChecked: this.definition.schema && true,
      } as const;
      return this.#upkeep.schedule(SCHEDULES + name, recurrence, job, options);
    });
  }

  /** Removes a schedule. Resolves to false if there is none. */
  async unschedule(name: string, options?: CommandOptions): Promise<boolean> {
    checkArguments('workflow.unschedule', arguments, 1);
    checkScheduleName(name);
    return this.#upkeep.unschedule(SCHEDULES + name, options);
  }

  /**
   * Executes runs, up to `concurrency` at a time, until `signal` aborts or the client closes. Running steps then
   * finish, and other workers continue their runs.
   *
   * The worker stops like a queue worker. If it dies, its runs continue elsewhere after `leaseMs`, by default 30 s.
   * Runs are executed as jobs in the queue `workflow:NAME`, so that queue's limits, `pause` method, traces and alerts
   * apply to them. A worker needs the `workflow` role for its own workflow, and for the workflows of parents and
   * children.
   */
  async work(options: WorkflowWorkOptions = {}): Promise<void> {
    checkArguments('workflow.work', arguments, 0);
    this.#requireCode('work');
    await unwatched(() => workOnRuns(this.#store, this.definition, this.#transact, options));
  }

  /** Waits for a run, with the caller's signal and time limit. */
  async #waitFor<T>(
    wait: (signal: AbortSignal | undefined) => Promise<T>,
    { signal, timeoutMs = Infinity }: RunCallOptions,
    tooLate: () => CordwoodError,
  ): Promise<T> {
    const stop = timeoutMs > MAX_TIMER_MS ? null : new LinkedSignal(signal);
    const cancelTimer = stop && runningTimer(this.#store.calls.runtime, timeoutMs, () => stop.abort(TIME_UP));
    try {
      return await wait(stop?.signal ?? signal);
    } catch (error) {
      throw stop?.signal.reason === TIME_UP && hasCode(error, 'ABORTED') ? tooLate() : error;
    } finally {
      stop?.unlink();
      cancelTimer?.();
    }
  }

  #requireCode(action: string): void {
    if (this.definition.code === undefined)
      throw badArgument(
        new TypeError(
          `only a handle with the code of the workflow can ${action}: pass the workflow function to client.workflow`,
        ),
      );
  }

  get #upkeep(): JobQueue<UpkeepJob> {
    return new JobQueue(this.#store.calls, upkeepName(this.name));
  }

  #checked<T>(
    schema: StandardSchema | undefined,
    value: unknown,
    send: (checked: unknown) => Promise<T>,
  ): Promise<T> {
    if (schema === undefined) return send(captureValue(value));
    return sendChecked(schema, [value], this.definition.label, ([checked]) => send(captureValue(checked)));
  }

  #typed(run: RunInfo | undefined): RunInfo | undefined {
    return run && { ...run, input: typed(this.definition.schema, run.input) };
  }
}

function checkId<Options extends object>(id: string, options: Options, rules: Rules<Options>): void {
  checkName('the run ID', id);
  checkOptions(options, rules);
}
