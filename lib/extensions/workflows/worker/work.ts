import { LinkedSignal } from '../../../client/calls/linked-signal.ts';
import {
  callback,
  checkOptions,
  MAX_TIMER_MS,
  type Rules,
  signal as abortSignal,
  wholeNumber,
} from '../../../util/check-options.ts';
import { replayChecks } from '../../../util/replay-checks.ts';
import { pause } from '../../../util/runtime.ts';
import { warnOnce } from '../../../util/warn-once.ts';
import { inOwnContext } from '../../../util/own-context.ts';
import { describeFailure } from '../../../util/describe-failure.ts';
import { hasCode } from '../../../data/queues/client/retry-command.ts';
import { JobQueue } from '../../../data/queues/client/job-queue.ts';
import type { Job } from '../../../data/queues/client/job.ts';
import { ClosedClientGrace } from '../../../data/queues/client/worker/closed-client-grace.ts';
import { MAX_LEASE_MS } from '../../../data/queues/limits.ts';
import type { Definition } from '../client/definition.ts';
import type { RunStore } from '../client/run-store.ts';
import { describeRun } from '../errors.ts';
import { type RunJob, type UpkeepJob, upkeepName } from '../layout.ts';
import type { WorkflowWorkOptions } from '../types.ts';
import type { Transact, WorkerContext } from './context.ts';
import { announceCode } from './deployment/deployments.ts';
import { FailureCount } from './failure-count.ts';
import { watchHeldRuns } from './deployment/held-runs.ts';
import { RunLost } from './execution/journal.ts';
import { watchJobs } from './upkeep/lost-jobs.ts';
import { handleRunJob } from './jobs/run-job.ts';
import { handleUpkeep, onFailedJob, reviveUpkeep } from './upkeep/upkeep.ts';

const CONCURRENCY = 16;
const RESTART_MS = 5000;
const RULES: Rules<WorkflowWorkOptions> = {
  concurrency: wholeNumber(1),
  leaseMs: wholeNumber(1, MAX_LEASE_MS),
  closeGraceMs: wholeNumber(0, MAX_TIMER_MS),
  signal: abortSignal,
  onError: callback,
  onFailed: callback,
};

/** See `Workflow.work`. If one of its two queue workers ends with an error, so does the other. */
export async function workOnRuns(
  store: RunStore,
  definition: Definition,
  transact: Transact,
  options: WorkflowWorkOptions,
): Promise<void> {
  checkOptions(options, RULES);
  warnOfPlainRace(definition);
  const {
    concurrency = CONCURRENCY,
    leaseMs,
    closeGraceMs,
    onError = warner(store.workflow),
    onFailed,
  } = options;
  const tell = inOwnContext<Parameters<typeof onError>, unknown>(onError);
  const stop = new LinkedSignal(options.signal);
  const { signal } = stop;
  let failure: { readonly error: unknown } | undefined;
  const fail = (error: unknown): void => {
    failure ??= { error };
    stop.abort();
  };
  let hasStalled = false;
  const context: WorkerContext = {
    store,
    definition,
    transact,
    onFailed,
    startedMs: store.wallNow(),
    closedClients: new ClosedClientGrace(store.calls),
    failures: new FailureCount(store),
    replayCheck: () =>
      replayChecks.size === 0 ? undefined : replayChecks.get(store.calls.clusterId?.() ?? ''),
    onStall: (error, id) => {
      if (!hasStalled) context.onError(error, { id });
      hasStalled = true;
    },
    // An error in `onError` must not end the worker, or a run whose error cannot be logged would end each
    // worker in turn.
    onError: (error, where) => {
      new Promise((resolve) => resolve(tell(error, where))).catch((thrown: unknown) =>
        warner(store.workflow)(
          new AggregateError([thrown, error], 'the onError callback threw an error'),
          where,
        ),
      );
    },
  };
  const onJobError = (error: unknown, { value }: Job): void => {
    // These errors only mean that the job now belongs to another worker, or is gone.
    if (!(error instanceof RunLost) && !hasCode(error, 'CONFLICT', 'NOT_FOUND'))
      context.onError(error, { id: (value as Partial<RunJob> | null)?.run });
  };
  const common = { leaseMs, closeGraceMs, signal, onError: onJobError };
  const endAnnouncing = announceCode(context);
  const endWatching = watchJobs(context);
  const endReviewing = watchHeldRuns(context);
  const { failures } = context;
  let leaving: Promise<unknown> | undefined;
  const leave = async (): Promise<void> => {
    endWatching();
    endReviewing();
    await (leaving ??= Promise.allSettled([endAnnouncing(), failures.close()]));
  };
  // Leave before the client closes, or it would drop this last command.
  const removeHook = store.calls.beforeClose?.(leave);
  // Restarts a queue worker after `DATA_LOST`. It ends if it cannot take jobs for a minute, but their page
  // may still become readable.
  const keepUp = async (work: () => Promise<void>): Promise<void> => {
    do {
      try {
        await work();
        return;
      } catch (error) {
        if (!hasCode(error, 'DATA_LOST')) throw error;
        context.onError(error, {});
        await pause(store.calls.runtime, RESTART_MS, signal);
      }
    } while (!signal.aborted);
  };
  await Promise.all([
    keepUp(() =>
      new JobQueue<RunJob>(store.calls, store.name).work((job) => handleRunJob(context, job), {
        ...common,
        concurrency,
        onFailed: onFailedJob(context),
      }),
    ).catch(fail),
    keepUp(() =>
      new JobQueue<UpkeepJob>(store.calls, upkeepName(store.workflow)).work(
        (job) => handleUpkeep(context, job),
        {
          ...common,
          concurrency: Math.max(concurrency, CONCURRENCY),
          onFailed: reviveUpkeep(context),
        },
      ),
    ).catch(fail),
  ]);
  stop.unlink();
  await leave();
  removeHook?.();
  if (failure !== undefined) throw failure.error;
}

/**
 * Searches the source text, because the call cannot be detected at run time: its arguments are mostly
 * promises of the program's own functions.
 */
function warnOfPlainRace({ code, label }: Definition): void {
  const found = /\bPromise\.(?:race|any)(?=\()/.exec(String(code))?.[0];
  if (found === undefined) return;
  warnOnce(
    'CORDWOOD_WORKFLOW_RACE',
    `${label} uses ${found}. To race steps, use run.race instead; otherwise a deployment can ` +
      'change the winner of a race that has been decided. Inside a single step the call is ' +
      'safe: move it into a separate function to silence this warning',
  );
}

function warner(workflow: string): WorkerContext['onError'] {
  return (error, { id, step }) => {
    const run = id === undefined ? `the workflow ${JSON.stringify(workflow)}` : describeRun(workflow, id);
    const where = step === undefined ? run : `the step ${JSON.stringify(step)} of ${run}`;
    process.emitWarning(`${where} encountered an error: ${describeFailure(error)}`, {
      code: 'CORDWOOD_WORKFLOW_ERROR',
      detail: 'Pass an onError callback to work() to handle these errors yourself.',
    });
  };
}
