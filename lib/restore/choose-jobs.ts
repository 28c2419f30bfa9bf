import { CordwoodError } from '../../protocol/errors.ts';
import { recordsIn } from '../../protocol/record.ts';
import { UnreadablePage } from '../bytes/paging/bad-pages.ts';
import type { Client } from '../client/client.ts';
import { toStderr } from '../command-line/numbers.ts';
import type { LogSlice } from '../log/log-store.ts';
import type { CopySource, JobChoice, JobId } from '../operations/data-copy.ts';
import { counted, oneLine } from '../util/text.ts';
import type { Item } from './copy-sender.ts';
import type { JobReceipts } from './job-receipts.ts';
import { bodyOf, commandOf, framesOf, opIn, readChange } from './logged-commands.ts';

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
  readonly receipts: JobReceipts;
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
    const ids = await compare(item, (item.jobs = { live: new Set(), spent: new Set(), copied: [] }), facts);
    if (ids.size > 0 && !facts.repeats && !facts.isBeside) missing.set(item, ids);
  }
  const { later, namespace } = facts;
  const isCurrent = missing.size > 0 && (await later?.isCurrent()) === true;
  if (missing.size > 0 && later !== null) await markFinished(later, namespace, missing).catch(withAdvice);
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

/** A report that the cluster has refused counts, too: the job's handler has run to its end. */
async function markFinished(
  later: LaterLog,
  namespace: string,
  missing: ReadonlyMap<Item, Set<JobId>>,
): Promise<void> {
  const items = [...missing.keys()];
  const byOp = new Map(items.flatMap((item) => item.copy.jobs!.finishing.map((op) => [op, item] as const)));
  const byName = new Map(items.map((item) => [`${item.kind} ${item.name}`, item]));
  const mark = (change: Uint8Array): void => {
    const like = byOp.get(opIn(change));
    const report = like && readChange(change, (elements) => like.copy.jobs!.finishedBy(elements));
    const item = report && byName.get(`${like.kind} ${report.name}`);
    if (item) for (const id of report.ids) if (missing.get(item)!.delete(id)) item.jobs!.spent.add(id);
  };
  for await (const { bytes } of later.entries())
    for (const at of recordsIn(bytes))
      for (const frame of framesOf(bytes, at)) {
        const body = bodyOf(frame);
        const command = body && commandOf(body);
        if (command?.namespace === namespace) command.changes.forEach(mark);
      }
}

function withAdvice(error: unknown): never {
  if (!CordwoodError.is(error) || error.code !== 'BACKUP_DAMAGED') throw error;
  const advice =
    'So it is not known which jobs have finished, and nothing was changed: --repeat-jobs restores them all';
  throw new CordwoodError(error.code, `${error.message}. ${advice}`, { cause: error });
}
