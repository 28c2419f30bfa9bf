import { CordwoodError } from '../../../protocol/errors.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { Client } from '../../client/client.ts';
import { toStderr } from '../../command-line/numbers.ts';
import type { LogSlice } from '../../log/log-store.ts';
import type { CopySource, JobChoice, JobId } from '../../operations/data-copy.ts';
import { counted, oneLine } from '../../util/text.ts';
import type { Item } from '../copy/copy-sender.ts';
import type { Receipts } from '../copy/receipts.ts';
import { EndedJobs } from '../copy/ended-jobs.ts';
import { visitCommands } from '../replay/logged-commands.ts';

/** The log after a restored state. */
export interface LaterLog {
  /** See `awaitShipped`. */
  isCurrent(): Promise<boolean>;
  entries(last?: number): AsyncIterable<LogSlice>;
}

export interface JobFacts {
  readonly client: Client;
  readonly source: CopySource;
  readonly namespace: string;
  /** See `CopyRecords`. */
  readonly receipts: Receipts | null;
  /** Null for a file. */
  readonly later: LaterLog | null;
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
  /** Those that had failed. They come back as failed jobs, and so do not run. */
  readonly failed: Set<JobId>;
}

/**
 * Sets `jobs` of each queue among `items`. A job is left out only if a record proves that it has finished: the log, or where that
 * does not reach the present, the running queue's own. The running queue is asked first and the log afterwards: in the other
 * order, a job that finishes in between would be in neither.
 *
 * @returns warnings about jobs that come back although they may have finished
 */
export async function chooseJobs(items: readonly Item[], facts: JobFacts): Promise<string[]> {
  const missing = new Map<Item, Missing>();
  for (const item of items.filter(({ copy }) => copy.jobs !== undefined)) {
    const jobs = await compare(item, (item.jobs = { live: new Set(), spent: new Set() }), facts);
    if (jobs.ids.size > 0 && !facts.repeats && !facts.isBeside) missing.set(item, jobs);
  }
  const { client, isInPlace, later, source } = facts;
  const isCurrent = missing.size > 0 && (await later?.isCurrent()) === true;
  const doubts =
    missing.size > 0 && later !== null ? await markEnded(later, missing, facts).catch(withAdvice) : [];
  for (const [item, { ids, failed }] of missing) {
    const { as, copy, name, notes } = item;
    const runnable = [...ids].filter((id) => !failed.has(id));
    const back = [...failed].filter((id) => ids.has(id));
    if (back.length > 0)
      notes.push(`removed after the restore point, and restored as failed: ${jobsText(back)}`);
    if (isCurrent || runnable.length === 0) continue;
    const hasFinished = isInPlace && (await copy.jobs!.finishedOn?.(source, name, client));
    if (hasFinished) for (const id of runnable.filter(hasFinished)) item.jobs!.spent.add(id);
    else
      doubts.push(
        `this backup is not up to date, so ${counted(runnable.length, 'job')} of the ${copy.noun} ` +
          `${oneLine(as)} may have finished since the backup, and will run again`,
      );
  }
  for (const { jobs, notes } of items)
    if (jobs?.spent.size)
      notes.push(
        `skipped, because already finished or restored earlier: ${jobsText([...jobs.spent])}. ` +
          'Use --repeat-jobs to restore these jobs too',
      );
  return doubts;
}

function jobsText(ids: readonly JobId[]): string {
  return oneLine(
    `${counted(ids.length, 'job')} (${ids.slice(0, 10).join(', ')}${ids.length > 10 ? ', …' : ''})`,
  );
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
  const missing: Missing = { ids: new Set(), failed: new Set() };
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

/** Resolves to what the log leaves in doubt. */
async function markEnded(
  later: LaterLog,
  queues: ReadonlyMap<Item, Missing>,
  { namespace, receipts, source }: JobFacts,
): Promise<string[]> {
  const missing = new Map(Array.from(queues, ([item, { ids }]) => [item, ids]));
  const ended = new EndedJobs(source, namespace, missing);
  await visitCommands(later.entries(), (command, entriesBefore) => ended.read(command, entriesBefore));
  const leaveOut = (item: Item, ids: Iterable<JobId>): void => {
    for (const id of ids) if (missing.get(item)!.delete(id)) item.jobs!.spent.add(id);
  };
  // The copies of an earlier restore may have finished before their queue was dropped again.
  for (const item of ended.withOthers) leaveOut(item, (await receipts?.read(item)) ?? []);
  const doubts: string[] = [];
  for (const [item, failed] of ended.failed) {
    const ids = [...failed].filter((id) => missing.get(item)!.has(id) && !queues.get(item)!.failed.has(id));
    if (ids.length > 0)
      doubts.push(
        `${jobsText(ids)} of the ${item.copy.noun} ${oneLine(item.as)} had a failed attempt ` +
          'after the restore point, and will run again even if that was the final attempt',
      );
  }
  for (const [item, cancelled] of ended.cancelled) {
    const ids = [...cancelled].filter((id) => missing.get(item)!.has(id));
    if (ids.length > 0)
      toStderr(
        `this restore reverses the cancellation of ${jobsText(ids)} in the ${item.copy.noun} ${oneLine(item.as)}`,
      );
  }
  if (ended.namespaceDrops > 1 && ended.withOthers.size > 0)
    doubts.push(
      'the namespace has been dropped more than once, so jobs that were restored between the drops will run again',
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
