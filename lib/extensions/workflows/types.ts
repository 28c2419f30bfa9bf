import type { StandardSchema } from '../../util/standard-schema.ts';
import type { JobsOptions } from '../../data/queues/client/job-types.ts';

/** The events of a workflow that does not declare them: any name, any value. */
export type AnyEvents = Record<string, unknown>;

/** Options of `client.workflow`. */
export interface WorkflowOptions<Input = unknown, Value = Input, Events = AnyEvents> {
  /** Lets a cancelled run finish its running steps, and then call the functions that it has given to `run.onCancel`. Default false. */
  readonly undoOnCancel?: boolean | undefined;
  /** Checks the input of each run: when this handle starts it, or else when its worker first takes it. */
  readonly schema?: StandardSchema<Input, Value> | undefined;
  /** A schema for the value of each event. This handle then sends no other events, and its workers check those that others send. */
  readonly events?: { readonly [Name in keyof Events]: StandardSchema<unknown, Events[Name]> } | undefined;
  /** How long a run is kept after its end. Default: a week, but a failed run stays until it is retried or deleted. */
  readonly keepMs?: number | undefined;
  /**
   * The version of the code. Raise it if older code must not continue runs that this code has worked on. Workers
   * with a lower version skip such runs while a worker with the higher version is alive. After that, they hold
   * such runs. Default 0.
   *
   * Older workers hold such a run once the newer workers have been gone for 20 seconds.
   */
  readonly version?: number | undefined;
}

/** Options of `workflow.work`. */
export interface WorkflowWorkOptions extends JobsOptions {
  /** How many runs this worker executes at a time. Runs that wait do not count. Default 16. */
  readonly concurrency?: number | undefined;
  /** Called with each error that a step or the code throws, and with errors of the worker. Default: a warning. */
  readonly onError?:
    | ((error: unknown, where: { readonly id?: string | undefined; readonly step?: string }) => void)
    | undefined;
  /**
   * Called in one worker for each run that fails, even if the run crashed its workers. Set it in every worker. If
   * the callback throws or its process dies, the call is repeated after 30 s.
   */
  readonly onFailed?: ((run: RunInfo) => unknown) | undefined;
}

/** Options of the calls about a run. */
export interface RunCallOptions {
  readonly signal?: AbortSignal | undefined;
  /** How long the call may take. For `result`, the default is no limit. */
  readonly timeoutMs?: number | undefined;
}

/** Options of the calls that change a run. */
export interface RunChangeOptions extends RunCallOptions {
  /** Allows the call inside the function of a transaction, where it runs once for each attempt. */
  readonly independent?: boolean | undefined;
}

/** Options of `workflow.start` and `workflow.send`. */
export interface RunCommandOptions extends RunChangeOptions {
  /** A retry with this key has no further effect. */
  readonly idempotencyKey?: string | undefined;
}

/** Options of `workflow.send`. */
export interface RunSendOptions extends RunCommandOptions {
  /**
   * Resolves only when a wait of the run has taken the event, and rejects if the run ends without that. There is no time
   * limit unless `timeoutMs` is given; the run keeps the event after that.
   */
  readonly untilReceived?: boolean | undefined;
}

/** Options of `workflow.start`. */
export interface RunStartOptions {
  /**
   * The run ID. No run is started while one with this ID exists, regardless of its state and input. Default: a
   * random ID.
   */
  readonly id?: string | undefined;
  /** The run's group, such as a customer. Groups are served in turn and have their own limits, as in a queue. */
  readonly group?: string | undefined;
  /** −1000 to 1000; runs with a higher priority are executed first. Default 0. */
  readonly priority?: number | undefined;
}

/** Further options of `workflow.start`, outside of transactions. */
export interface RunReuseOptions {
  /** If the run with this `id` is done, failed or cancelled, it is deleted, and a new one starts. */
  readonly reuseId?: boolean | undefined;
}

/** Options of `workflow.cancel`. */
export interface RunCancelOptions extends RunChangeOptions {
  /** Ends the run immediately without undoing its steps, even if its workflow has `undoOnCancel`. */
  readonly force?: boolean | undefined;
}

/** Options of `workflow.retry`. */
export interface RunRetryOptions extends RunChangeOptions {
  /**
   * Also retries the failed steps with these names, even though later steps have started. With an empty list, the
   * code is only replayed.
   */
  readonly steps?: readonly string[] | undefined;
}

/** Options of `workflow.list`. */
export interface RunListOptions extends RunCallOptions {
  /** Default: all states. */
  readonly state?: RunState | undefined;
}

/** The argument of a step's function. */
export interface StepContext {
  /**
   * The same in each attempt of this step, and different for all other steps and runs. Pass it on as an idempotency key.
   *
   * The key also stays the same after a restore.
   */
  readonly key: string;
  /** Aborts at the time limit, when the run ends or is cancelled, and when this worker must give up the run. */
  readonly signal: AbortSignal;
  /** The number of this attempt, from 1. An attempt that died with its worker is not counted. */
  readonly tries: number;
}

/**
 * Declares how a deployment has changed a step, a sleep, a wait or a child.
 *
 * A sleep or timeout that has started keeps its deadline, whatever the new code says.
 */
export interface StepChange {
  /** The step's previous name. The step keeps the results and the idempotency key of that name. */
  readonly formerly?: string | undefined;
  /**
   * Declares that existing runs also execute this step, even if they are already past this point. It must not
   * replace another step.
   *
   * For example, suppose that the step `charge` also sends a receipt, and you move that work into a new step. With
   * `added: true`, runs that have completed `charge` would send the receipt again. Without any declaration, so would a
   * run whose journal ends just after `charge`. If you branch on `run.lowestVersion`, only new runs execute the new
   * step.
   *
   * To add a race, also give this option to each of its steps.
   */
  readonly added?: boolean | undefined;
}

/** Options of `run.map`. */
export interface RunMapOptions {
  /** How many items are worked on at a time. Default: all. */
  readonly concurrency?: number | undefined;
}

/** Options of `run.step`. */
export interface StepOptions<Result = unknown> extends StepChange {
  /** Maximum number of attempts. Default 5. */
  readonly maxTries?: number | undefined;
  /**
   * Maximum number of times the step's function is started, including starts that a crash or an outage
   * interrupted. With 1, the step runs at most once. A step that uses up its starts without a result fails. Each
   * start costs one more write. Default: no limit.
   *
   * A step that fails for this reason may have taken effect.
   */
  readonly maxRuns?: number | undefined;
  /** Retry delay after the first failure. It doubles with each further failure. Default 1 s. */
  readonly backoffMs?: number | undefined;
  /** Maximum retry delay. Default: an hour, or `backoffMs` if that is longer. */
  readonly maxBackoffMs?: number | undefined;
  /** Time limit per attempt. An attempt that exceeds it fails. Default: no limit. */
  readonly timeLimitMs?: number | undefined;
  /** Checks the result, and restores types that the stored form lacks, such as `URL` and `bigint`. */
  readonly schema?: StandardSchema<unknown, Result> | undefined;
}

/** Options of `run.waitFor` and `run.waitForAny`. */
export interface EventOptions extends StepChange {
  /**
   * The wait resolves to undefined after this time. Default: it lasts until the event comes.
   *
   * An event that arrives too late is kept for the next wait.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The name that this wait had before a deployment. The wait inherits the event or timeout that a run recorded
   * under that name.
   */
  readonly formerly?: string | undefined;
}

/** Options of `run.child`. If a run with its `id` exists, the run is held. The default id names the parent and the step. */
export interface ChildOptions extends RunStartOptions, StepChange {}

/** A workflow that can be started as a child, such as a `Workflow` handle. */
export interface ChildWorkflow<Input = unknown, Result = unknown> {
  readonly name: string;
  readonly start: (input: Input) => Promise<string>;
  readonly result: (id: string) => Promise<Result>;
}

/** The part of `WorkflowRun` that needs no other data type. Within a run, each step needs a name of its own. */
export interface RunSteps<Events = AnyEvents> {
  /** The run ID. */
  readonly id: string;

  /**
   * The lowest `version` of the code that has worked on the run, since its start or its last `continueAsNew`. Branch on it
   * to change a condition or a loop only for new runs. A worker counts once it has taken the run, even if no step has finished.
   */
  readonly lowestVersion: number;

  /**
   * Calls `work` until it succeeds, stores its result, and resolves to the stored form of the result. If the step
   * has a stored result already, `work` is not called.
   *
   * The stored form can differ from the result: a `URL` becomes a string, unless a `schema` converts it back. Only
   * waits for the same events may share a name. If `work` returns an array of promises, the step awaits them.
   *
   * Steps may run in parallel, with `Promise.all` or `run.map`. Hold an in-process lock only inside a step, because a
   * waiting run is dropped from memory and would never release it. If you await the promise of an `async` function only
   * later, attach `.catch(() => {})` to prevent an unhandled rejection. Wait for all parallel steps to end before you
   * undo any of them, as `run.map` and `Promise.allSettled` do.
   *
   * @throws StepError after its last attempt, or after an `UnrecoverableError`
   */
  step<Result>(
    name: string,
    work: (context: StepContext) => Result | Promise<Result>,
    options?: StepOptions<Result>,
  ): Promise<Result>;

  /** Waits for `ms` by the cluster's clock, counted from the first time that the run got here. */
  sleep(name: string, ms: number, options?: StepChange): Promise<void>;

  /** Waits until a date, or a time in milliseconds since 1970. It may be in the past. */
  sleepUntil(name: string, time: Date | number, options?: StepChange): Promise<void>;

  /** Resolves to the value of the oldest event with this name that the run has not received yet. */
  waitFor<Name extends keyof Events & string>(event: Name): Promise<Events[Name]>;
  /** Waits for an event, or resolves to undefined after `timeoutMs`. An event without a value gives null. */
  waitFor<Name extends keyof Events & string>(
    event: Name,
    options: EventOptions,
  ): Promise<Events[Name] | undefined>;

  /** Receives the first of several events, and leaves the others for later waits. `name` is the name of this step. */
  waitForAny<Name extends keyof Events & string>(
    name: string,
    events: readonly Name[],
  ): Promise<ReceivedEvent<Events, Name>>;
  /** Waits for the first of several events, or resolves to undefined after `timeoutMs`. */
  waitForAny<Name extends keyof Events & string>(
    name: string,
    events: readonly Name[],
    options: EventOptions,
  ): Promise<ReceivedEvent<Events, Name> | undefined>;

  /**
   * Starts a run of a workflow, and resolves to its result. The child is cancelled if this run is cancelled or
   * ends first.
   *
   * A child is a separate run, with its own journal and limits. Retrying the parent also retries the child. To start a
   * run that outlives this one, use `tx.workflow(…).start` in `run.transaction`.
   *
   * @throws StepError if the child fails, or is cancelled
   */
  child<Input, Result>(
    name: string,
    workflow: ChildWorkflow<Input, Result> | string,
    input: NoInfer<Input>,
    options?: ChildOptions,
  ): Promise<Result>;

  /**
   * Calls all branches, and resolves to the name and value of the first that ends, or throws that branch's error.
   * The winner is stored, so it is the same in each replay. The others are stopped: their waits take no event, the
   * signals of their steps abort, and their children are cancelled.
   *
   * The losing branches do not execute their `finally` blocks, and their running steps may still succeed. An event that
   * a losing branch has already received is not delivered again, so a wait should be the last operation in its branch.
   *
   * @example
   * const { name, value } = await run.race('offer', {
   *   quoted: () => run.step('quote', ({ signal }) => askForQuote(signal)),
   *   withdrawn: () => run.waitFor('withdraw'),
   *   late: () => run.sleep('deadline', 3_600_000),
   * });
   */
  race<Branches extends Record<string, () => unknown>>(
    name: string,
    branches: Branches,
    options?: StepChange,
  ): Promise<RaceWinner<Branches>>;

  /**
   * Calls `work`, which may have any steps, for each item, and resolves to the results in the order of the items. After a
   * `StepError`, it begins no further item, waits for those that have begun, and throws that error.
   */
  map<Item, Result>(
    items: Iterable<Item>,
    options: RunMapOptions,
    work: (item: Item, index: number) => Result | Promise<Result>,
  ): Promise<Result[]>;
  /** Calls `work` for each item. This overload takes the options last. */
  map<Item, Result>(
    items: Iterable<Item>,
    work: (item: Item, index: number) => Result | Promise<Result>,
    options?: RunMapOptions,
  ): Promise<Result[]>;

  /** A step that resolves to the cluster's time, in milliseconds since 1970. Calls without a `name` are numbered. */
  now(name?: string, options?: StepChange): Promise<number>;

  /** A step that resolves to a UUID, which is unique but not secret. Calls without a `name` are numbered. */
  uuid(name?: string, options?: StepChange): Promise<string>;

  /**
   * Registers a function that undoes work if the run is cancelled later. The function may execute steps. Functions
   * are called in reverse order of registration. Requires `undoOnCancel`.
   *
   * If a step or child can take effect without returning a result, call `onCancel` before you start it. If you cancel a
   * failed run whose error handling has already executed a step, the run is held before any new undo step, until you
   * `resume` it.
   *
   * Use `version` to add a step before an `onCancel` call, because a cancelled run executes no added steps, and would
   * be held.
   */
  onCancel(undo: () => unknown): void;

  /**
   * Restarts the run with a new input and an empty journal. It keeps its ID, and the events that it has not
   * received. Write `return run.continueAsNew(input)`.
   *
   * An event counts as received if the code that got it has begun a step that has led to this call. It also does if a replay without it, or without
   * the `run.map` that has waited for it, does not reach this call, omits such a step, or has another `input`. So does one whose wait a losing branch
   * of `run.race` has begun. Any other event that code has seen holds the run, such as one that only reached a callback, a background loop or the
   * loser of a race. The run may also be held if the replay throws, awaits anything but steps, or begins a step in place of another of its kind, as in
   * `if (flag) await stepA(); await stepB()`. `resume` delivers the event again. If the code has used it, say so: once the event has come, await the
   * promise of `waitFor` a second time, in the function that calls `continueAsNew`.
   *
   * Each `run.map` of waits, and each other concurrent wait, needs replays of its own. With more than 256 of them, the run is held, and `resume`
   * checks them all.
   */
  continueAsNew(input: unknown): Promise<never>;
}

/** What `run.waitForAny` resolves to. */
export type ReceivedEvent<Events, Name extends keyof Events> = {
  [One in Name]: { readonly name: One; readonly value: Events[One] };
}[Name];

/** What `run.race` resolves to. */
export type RaceWinner<Branches extends Record<string, () => unknown>> = {
  [Name in keyof Branches]: { readonly name: Name; readonly value: Awaited<ReturnType<Branches[Name]>> };
}[keyof Branches];

/** A run is `running` from its start to its end, also while it waits. */
export type RunState = 'running' | 'done' | 'failed' | 'cancelled';

/** The stored form of an error. */
export interface RunFailure {
  readonly name: string;
  /** The error message, including the messages of its causes. */
  readonly message: string;
  readonly code?: string | number | undefined;
  /** The first five stack frames. */
  readonly stack?: string | undefined;
  /** For a run: the step whose failure the code has not caught. */
  readonly step?: string | undefined;
}

/**
 * Why a run is held: its code disagrees with its journal, or has a bug.
 *
 * | a run is held if | it continues automatically |
 * |---|---|
 * | its code skips, reorders or adds steps without declaring that | when the code matches the journal |
 * | its code throws anything but a `StepError` or an `UnrecoverableError`, or ends without awaiting a step or child | when corrected code matches the journal |
 * | an input or event fails its schema, a child's `id` is taken, or a step's last attempt meets a bug, such as a `TypeError` | when a worker starts, after a growing delay |
 * | that step has `maxTries: 1`, or a step's result cannot be stored | when you raise `version`; the step runs again, within its `maxRuns` |
 * | it keeps crashing its workers | when you raise `version` |
 * | it has a higher `version` than any worker, as after a rollback | when a worker has at least that version |
 *
 * If the corrected code would skip a step that has already run, such as a refund that the bug triggered, the run stays
 * held until you call `fail` or `resume`.
 */
export interface RunHold {
  readonly reason: string;
  /** The step at which the code diverges from the journal. */
  readonly step?: string | undefined;
  /** The first five frames of what the code has thrown. */
  readonly stack?: string | undefined;
  readonly sinceMs: number;
}

/** A run that would be held, as `workflow.check` lists it. */
export interface RunMismatch extends Omit<RunHold, 'sinceMs'> {
  readonly id: string;
  /** The mismatch may depend on the result of a step with `added: true`, which a check does not call. */
  readonly uncertain?: true;
}

/** An attempt of a step that is under way. */
export interface RunningStep {
  readonly name: string;
  /** The number of the attempt, from 1. */
  readonly tries: number;
  readonly startedMs: number;
  readonly ageMs: number;
  /** The process that is executing the run. */
  readonly worker?: string | undefined;
}

/** A run in a list. Times are in milliseconds since 1970. */
export interface RunSummary {
  readonly id: string;
  readonly state: RunState;
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  readonly group?: string | undefined;
  /** Why it has failed, in up to 200 characters. */
  readonly reason?: string | undefined;
  /** Set while it is held. Its `state` is then `running`. */
  readonly held?: RunHold | undefined;
}

/** What is known about a run. */
export interface RunInfo<Input = unknown, Result = unknown> extends Omit<RunSummary, 'reason'> {
  readonly input: Input;
  /** The run has been cancelled, and has not undone its steps yet. */
  readonly cancelling?: boolean | undefined;
  readonly result?: Result | undefined;
  readonly error?: RunFailure | undefined;
  readonly parent?: { readonly workflow: string; readonly id: string } | undefined;
  /** The highest version of the code that has worked on it, unless that is 0. */
  readonly version?: number | undefined;
}

/** A run with its journal. */
export interface RunDetails<Input = unknown, Result = unknown> extends RunInfo<Input, Result> {
  /**
   * The run's steps, in the order in which they began. A step appears once its first attempt has ended, or once it
   * waits.
   */
  readonly steps: readonly StepInfo[];
  /** The attempts that have been running for half a second or longer, if there are any: the oldest twelve. */
  readonly running?: readonly RunningStep[] | undefined;
  /** The events that it has not received yet, the oldest first. */
  readonly events: readonly { readonly name: string; readonly sentMs: number; readonly value: unknown }[];
}

/** A step in the journal of a run. */
export interface StepInfo {
  readonly name: string;
  /** How many waits have had this name before it. */
  readonly count: number;
  readonly kind: 'step' | 'transaction' | 'sleep' | 'event' | 'child' | 'race';
  /** `waiting`: for its time, its event, its child or its next attempt. `abandoned`: the run no longer waits for it. */
  readonly state: 'waiting' | 'done' | 'failed' | 'timedOut' | 'abandoned';
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  /** When its sleep, its timeout or the pause before its next attempt ends. */
  readonly untilMs?: number | undefined;
  /** For a step or a transaction: the attempts that have counted. */
  readonly tries?: number | undefined;
  /** Its result, or the value of its event. */
  readonly value?: unknown;
  /** The error of the step's last failed attempt. */
  readonly error?: RunFailure | undefined;
  /** The events that it waits for, and the one that it has received. */
  readonly events?: readonly string[] | undefined;
  readonly event?: string | undefined;
  readonly child?: { readonly workflow: string; readonly id: string } | undefined;
  /** For a race: the branch that has won. */
  readonly winner?: string | undefined;
}
