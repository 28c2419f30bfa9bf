import { messageOf } from '../../../../../protocol/errors.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { call, unlessNotFound } from '../../../../client/part-calls.ts';
import { pause } from '../../../../util/runtime.ts';
import { UnrecoverableError } from '../../../../data/queues/client/failure.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import type { JobDetails, JobInfo } from '../../../../data/queues/client/job-types.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { Queues } from '../../../../data/queues/operations.ts';
import { lossOf, lostRun, onlyJobLeft } from '../../errors.ts';
import { type Head, isKnownFormat, type RunJob } from '../../layout.ts';
import { checkSize, MAX_VALUE_BYTES } from '../../limits.ts';
import { checkArrival, isRefusal } from '../execution/arrivals.ts';
import { carryEvents } from './carry-events.ts';
import { bury, conclude, failRun } from './conclude.ts';
import type { WorkerContext } from '../context.ts';
import { hasNewerWorkers } from '../deployment/deployments.ts';
import { type Ending, NO_STEP, storable } from '../replay/ending.ts';
import { Execution } from '../execution/execution.ts';
import { mustWait } from '../deployment/holding.ts';
import { endsRollback, isNewerRun, isTooOldFor, rollbackHold } from '../deployment/rollback.ts';
import { Journal, RunLost } from '../execution/journal.ts';
import { postpone } from './postpone.ts';
import { prepare } from './prepare.ts';
import { callCode } from '../execution/run.ts';
import { testedEnding } from './tested-ending.ts';
import { verdictOn } from '../deployment/verdict.ts';

/** The delays with which a run is left to workers with newer code, and to those with a newer library. */
const NEWER_CODE_MS = 250;
const NEWER_FORMAT_MS = 5000;

/**
 * Handles one job of a run. It settles the job itself, mostly in a transaction, or throws. If it merely returned, the worker
 * would acknowledge the job, and nothing would ever continue the run.
 */
export async function handleRunJob(context: WorkerContext, job: Job<RunJob>): Promise<void> {
  if (typeof (job.value as Partial<RunJob> | null)?.run !== 'string')
    throw new UnrecoverableError(
      'this job does not belong to a workflow run: start runs with workflow.start, not with push',
    );
  const journal = new Journal(context, job);
  try {
    await advanceRun(context, journal);
  } catch (error) {
    // Postpone instead of failing, because unreadable data may return when a file or a member does.
    if (!hasCode(error, 'DATA_LOST', 'BUSY', 'TIMEOUT')) throw error;
    await postpone(context, job, error);
  }
  if (journal.restMs > 0) await pause(context.store.calls.runtime, journal.restMs, job.workerStopped);
}

async function advanceRun(context: WorkerContext, journal: Journal): Promise<void> {
  const { job, id, store } = journal;
  let isRetry = false;
  for (let isFirst = true; ; isFirst = false) {
    await journal.load();
    const { head } = journal;
    isRetry ||= head?.retryFrom !== undefined;
    journal.isResumed ||= head?.isResumed === true;
    if (head !== undefined && !isKnownFormat(head.format)) return job.giveBack(NEWER_FORMAT_MS);
    if (isFirst) await journal.checkUnstarted(context.definition.version);
    // Report the missing head here. If the run's entry in the lists is lost too, nothing else would.
    if (head === undefined && job.value.isParked === true)
      context.onError(onlyJobLeft(store.workflow, id), { id });
    if (head?.state === 'failed' && head.failedJob === undefined) {
      // The failed run was restored from a backup. Fail this job, or no alert would show the failure.
      await journal.changeHead((edit) => edit.replaceHead(head, { ...head, failedJob: job.id }));
      return bury(job, head);
    }
    if (head?.state === 'failed' && head.failedJob === job.id) {
      if (head.isLost === true || !(await wasRetried(journal))) return bury(job, head);
      await journal.changeHead((edit) => edit.reopen(head));
    } else if (head?.state === 'failed' && (await hasLostItsJob(journal, head))) {
      await journal.changeHead((edit) => edit.replaceHead(head, { ...head, failedJob: job.id }));
      return bury(job, head);
    } else if (head?.state !== 'running') return job.ack();
    else if (journal.missing !== undefined) return stopLost(context, journal);
    else if (
      isNewerRun(context.definition, head) &&
      (await journal.retryCall(() => hasNewerWorkers(context)))
    )
      return job.giveBack(NEWER_CODE_MS);
    else if (isTooOldFor(context.definition, head)) {
      const found = (await journal.retryCall(() => verdictOn(context, id)))?.hold;
      return conclude(context, journal, found ?? rollbackHold(context.definition, head, undefined));
    } else if (endsRollback(context.definition, head))
      await journal.changeHead((edit) =>
        edit.replaceHead(head, { ...head, held: head.held!.rollback!.earlier }),
      );
    else if (mustWait(context, head)) return journal.commit((edit) => edit.park(job, head, Infinity));
    else {
      const outcome = await prepare(context, journal, head);
      if (outcome === 'ready') break;
      if (outcome !== 'changed') return conclude(context, journal, outcome);
    }
  }
  const refusal = await checkInput(context, journal);
  if (refusal !== null) return conclude(context, journal, refusal);
  await conclude(context, journal, await execute(context, journal), isRetry);
}

async function execute(context: WorkerContext, journal: Journal): Promise<Ending> {
  const { definition } = context;
  const execution = new Execution(context, journal, async () => {
    const verdict = await journal.retryCall(() => verdictOn(context, journal.id));
    return verdict?.added ?? new Set();
  });
  execution.run(() => callCode(execution, execution));
  let ending = await execution.ended;
  if (ending.kind === 'continued') ending = await carryEvents(execution, ending);
  ending = await storable(definition, ending);
  const check = context.replayCheck();
  return check === undefined ? ending : testedEnding(check, execution, ending);
}

/** Fails a run without calling its code, which would repeat the steps that are missing. */
async function stopLost(context: WorkerContext, journal: Journal): Promise<void> {
  const { id, job, store, head, input } = journal;
  const error = lossOf(store.workflow, journal.missing!);
  const end = { endedMs: journal.nowMs, error, failedJob: job.id, isLost: true } as const;
  await journal.changeHead((edit) => failRun(context, edit, id, head!, input, end));
  context.onError(lostRun(store.workflow, id, error), { id });
  return bury(job, { ...head!, error });
}

/**
 * Whether a failed run's job is gone. If a worker dies just before it fails the job, a pending wake-up
 * replaces the job.
 */
async function hasLostItsJob(journal: Journal, { failedJob: id }: Head): Promise<boolean> {
  if (id === undefined) return false;
  const { calls, name } = journal.store;
  const read = (): Promise<unknown> =>
    call<JobInfo>(calls, Queues.job, { name, id }, undefined).catch(unlessNotFound);
  return (await journal.retryCall(read)) === undefined;
}

/**
 * Returns the ending of a run whose input does not fit the schema; null if it does. Runs that have steps are
 * not checked.
 */
async function checkInput(
  { definition: { schema, label } }: WorkerContext,
  journal: Journal,
): Promise<Ending | null> {
  const head = journal.head!;
  if (schema === undefined || head.isChecked === true || journal.steps > 0) return null;
  let input: unknown;
  try {
    input = await checkArrival(schema, journal.input, label);
    checkSize('the input of a run', encodeValue(input), MAX_VALUE_BYTES);
  } catch (error) {
    if (isRefusal(error) && journal.isResumedAt(undefined))
      return { kind: 'failed', error, retryFrom: NO_STEP };
    const reason = isRefusal(error)
      ? `its input does not fit the schema: ${messageOf(error)}. The run is ` +
        'retried by a new worker; if the input is wrong, fail the run'
      : `the schema of its input threw an error: ${messageOf(error)}. The run is retried by a new worker, or after resume`;
    return { kind: 'held', reason, error, awaits: 'a new worker' };
  }
  await journal.changeHead((edit) => {
    edit.replaceHead(head, { ...head, isChecked: true, hasInput: edit.putInput(input) });
  });
  await journal.load();
  if (journal.head === undefined || journal.missing !== undefined) throw new RunLost();
  return null;
}

/** Whether an operator has retried the failed job. Otherwise its worker has stopped just before it could fail the job. */
async function wasRetried({ job, store }: Journal): Promise<boolean> {
  const { attempts } = await call<JobDetails>(
    store.calls,
    Queues.inspect,
    { name: store.name, id: job.id },
    undefined,
  );
  const last = attempts.findLast(({ outcome }) => outcome !== 'running');
  return job.tries === 1 && (last?.outcome === 'failed' || last?.outcome === 'lost');
}
