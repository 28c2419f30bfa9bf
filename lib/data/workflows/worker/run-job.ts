import { badArgument } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { call, unlessNotFound } from '../../../client/part-calls.ts';
import { activeTraceparent } from '../../../util/open-telemetry.ts';
import { typed } from '../../../util/schema-types.ts';
import { sendChecked } from '../../../util/standard-schema.ts';
import { isOutage, UnrecoverableError } from '../../queues/client/failure.ts';
import { hasCode } from '../../queues/client/insist.ts';
import type { JobDetails, JobInfo } from '../../queues/client/job-types.ts';
import type { Job } from '../../queues/client/job.ts';
import { Queues } from '../../queues/operations.ts';
import { cancelChildren, clearInPieces } from '../client/run-changes.ts';
import type { RunEdit } from '../client/run-edit.ts';
import { infoOf } from '../client/run-reads.ts';
import {
  adviceAtDeadEnd,
  describeFailure,
  describeRun,
  failureOf,
  lossOf,
  lostRun,
  onlyJobLeft,
  StepError,
} from '../errors.ts';
import {
  hasFailed,
  type Head,
  isKnownFormat,
  lowestVersionOf,
  parsePlace,
  type RunJob,
  type StepRecord,
} from '../layout.ts';
import { checkSize, MAX_VALUE_BYTES } from '../limits.ts';
import { checkArrival } from './arrivals.ts';
import { retryChild, unheardFailures } from './children.ts';
import type { WorkerContext } from './context.ts';
import { isForNewerCode, wakeTime } from './deployments.ts';
import { checkContinuation } from './early-continuation.ts';
import { nextPlace } from './steps/empty-waits.ts';
import type { Ending } from './ending.ts';
import { Execution } from './execution.ts';
import { Journal, RunLost } from './journal.ts';
import { postpone } from './postpone.ts';
import { Run } from './run.ts';

/** The delays with which a run is left to workers with newer code, and to those with a newer library. */
const NEWER_CODE_MS = 250;
const NEWER_FORMAT_MS = 5000;
const MAX_ABANDONED = 100;
const RESET_AT_ONCE = 500;
/** With the ends of their children and all marks, no more than a transaction may clear. */
const CLEARED_AT_ONCE = 2500;
/** Calls of `onFailed` that hang must not keep the slots in which parents are told of their children. */
const REPORT_LIMIT_MS = 300_000;
/** No failed step is repeated. */
const NONE = Number.MAX_SAFE_INTEGER;

/**
 * Handles one job of a run. It settles the job itself, mostly in a transaction, or throws. If it merely returned, the worker
 * would acknowledge the job, and nothing would ever continue the run.
 */
export async function handleRunJob(context: WorkerContext, job: Job<RunJob>): Promise<void> {
  if (typeof (job.value as Partial<RunJob> | null)?.run !== 'string')
    throw new UnrecoverableError(
      'this is not the job of a run: start runs with workflow.start, not with push',
    );
  try {
    await carryOut(context, new Journal(context, job));
  } catch (error) {
    // Data that cannot be read may come back with a file or a member.
    if (!hasCode(error, 'DATA_LOST', 'BUSY', 'TIMEOUT')) throw error;
    await postpone(context, job, error);
  }
}

async function carryOut(context: WorkerContext, journal: Journal): Promise<void> {
  const { job, id, store } = journal;
  let isRetry = false;
  for (;;) {
    await journal.load();
    const { head } = journal;
    isRetry ||= head?.retryFrom !== undefined;
    journal.checksCourse ||= head?.checksCourse === true;
    if (head !== undefined && !isKnownFormat(head.format)) return job.giveBack(NEWER_FORMAT_MS);
    // If its entry in the lists is lost too, nothing else tells of it.
    if (head === undefined && job.value.isParked === true)
      context.onError(onlyJobLeft(store.workflow, id), { id });
    if (head?.state === 'failed' && head.failedJob === undefined) {
      // It has been restored from a backup, and no alert would know of it.
      await changeHead(journal, (edit) => edit.replaceHead(head, { ...head, failedJob: job.id }));
      return bury(job, head);
    }
    if (head?.state === 'failed' && head.failedJob === job.id) {
      if (head.isLost === true || !(await wasRetried(journal))) return bury(job, head);
      await changeHead(journal, (edit) => edit.reopen(head));
    } else if (head?.state === 'failed' && (await hasLostItsJob(journal, head))) {
      await changeHead(journal, (edit) => edit.replaceHead(head, { ...head, failedJob: job.id }));
      return bury(job, head);
    } else if (head?.state !== 'running') return job.ack();
    else if (journal.missing !== undefined) return stopLost(context, journal);
    else if (await isForNewerCode(context, journal)) return job.giveBack(NEWER_CODE_MS);
    else if (!(await prepare(context, journal, head))) break;
  }
  const refusal = await checkInput(context, journal);
  if (refusal !== null) return conclude(context, journal, refusal);
  const execution = new Execution(journal);
  const { code, schema } = context.definition;
  execution.run(() => code!(new Run(context, execution), typed(schema, journal.input)));
  let ending = await execution.ended;
  const error = ending.kind === 'continued' ? checkContinuation(context, execution) : null;
  if (error !== null) ending = { kind: 'failed', error, retryFrom: NONE, earlyContinuation: 'refused' };
  if (ending.kind !== 'broken') warnOfNames(context, execution);
  await conclude(context, journal, ending, isRetry);
}

/** Fails a run without calling its code, which would repeat the steps that are missing. */
async function stopLost(context: WorkerContext, journal: Journal): Promise<void> {
  const { id, job, store, head, input } = journal;
  const error = lossOf(store.workflow, journal.missing!);
  const end = { endedMs: journal.nowMs, error, failedJob: job.id, isLost: true } as const;
  await changeHead(journal, (edit) => failRun(context, edit, id, head!, input, end));
  context.onError(lostRun(store.workflow, id, error), { id });
  return bury(job, { ...head!, error });
}

/** If a worker dies just before it fails the job, a wake-up that has come meanwhile replaces that. */
async function hasLostItsJob(journal: Journal, { failedJob: id }: Head): Promise<boolean> {
  if (id === undefined) return false;
  const { calls, name } = journal.store;
  const read = (): Promise<unknown> =>
    call<JobInfo>(calls, Queues.job, { name, id }, undefined).catch(unlessNotFound);
  return (await journal.insist(read)) === undefined;
}

/** Returns the failure of a run whose input does not fit; null if it does. A new schema leaves runs alone that have begun. */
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
    return { kind: 'failed', error, retryFrom: NONE };
  }
  await changeHead(journal, (edit) => {
    edit.replaceHead(head, { ...head, isChecked: true, hasInput: edit.putInput(input) });
  });
  await journal.load();
  if (journal.head === undefined || journal.missing !== undefined) throw new RunLost();
  return null;
}

function warnOfNames({ onError }: WorkerContext, { changing, names, journal }: Execution): void {
  for (const [step, message] of [...changing.doubts(), ...names.doubts()])
    onError(badArgument(new TypeError(message)), { id: journal.id, step });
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

/** A failed run is a failed job too, so that the alerts and tools of the queues see it. */
async function bury(job: Job<RunJob>, { error }: Head): Promise<void> {
  await job.fail(describeFailure(error!), { final: true }).catch((cause: unknown) => {
    throw new RunLost(cause);
  });
}

/** Makes the changes that must come before the code runs. Resolves to whether there were any. */
async function prepare({ definition, store }: WorkerContext, journal: Journal, head: Head): Promise<boolean> {
  const { id, job, keys, records } = journal;
  const { round = 0 } = head;
  const isRetry = head.retryFrom !== undefined || head.retrySteps !== undefined;
  const earlier =
    round === 0 ? undefined : [...records.keys()].find((place) => !place.startsWith(`${round}/`));
  if (earlier !== undefined) {
    const prefix = `${keys.steps}${parsePlace(earlier).round}/`;
    for (const each of [keys.markOf(prefix), prefix])
      await journal.insist(() => clearInPieces(store, id, each, (edit) => edit.requireJob(job)));
    return true;
  }
  const highest = Math.max(head.version ?? 0, definition.version);
  // Not the first version: after a rollback, the older code has taken its own course with the run.
  const lowest = Math.min(journal.steps === 0 ? Infinity : lowestVersionOf(head), definition.version);
  // A run that was started without a span would otherwise join the trace of whoever wakes it.
  const traceparent = head.traceparent ?? activeTraceparent();
  const hasVersions = highest === (head.version ?? 0) && lowest === lowestVersionOf(head);
  if (!isRetry && hasVersions && traceparent === head.traceparent) return false;
  if (isRetry) await resetFailed(journal, head);
  await changeHead(journal, (edit) =>
    edit.replaceHead(head, {
      ...head,
      traceparent,
      version: highest || undefined,
      lowestVersion: lowest === highest ? undefined : lowest,
      retryFrom: undefined,
      retrySteps: undefined,
      checksCourse: undefined,
    }),
  );
  return true;
}

async function resetFailed(journal: Journal, { retryFrom = Infinity, retrySteps = [] }: Head): Promise<void> {
  // The losers of a race begin nothing again, and a replay must give them the failures that they had got.
  const lost = new Set([...journal.records.values()].flatMap((record) => record.lost ?? []));
  // A wait that began again at an earlier place would miss the event that the later one has got.
  const isFollowed = (place: string): boolean => journal.records.has(nextPlace(place));
  const isReset = ([place, record]: [string, StepRecord]): boolean =>
    hasFailed(record) &&
    !lost.has(place) &&
    ((record.order! >= retryFrom && !isFollowed(place)) || retrySteps.includes(parsePlace(place).name));
  // The code may have answered a failure that stays by undoing the work of the children that it had begun before.
  const lastKept = [...journal.records]
    .filter((entry) => hasFailed(entry[1]) && !isReset(entry))
    .reduce((last, [, { order }]) => Math.max(last, order!), 0);
  const all = [
    ...[...journal.records].filter(isReset),
    ...unheardFailures(journal).filter(([place, { after = 0 }]) => !lost.has(place) && after >= lastKept),
  ];
  for (let at = 0; at < all.length; at += RESET_AT_ONCE)
    await Promise.all(
      all
        .slice(at, at + RESET_AT_ONCE)
        .map(([place, record]) =>
          record.child === undefined
            ? journal.commit((edit) => edit.deletePart(journal.keys.steps + place))
            : retryChild(journal, place, record),
        ),
    );
}

function changeHead(journal: Journal, change: (edit: RunEdit) => void): Promise<void> {
  return journal.commit((edit) => {
    edit.requireHead(journal.headRevision);
    change(edit);
  });
}

/** Stores how an execution has ended, and settles the job. */
async function conclude(
  context: WorkerContext,
  journal: Journal,
  ending: Ending,
  isRetry = false,
): Promise<void> {
  const { job, keys, store, id } = journal;
  const head = journal.head!;
  switch (ending.kind) {
    case 'broken':
      throw ending.error;
    case 'parked': {
      const runAt = await wakeTime(context, journal, ending.runAt);
      const abandoned = [...journal.records]
        .filter(([, { state }]) => state === 'waiting')
        .slice(0, MAX_ABANDONED);
      return journal.commit((edit) => {
        for (const { place, record } of ending.unsaved) edit.putPart(head, keys.steps + place, record!);
        for (const [place, record] of abandoned)
          edit.putPart(head, keys.steps + place, { ...record, state: 'abandoned' });
        edit.park(job, head, runAt);
      });
    }
    case 'failed': {
      const { error, retryFrom, earlyContinuation } = ending;
      if (isOutage(error)) throw error;
      const deadEnd = ending.deadEnd && { code: context.definition.hash, steps: ending.deadEnd };
      let failure = failureOf(error);
      if (isRetry && deadEnd !== undefined) {
        // The error of its parent repeats this.
        const whom = head.parent
          ? `: first ${describeRun(store.workflow, id)}, and then its parent without it`
          : '';
        failure = { ...failure, message: `${failure.message} (${adviceAtDeadEnd(deadEnd.steps)}${whom})` };
      }
      const failed = { error: failure, failedJob: job.id, retryFrom, deadEnd, earlyContinuation };
      await changeHead(journal, (edit) =>
        failRun(context, edit, id, head, journal.input, { endedMs: journal.nowMs, ...failed }),
      );
      if (!(error instanceof StepError)) context.onError(error, { id });
      return bury(job, { ...head, ...failed });
    }
    case 'done': {
      const { result } = ending;
      const fault = faultOf('the result of a run', result);
      if (fault !== null) return conclude(context, journal, fault);
      return changeHead(journal, (edit) => {
        edit.runs.ack(job, undefined);
        endRun(
          context,
          edit,
          head,
          { state: 'done', endedMs: journal.nowMs, result },
          journal.openChildren > 0,
        );
      });
    }
    case 'continued': {
      const { schema, label } = context.definition;
      let { input } = ending;
      try {
        if (schema !== undefined)
          input = await sendChecked(schema, [input], label, async ([checked]) => checked);
      } catch (error) {
        return conclude(context, journal, { kind: 'failed', error, retryFrom: NONE });
      }
      const fault = faultOf('the input of a run', input);
      if (fault !== null) return conclude(context, journal, fault);
      if (journal.openChildren > 0) await journal.insist(() => cancelChildren(store, id, head));
      const { round = 0 } = head;
      return changeHead(journal, (edit) => {
        edit.replaceHead(head, {
          ...head,
          round: round + 1,
          isChecked: true,
          earlyContinuation: undefined,
          hasInput: edit.putInput(input),
        });
        for (const [i, event] of (ending.unread ?? []).entries())
          edit.putPart(head, `${keys.inbox}carried/${round}/${String(i).padStart(5, '0')}`, event);
        // The next execution removes a journal that is too long for this.
        if (journal.steps <= CLEARED_AT_ONCE) edit.clearParts(`${keys.steps}${round}/`);
        if (journal.openChildren > 0 && journal.steps <= CLEARED_AT_ONCE)
          edit.clearParts(`${keys.inbox}child/`);
        edit.park(job, head, 0);
      });
    }
  }
}

/** Returns the failure of a run whose value cannot be stored; null if it can. */
function faultOf(what: string, value: unknown): Ending | null {
  try {
    // Within a record, it lies one level deeper.
    if (encodeValue([value]).length > MAX_VALUE_BYTES) checkSize(what, encodeValue(value), MAX_VALUE_BYTES);
    return null;
  } catch (error) {
    return { kind: 'failed', error, retryFrom: NONE };
  }
}

/** The children of a failed run go on, because a retry would wait for them again. Its report is part of the commit. */
export function failRun(
  context: WorkerContext,
  edit: RunEdit,
  id: string,
  head: Head,
  input: unknown,
  end: Partial<Head> & { readonly endedMs: number },
): void {
  const info = infoOf(id, endRun(context, edit, head, { ...end, state: 'failed' }), input);
  edit.upkeep.push({ task: 'report', run: id, info }, { timeLimitMs: REPORT_LIMIT_MS });
}

/** Returns the new head. */
function endRun(
  { definition }: WorkerContext,
  edit: RunEdit,
  head: Head,
  end: Partial<Head> & { readonly endedMs: number },
  hasChildren = false,
): Head {
  const ended = { ...head, ...end, endedMs: Math.max(end.endedMs, head.startedMs) };
  edit.replaceHead(head, ended);
  if (hasChildren || head.parent !== undefined) edit.plan('close');
  else edit.plan('expire', definition.keepMs);
  return ended;
}
