import type { QueryOptions } from '../../../client/options.ts';
import { JobQueue } from '../../../data/queues/client/job-queue.ts';
import type { JobInfo } from '../../../data/queues/client/job-types.ts';
import {
  FORMAT,
  type Head,
  idInList,
  LISTS,
  LOST_NONCE,
  REMOVING,
  RunKeys,
  upkeepKey,
  upkeepName,
} from '../layout.ts';
import type { RunStore } from './run-store.ts';

/* Finds and cleans up the leftover data of a run that has lost its head. A deleted run leaves none. */

const PAGE_LENGTH = 1000;

export async function hasRemains(store: RunStore, id: string, query?: QueryOptions): Promise<boolean> {
  return (
    (await hasKeys(store, id, query)) ||
    (await jobsOf(store, upkeepName(store.workflow), upkeepKey(id), query)).length > 0 ||
    (await jobsOf(store, store.name, id, query)).length > 0
  );
}

export async function failedJobOf(
  store: RunStore,
  id: string,
  query?: QueryOptions,
): Promise<number | undefined> {
  return (await jobsOf(store, store.name, id, query)).find(({ state }) => state === 'failed')?.id;
}

/**
 * Removes a run without a head from the lists, and gives it a head that is marked as removed. Resolves to
 * that head.
 */
export async function gatherRemains(
  store: RunStore,
  id: string,
  { signal, timeoutMs }: Pick<QueryOptions, 'signal' | 'timeoutMs'> = {},
): Promise<Head | undefined> {
  const limits = { signal, timeoutMs };
  // Check this first: the lists are sorted by time, so searching them for every unknown id would be a full
  // scan.
  if (!(await hasRemains(store, id, limits))) return undefined;
  const listed: string[] = [];
  for (let after: string | undefined, more = true; more;) {
    const page = await store.page(LISTS, after, PAGE_LENGTH, limits, false);
    for (const { key } of page.entries) if (idInList(key) === id) listed.push(key);
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
  if (listed.length === 0 && !(await hasKeys(store, id, limits))) return undefined;
  const head: Head = {
    format: FORMAT,
    state: 'cancelled',
    nonce: LOST_NONCE,
    startedMs: 0,
    isLost: true,
    isRemoved: true,
  };
  const failedJob = await failedJobOf(store, id, limits);
  return store.edit(
    id,
    async (edit) => {
      if ((await edit.readAnyHead()) !== undefined) return undefined;
      edit.cancelJobs({ ...head, failedJob });
      for (const key of [...listed, edit.keys.input, edit.keys.taken]) edit.map.delete(key);
      edit.map.put(edit.keys.head, head);
      edit.map.put(REMOVING + id, true);
      return head;
    },
    limits,
  );
}

async function hasKeys(store: RunStore, id: string, query: QueryOptions | undefined): Promise<boolean> {
  const { range, taken } = new RunKeys(id);
  const pages = await Promise.all(
    [range, taken].map((prefix) => store.page(prefix, undefined, 1, query, false)),
  );
  return pages.some(({ entries }) => entries.length > 0);
}

/** Returns a run's unfinished jobs. Omits a taken job, because it may have been cancelled. */
async function jobsOf(
  { calls }: RunStore,
  queue: string,
  key: string,
  query: QueryOptions | undefined,
): Promise<JobInfo[]> {
  const jobs: JobInfo[] = [];
  for await (const job of new JobQueue(calls, queue).find({ key }, query))
    if (job.state !== 'done' && job.state !== 'taken') jobs.push(job);
  return jobs;
}
