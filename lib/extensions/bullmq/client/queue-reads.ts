import type { DependenciesOpts, IQueueBackend, JobJson, JobState, JobType } from 'bullmq';
import { List, type Rest, Standing, type StoredJob } from '../state/calls.ts';
import { numberAt } from '../state/records.ts';
import { type Listed, QueueLink } from './queue-link.ts';
import { toJobJson, toList, toNumber, toSchedulerFields, toState, toText } from './translate.ts';

type Answer<Name extends keyof IQueueBackend> = IQueueBackend[Name] extends (
  ...inputs: never[]
) => infer Result
  ? Awaited<Result>
  : never;

/** BullMQ's default for a page of children. */
const CHILDREN_IN_PAGE = 20;
/** BullMQ reads all jobs of a range at once. A node would answer them all before it does anything else. */
const MAX_JOB_READS = 500;
/** Stands for a child that was removed, so that the others keep their positions. */
const REMOVED_JOB: StoredJob = ['', '', '{}', '{}', 0, 0, 0, 0, 0, 0, 0, null, null];

/** The second layer of the backend: all that BullMQ reads. Each answer is linearizable; a long range comes in pages, and each of those is. */
export class QueueReads extends QueueLink {
  #jobReads = 0;
  /** The reads of jobs that wait for their turn, from `#nextRead` on. */
  #waitingReads: (() => void)[] = [];
  #nextRead = 0;

  async #readJob(name: 'job' | 'jobAt', id: string): Promise<StoredJob | null> {
    if (this.#jobReads++ >= MAX_JOB_READS)
      await new Promise<void>((resolve) => this.#waitingReads.push(resolve));
    try {
      return await this.ask(name, id);
    } finally {
      if (this.#jobReads-- > MAX_JOB_READS) this.#waitingReads[this.#nextRead++]!();
      else if (this.#nextRead > 0) [this.#waitingReads, this.#nextRead] = [[], 0];
    }
  }

  /** Returns the entries that an answer has left out. */
  async #readRest(first: Rest | null | undefined): Promise<[key: string, value: string][]> {
    const pages: [string, string][][] = [];
    for (let rest = first ?? null; rest !== null;) {
      const page = await this.ask('more', rest);
      pages.push(page[0]);
      rest = page[1];
    }
    return pages.flat();
  }

  async #readChildren(
    jobId: string,
    ranges: readonly (readonly [Standing, number, number])[],
  ): Promise<[children: [key: string, value: string][], count: number][]> {
    const firsts = await this.ask('children', toText(jobId), ranges, true);
    return Promise.all(
      firsts.map(async ([first, count, rest]) => [first.concat(await this.#readRest(rest)), count]),
    );
  }

  async getJobData(jobId: string): Promise<JobJson | undefined> {
    const job = await this.#readJob('job', toText(jobId));
    return job === null ? undefined : toJobJson(job);
  }

  async getState(jobId: string): Promise<JobState | 'unknown'> {
    return toState(await this.ask('state', toText(jobId))) as JobState | 'unknown';
  }

  async isJobInState(state: string, jobId: string): Promise<boolean> {
    const list = toList(state);
    if (list === null && state !== 'paused') throw new Error(`Unknown job state: ${state}`);
    return list !== null && (await this.ask('state', toText(jobId))) === list;
  }

  async isFinished(jobId: string, withValue = false): Promise<number | [number, string]> {
    const missing = `Missing key for job ${this.toKey(jobId)}. isFinished`;
    const [list, value] = (await this.ask('outcome', toText(jobId))) ?? [null, missing];
    const status = list === null ? -1 : list === List.completed ? 1 : list === List.failed ? 2 : 0;
    return withValue ? ((status === 0 ? [0] : [status, value]) as [number, string]) : status;
  }

  async getJobLogs(jobId: string, start: number, end: number, asc: boolean): Promise<Answer<'getJobLogs'>> {
    const [logs, count, rest] = await this.ask('logs', toText(jobId), ...toRange(start, end), !asc, true);
    return { logs: logs.concat((await this.#readRest(rest)).map(([, line]) => line)), count };
  }

  getDeduplicationJobId(deduplicationId: string): Promise<string | null> {
    return this.ask('deduplicatedBy', toText(deduplicationId));
  }

  async getCounts(types: JobType[], delayedTimestamp?: number): Promise<number[]> {
    const counts = await this.ask(
      'counts',
      delayedTimestamp === undefined ? null : toNumber(delayedTimestamp, 'timestamp'),
    );
    return types.map((type) => counts[toList(type) ?? -1] ?? 0);
  }

  getCountsPerPriority(priorities: number[]): Promise<number[]> {
    return this.ask(
      'countsByPriority',
      priorities.map((priority) => toNumber(priority, 'priority')),
    );
  }

  async getRanges(types: JobType[], start = 0, end = 1, asc = false): Promise<[string][]> {
    const lists = types.map(toList);
    const firsts = await this.ask('ids', lists, ...toRange(start, end), !asc, true);
    const ranges = await Promise.all(
      firsts.map(async (ids) => {
        const rest = Array.isArray(ids.at(-1)) ? (ids.pop() as Rest) : null;
        return ids.concat((await this.#readRest(rest)).map(([, id]) => id));
      }),
    );
    // BullMQ reverses these lists itself. It finds them by their position among the types that it knows.
    const known = lists.filter((list) => list !== null);
    const isReversed = (at: number): boolean => asc && (known[at] === List.wait || known[at] === List.active);
    return ranges.map((ids, at) => (isReversed(at) ? ids.reverse() : ids)) as [string][];
  }

  getDependencyCounts(jobId: string, types: string[]): Promise<number[]> {
    const standings = types.map((type) => Standing[type as keyof typeof Standing]);
    return this.ask('childCounts', toText(jobId), standings);
  }

  async getProcessedChildrenValues(jobId: string): Promise<Record<string, string>> {
    return Object.fromEntries((await this.#readChildren(jobId, [[Standing.processed, 0, -1]]))[0]![0]);
  }

  async getIgnoredChildrenFailures(jobId: string): Promise<Record<string, string>> {
    return Object.fromEntries((await this.#readChildren(jobId, [[Standing.ignored, 0, -1]]))[0]![0]);
  }

  /** A cursor is the number of children before the page; 0 after the last page. */
  async getDependencies(jobId: string, opts: DependenciesOpts = {}): Promise<Answer<'getDependencies'>> {
    const all = ['processed', 'unprocessed', 'ignored', 'failed'] as const;
    const paged = all.filter((kind) => opts[kind]);
    const kinds = paged.length > 0 ? paged : all;
    const ranges = kinds.map((kind) => {
      const cursor = toNumber(opts[kind]?.cursor ?? 0, 'cursor');
      const count = toNumber(opts[kind]?.count ?? CHILDREN_IN_PAGE, 'count');
      return [Standing[kind], cursor, paged.length > 0 ? cursor + count - 1 : -1] as const;
    });
    const pages = await this.#readChildren(jobId, ranges);
    const answer: Record<string, unknown> = {};
    for (const [at, kind] of kinds.entries()) {
      const [children, count] = pages[at]!;
      if (kind === 'processed')
        answer[kind] = Object.fromEntries(children.map(([key, json]) => [key, JSON.parse(json) as unknown]));
      else answer[kind] = kind === 'ignored' ? Object.fromEntries(children) : children.map(([key]) => key);
      const next = ranges[at]![2] + 1;
      // With Redis, only the cursor of failed children does not return to 0.
      if (paged.length > 0)
        answer[`next${kind[0]!.toUpperCase()}${kind.slice(1)}Cursor`] =
          next < count || kind === 'failed' ? next : 0;
    }
    return answer;
  }

  /** `key` is a job's, with `:processed` or `:dependencies`. */
  async paginate(
    key: string,
    opts: { start: number; end: number; fetchJobs?: boolean },
  ): Promise<Answer<'paginate'>> {
    const [, id, kind] = /^(.*):(processed|dependencies)$/s.exec(key.slice(this.toKey('').length)) ?? [];
    if (id === undefined)
      throw new Error(`Cannot paginate ${key}: only the children of a job can be paginated.`);
    const standing = kind === 'processed' ? Standing.processed : Standing.unprocessed;
    const [children, total] = (
      await this.#readChildren(id, [[standing, ...toRange(opts.start, opts.end)]])
    )[0]!;
    const keys = children.map(([child]) => child);
    const jobs = opts.fetchJobs ? await Promise.all(keys.map((child) => this.#readJob('jobAt', child))) : [];
    return {
      cursor: '0',
      items: children.map(([child, json]) =>
        json === '' ? { id: child } : { id: child, v: JSON.parse(json) as unknown },
      ),
      total,
      jobs: jobs.map((job) => toJobJson(job ?? REMOVED_JOB)),
    };
  }

  async getJobScheduler(id: string): Promise<[string[] | null, string | null]> {
    const scheduler = await this.ask('scheduler', toText(id));
    return scheduler === null
      ? [null, null]
      : [Object.entries(toSchedulerFields(scheduler)).flat(), String(scheduler.next)];
  }

  async getJobSchedulerData(id: string): Promise<Record<string, string>> {
    return toSchedulerFields(await this.ask('scheduler', toText(id)));
  }

  async isJobScheduler(id: string): Promise<boolean> {
    return (await this.ask('scheduler', toText(id))) !== null;
  }

  async getJobSchedulersRange(start: number, end: number, asc: boolean): Promise<string[]> {
    const found = await this.ask('schedulers', ...toRange(start, end), !asc, true);
    const rest = await this.#readRest(found.at(-1)?.length === 5 ? (found.pop() as Rest) : null);
    return [...found, ...rest.map(([place, id]) => [id, numberAt(place, 0)])].flat().map(String);
  }

  async getJobSchedulersCount(): Promise<number> {
    return (await this.ask('counts', null))[List.schedulers]!;
  }

  async getQueueMeta(): Promise<Record<string, string>> {
    return Object.fromEntries(await this.ask('settings'));
  }

  async getQueueMetaFields(fields: string[]): Promise<(string | null)[]> {
    const settings = new Map(await this.ask('settings'));
    return fields.map((field) => settings.get(field) ?? null);
  }

  async getQueueMetaField(field: string): Promise<string | null> {
    return (await this.getQueueMetaFields([field]))[0] ?? null;
  }

  async hasQueueMetaField(field: string): Promise<boolean> {
    return (await this.getQueueMetaField(field)) !== null;
  }

  isMaxed(): Promise<boolean> {
    return this.ask('isMaxed');
  }

  getRateLimitTtl(maxJobs?: number): Promise<number> {
    return this.ask('limitedMs', maxJobs ? toNumber(maxJobs, 'maxJobs') : null);
  }

  async getMetrics(type: 'completed' | 'failed', start = 0, end = -1): Promise<[string[], string[], number]> {
    const [totals, points, count] = await this.ask('metrics', type, ...toRange(start, end));
    return [totals.map(String), points.map(String), count];
  }

  /** Returns the queue's workers and readers of events, in the form of Redis's `CLIENT LIST`. */
  async getClientList(): Promise<string[]> {
    const lines = (await this.ask('clients')).map(([id, about]) => {
      const { name, addr, sinceMs } = JSON.parse(about) as Listed;
      const fields = { id, addr, name, age: Math.max(Math.floor((Date.now() - sinceMs) / 1000), 0) };
      return Object.entries(fields).map(([field, value]) => `${field}=${value}`.replaceAll(/\s/g, '_'));
    });
    return [lines.map((fields) => fields.join(' ')).join('\n')];
  }
}

function toRange(start: unknown, end: unknown): [start: number, end: number] {
  return [toNumber(start, 'start'), toNumber(end, 'end')];
}
