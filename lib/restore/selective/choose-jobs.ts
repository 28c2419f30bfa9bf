import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { Client } from '../../client/client.ts';
import { toStderr } from '../../command-line/numbers.ts';
import type { CopySource, JobChoice, JobId } from '../../operations/data-copy.ts';
import { counted, oneLine } from '../../util/text.ts';
import type { Item } from '../copy/copy-sender.ts';
import type { Receipts } from '../copy/receipts.ts';
import { EndedJobs } from '../copy/ended-jobs.ts';
import { visitCommands } from '../replay/logged-commands.ts';
import type { JobReplay, JobsByQueue } from './job-replay.ts';
import type { LaterLog } from './later-log.ts';

export interface JobFacts {
  readonly client: Client;
  readonly source: CopySource;
  readonly namespace: string;
  /** See `CopyRecords`. */
  readonly receipts: Receipts | null;
  /** Null for a file. */
  readonly later: LaterLog | null;
  /** The logs of the restored clusters through which the running cluster has inherited `source`. Its own is the last. */
  readonly successors: readonly LaterLog[];
  readonly replay: JobReplay;
  /** See `CopyOptions.isInPlace`. */
  readonly isInPlace: boolean;
  /** Whether the copy gets another name, so that the original's workers do not see it. */
  readonly isBeside: boolean;
  /** Whether the operator wants finished jobs, too. */
  readonly repeats: boolean;
}

/** The jobs of a backup's queue of which the running cluster knows nothing. */
interface Missing {
  readonly ids: Set<JobId>;
  /** Those that had failed at the restore point. They are restored as failed jobs, and so do not run. */
  readonly failed: Set<JobId>;
  /** Those for which the later log has a failed attempt, and those for which it has a cancellation. */
  readonly attempted: Set<JobId>;
  readonly cancelled: Set<JobId>;
}

/**
 * Sets `jobs` of each queue among `items`. A job that the running queue lacks keeps its last recorded outcome: it is skipped if
 * it has succeeded, and does not run if it has failed permanently. Every other job is restored. The running queue is queried
 * before the log is read: in the other order, a job that finishes in between would be in neither.
 *
 * @returns warnings about jobs that are restored although they may have finished
 */
export async function chooseJobs(items: readonly Item[], facts: JobFacts): Promise<string[]> {
  const missing = new Map<Item, Missing>();
  for (const item of items.filter(({ copy }) => copy.jobs !== undefined)) {
    const jobs = await compare(item, (item.jobs = { live: new Set(), spent: new Set() }), facts);
    if (jobs.ids.size > 0 && !facts.repeats && !facts.isBeside) missing.set(item, jobs);
  }
  const doubts = new Set<string>();
  const traced = await traceJobs(missing, facts, doubts);
  for (const [item, jobs] of missing)
    for (const doubt of await settle(item, jobs, traced.get(item), facts)) doubts.add(doubt);
  for (const { jobs, notes } of items)
    if (jobs?.spent.size)
      notes.push(
        `skipped, because already finished or restored earlier: ${jobsText([...jobs.spent])}. ` +
          'Use --repeat-jobs to restore these jobs too',
      );
  return [...doubts];
}

function jobsText(ids: readonly JobId[]): string {
  return `${counted(ids.length, 'job')} (${idsText(ids)})`;
}

function idsText(ids: readonly JobId[]): string {
  return oneLine(`${ids.slice(0, 10).join(', ')}${ids.length > 10 ? ', …' : ''}`);
}

async function compare(
  item: Item,
  { live, spent }: JobChoice,
  { client, isInPlace, receipts, repeats, source }: JobFacts,
): Promise<Missing> {
  const tracking = item.copy.jobs!;
  const hasJobs = await item.copy.exists(client, item.as);
  // A queue that is gone has taken the copies of an earlier restore with it.
  const hasReceipts = !repeats && (hasJobs || (await tracking.isThere(client, item.as)));
  const restored = hasReceipts ? await receipts?.read(item) : null;
  const missing: Missing = { ids: new Set(), failed: new Set(), attempted: new Set(), cancelled: new Set() };
  try {
    for await (const { id, isFailed, isLive } of tracking.compare(
      source,
      item.name,
      isInPlace && hasJobs ? client : null,
    )) {
      (isLive ? live : restored?.has(id) === true ? spent : missing.ids).add(id);
      if (isFailed) missing.failed.add(id);
    }
  } catch (error) {
    // The copy will end at the same gap.
    if (!(error instanceof UnreadablePage)) throw error;
  }
  return missing;
}

/** Follows the jobs through every history after the restore point. Resolves to those whose record reaches the present. */
async function traceJobs(
  queues: ReadonlyMap<Item, Missing>,
  facts: JobFacts,
  doubts: Set<string>,
): Promise<JobsByQueue> {
  const { client, later, replay, source, successors } = facts;
  if (later === null || queues.size === 0) return new Map();
  const isCurrent = await (successors.at(-1) ?? later).isCurrent();
  const missing: JobsByQueue = new Map(Array.from(queues, ([item, { ids }]) => [item, ids]));
  await markEnded(later, source, missing, { queues, facts, doubts }).catch(withAdvice);
  let traced = missing;
  for (const log of [later, ...successors]) {
    if ([...missing.values()].every(({ size }) => size === 0)) break;
    try {
      if (log !== later)
        traced = await replay.withInherited(log, source, missing, (start, inherited) =>
          markEnded(log, start, inherited, { queues, facts, doubts }),
        );
      const runnable = new Map<Item, Set<JobId>>();
      for (const [item, ids] of traced) {
        const open = [...ids].filter((id) => !queues.get(item)!.failed.has(id));
        if (open.length > 0 && item.copy.jobs!.failures !== undefined) runnable.set(item, new Set(open));
      }
      const withFailures = [...runnable.keys()].every(({ copy }) => copy.jobs!.failures!.canRestore(client));
      if (runnable.size > 0) await replay.findOutcomes(log, source, runnable, withFailures);
    } catch (error) {
      // Only a transient error is worth a retry. Any other must not make an intact restore point unusable.
      if (CordwoodError.is(error) && error.code === 'BACKUP_UNAVAILABLE') throw error;
      const [reason] = messageOf(error).split('. ');
      doubts.add(
        oneLine(`the history ${log.history} cannot be replayed after entry ${log.index}: ${reason!}`),
      );
      traced = new Map();
    }
  }
  return isCurrent ? traced : new Map();
}

/** Reads the commands of `log`, which follow the state `start`, and removes the finished jobs from `jobs` and `queues`. */
async function markEnded(
  log: LaterLog,
  start: CopySource,
  jobs: JobsByQueue,
  { doubts, facts, queues }: { queues: ReadonlyMap<Item, Missing>; facts: JobFacts; doubts: Set<string> },
): Promise<void> {
  const ended = new EndedJobs(start, facts.namespace, jobs);
  await visitCommands(log.entries(), (command, entriesBefore) => ended.read(command, entriesBefore));
  for (const [item, open] of jobs) {
    const { attempted, cancelled, ids } = queues.get(item)!;
    const { spent } = item.jobs!;
    // The copies of an earlier restore may have finished before their queue was dropped again.
    if (ended.withOthers.has(item))
      for (const id of (await facts.receipts?.read(item)) ?? []) if (open.delete(id)) spent.add(id);
    for (const id of spent) ids.delete(id);
    for (const id of ended.failed.get(item)!) attempted.add(id);
    for (const id of ended.cancelled.get(item)!) cancelled.add(id);
  }
  if (ended.namespaceDrops > 1 && ended.withOthers.size > 0)
    doubts.add(
      'the namespace has been dropped more than once, so jobs that were restored between the drops will run again',
    );
}

/** Consults the running queue's own records where the log is inconclusive. Resolves to warnings about what remains unknown. */
async function settle(
  { as, copy, jobs, name, notes }: Item,
  { attempted, cancelled, failed, ids }: Missing,
  traced: ReadonlySet<JobId> | undefined,
  { client, isInPlace, source, successors }: JobFacts,
): Promise<string[]> {
  const { failures, spent } = jobs!;
  const restored = (test: (id: JobId) => boolean): JobId[] =>
    [...ids].filter((id) => !spent.has(id) && test(id));
  const isFailed = (id: JobId): boolean => failed.has(id) || failures?.has(id) === true;
  const untraced = restored((id) => !isFailed(id) && traced?.has(id) !== true);
  const unclear = [...untraced, ...restored((id) => !isFailed(id) && attempted.has(id))];
  const hasFinished =
    unclear.length > 0 && isInPlace && (await copy.jobs!.finishedOn?.(source, name, client));
  if (hasFinished) for (const id of unclear.filter(hasFinished)) spent.add(id);

  const queue = `the ${copy.noun} ${oneLine(as)}`;
  const asFailed = restored(isFailed);
  if (asFailed.length > 0)
    notes.push(`removed after the restore point, and restored as failed: ${jobsText(asFailed)}`);
  const revived = restored((id) => cancelled.has(id));
  if (revived.length > 0)
    toStderr(`this restore reverses the cancellation of ${jobsText(revived)} in ${queue}`);
  const doubts: string[] = [];
  const retried = restored((id) => !isFailed(id) && attempted.has(id));
  if (retried.length > 0)
    doubts.push(
      `${jobsText(retried)} of ${queue} had a failed attempt ` +
        'after the restore point, and will run again even if that was the final attempt',
    );
  if (!hasFinished && untraced.length > 0)
    doubts.push(
      `this backup ${successors.length > 0 ? "lacks part of the restored cluster's log" : 'is not up to date'}, so ` +
        `${counted(untraced.length, 'job')} of ${queue} may have finished since the backup, and will run again (${idsText(untraced)})`,
    );
  return doubts;
}

function withAdvice(error: unknown): never {
  if (!CordwoodError.is(error) || error.code !== 'BACKUP_DAMAGED') throw error;
  const advice =
    'As a result, it is not known which jobs have finished, and nothing was ' +
    'changed. Use --repeat-jobs to restore all jobs, including finished ones';
  throw new CordwoodError(error.code, `${error.message}. ${advice}`, { cause: error });
}
