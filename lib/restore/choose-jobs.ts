import { CordwoodError } from '../../protocol/errors.ts';
import { UnreadablePage } from '../bytes/paging/bad-pages.ts';
import type { Client } from '../client/client.ts';
import { toStderr } from '../command-line/numbers.ts';
import type { LogSlice } from '../log/log-store.ts';
import type { CopySource, JobChoice, JobId } from '../operations/data-copy.ts';
import { counted, oneLine } from '../util/text.ts';
import type { Item } from './copy-sender.ts';
import type { Receipts } from './receipts.ts';
import { EndedJobs } from './ended-jobs.ts';
import { visitCommands } from './logged-commands.ts';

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
  readonly receipts: Receipts;
  /** Null for a file. */
  readonly later: LaterLog | null;
  /** See `CopyOptions.isInPlace`. */
  readonly isInPlace: boolean;
  /** Whether the copy gets another name, so that the original's workers do not see it. */
  readonly isBeside: boolean;
  /** Whether the operator wants finished jobs, too. */
  readonly repeats: boolean;
}

/**
 * Sets `jobs` of each queue among `items`, so that none that has finished runs again. The running queue is asked first and the
 * log afterwards: in the other order, a job that finishes in between would be in neither.
 */
export async function chooseJobs(items: readonly Item[], facts: JobFacts): Promise<void> {
  const missing = new Map<Item, Set<JobId>>();
  for (const item of items.filter(({ copy }) => copy.jobs !== undefined)) {
    const ids = await compare(item, (item.jobs = { live: new Set(), spent: new Set() }), facts);
    if (ids.size > 0 && !facts.repeats && !facts.isBeside) missing.set(item, ids);
  }
  const { later } = facts;
  const isCurrent = missing.size > 0 && (await later?.isCurrent()) === true;
  if (missing.size > 0 && later !== null) await markEnded(later, missing, facts).catch(withAdvice);
  for (const [{ as, copy }, { size }] of missing)
    if (size > 0 && !isCurrent)
      toStderr(
        `warning: this backup does not reach the present, so ${counted(size, 'job')} of the ${copy.noun} ${oneLine(as)} may have finished since, and run again`,
      );
  for (const { jobs, notes } of items)
    if (jobs?.spent.size)
      notes.push(
        `left out, as finished since or restored before: ${counted(jobs.spent.size, 'job')}. --repeat-jobs brings them back, too`,
      );
}

/** Resolves to the jobs of which the running cluster knows nothing. */
async function compare(
  item: Item,
  { live, spent }: JobChoice,
  { client, isInPlace, receipts, repeats, source }: JobFacts,
): Promise<Set<JobId>> {
  const tracking = item.copy.jobs!;
  const hasJobs = await item.copy.exists(client, item.as);
  // A queue that is gone has taken the copies of an earlier restore with it.
  const hasReceipts = !repeats && (hasJobs || (await tracking.isThere(client, item.as)));
  const restored = hasReceipts ? await receipts.read(item) : null;
  const missing = new Set<JobId>();
  try {
    for await (const { id, isLive } of tracking.compare(
      source,
      item.name,
      isInPlace && hasJobs ? client : null,
    ))
      (isLive ? live : restored?.has(id) === true ? spent : missing).add(id);
  } catch (error) {
    // The copy will end at the same gap.
    if (!(error instanceof UnreadablePage)) throw error;
  }
  return missing;
}

async function markEnded(
  later: LaterLog,
  missing: ReadonlyMap<Item, Set<JobId>>,
  { namespace, receipts, source }: JobFacts,
): Promise<void> {
  const ended = new EndedJobs(source, namespace, missing);
  await visitCommands(later.entries(), (command, entriesBefore) => ended.read(command, entriesBefore));
  // The copies of an earlier restore may have finished before their queue was dropped again.
  for (const item of ended.withOthers)
    for (const id of await receipts.read(item)) if (missing.get(item)!.delete(id)) item.jobs!.spent.add(id);
  for (const [item, cancelled] of ended.cancelled) {
    const ids = [...cancelled].filter((id) => missing.get(item)!.has(id));
    if (ids.length > 0)
      toStderr(
        oneLine(
          `warning: this takes back the cancellation of ${counted(ids.length, 'job')} in the ${item.copy.noun} ${item.as}, such as ${ids.slice(0, 10).join(', ')}`,
        ),
      );
  }
  if (ended.namespaceDrops > 1 && ended.withOthers.size > 0)
    toStderr(
      'warning: the namespace has been dropped more than once, so jobs that were restored in between run again',
    );
}

function withAdvice(error: unknown): never {
  if (!CordwoodError.is(error) || error.code !== 'BACKUP_DAMAGED') throw error;
  const advice =
    'So it is not known which jobs have finished, and nothing was changed: --repeat-jobs restores them all';
  throw new CordwoodError(error.code, `${error.message}. ${advice}`, { cause: error });
}
