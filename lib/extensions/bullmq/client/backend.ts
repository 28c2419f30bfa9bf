import { randomUUID } from 'node:crypto';
import type {
  IQueueBackend,
  JobJson,
  JobsOptions,
  ParentKeyOpts,
  RepeatableOptions,
  RetryOptions,
} from 'bullmq';
import { pause, systemRuntime } from '../../../util/runtime.ts';
import type { Commands } from '../state/bull-part.ts';
import { type FlowJobs, List, type NewJob, PAGE_ENTRIES, PAGE_JOBS, STILL_REMOVING } from '../state/calls.ts';
import { BullConnection } from './bull-connection.ts';
import { flowPieces, piecesOf, sizeOfJob } from './pieces.ts';
import * as translate from './translate.ts';
import { accepted, named, toBoolean, toList, toNewJob, toNumber, toText } from './translate.ts';
import { type BackendOptions, type GivenJob, WorkerCalls } from './worker-calls.ts';

const JOB = 'a job, with its name, data and options,';
/** How often a removal asks whether the cluster has removed all descendants. */
const SWEEP_POLL_MS = 25;

/**
 * Makes BullMQ keep its queues in Cordwood. The `connection` option is then a `Client`, or the options of one.
 *
 * A state machine that you `combine` must include `new BullPart()`.
 *
 * When nodes fail:
 * - If the leader dies, calls wait for a new leader, and each is applied exactly once. Active jobs keep their locks.
 * - Without a quorum, calls wait, and their queue or worker emits `error` every few seconds. `queue.close()` ends the
 *   waiting calls after 5 s.
 * - When a disk, memory or a quota is full, new jobs are rejected. Workers continue while the reserve lasts
 *   (docs/sizing.md), and then wait. Remove finished jobs to free space.
 *
 * Differences from Redis, besides those in docs/bullmq.md:
 * - A waiting job uses about 250 bytes in addition to its name, data and options.
 * - `addBulk` is not atomic, as with Redis. If the parent of one job is missing, the call rejects, but the other jobs
 *   are added.
 * - A flow is added completely or not at all, but workers may start on a large flow before all of its jobs have been
 *   added.
 * - Large operations run in batches, so a range of more than 5,000 jobs is not a point-in-time view. `drain`, `clean`
 *   and the removal of more than 1,000 descendants also run in batches. More than 5,000 failed children are ordered by
 *   key.
 * - Events older than 10 s are trimmed once a queue has 8 MiB of them, in addition to `streams.events.maxLen`. A full
 *   cluster also drops old events.
 * - Numeric strings are treated as numbers, even where BullMQ on Redis ignores them, as in `delay: '5000'`.
 * - Cursors of `getDependencies` are positions, and a page has at most `count` children.
 * - `getWorkers` lists a killed worker for up to a minute, counted from the next election if there is one.
 * - A worker takes jobs for many free slots at once. If it is paused or closed at that moment, the jobs that it has not
 *   begun emit `active` and `waiting`, and do not count as started.
 * - In a worker, `updateProgress` and `log` need no `await`: an update that cannot be stored emits `error`. Both reject
 *   if the job was removed.
 * - Errors are truncated to 1 MiB, and further while space is short.
 *
 * @throws TypeError if the connection is neither
 * @example
 * setDefaultBackendFactory(createCordwoodBackend);
 * const queue = new Queue('mail', { connection: { addresses: ['10.0.0.1:12380', '10.0.0.2:12380'] } });
 */
export function createCordwoodBackend(
  name: string,
  options: BackendOptions,
  { withBlockingConnection: isWorker = false }: { readonly withBlockingConnection?: boolean } = {},
): IQueueBackend {
  const backend = new CordwoodBackend(
    BullConnection.of(options.connection),
    name,
    options,
    isWorker ? 'worker' : 'other',
  );
  if (isWorker) void backend.setName(backend.clientName(options.name ? `:w:${options.name}` : ''));
  return backend;
}

/** BullMQ's store, for one queue. This is its last layer: all else that changes the queue, in pages where that is much. */
export class CordwoodBackend extends WorkerCalls implements IQueueBackend {
  forQueue(name: string, prefix: string = this.prefix): CordwoodBackend {
    return new CordwoodBackend(this.connection, name, { ...this.options, prefix }, 'flow');
  }

  async addJob(job: JobJson, jobId: string, parent: ParentKeyOpts = {}): Promise<string> {
    const jobs = [toNewJob(job, jobId, parent.addToWaitingChildren)];
    let ids;
    try {
      ids = await this.send('add', jobs);
    } catch (error) {
      throw named(error, JOB);
    }
    return accepted(ids[0]!, 'addJob', parent);
  }

  /** As with Redis, each job is added independently. If one is refused, the others are added anyway. */
  async addJobs(
    entries: { job: JobJson; jobId: string; parentKeyOpts?: ParentKeyOpts }[],
    onJobAdded?: (index: number, id: string) => void,
  ): Promise<string[]> {
    const ids: (string | number)[] = [];
    const jobs = entries.map(({ job, jobId, parentKeyOpts }) =>
      toNewJob(job, jobId, parentKeyOpts?.addToWaitingChildren),
    );
    for (const piece of piecesOf<NewJob>(jobs, sizeOfJob))
      for (const id of await this.#adding(() => this.send('add', piece))) {
        if (typeof id === 'string') onJobAdded?.(ids.length, id);
        ids.push(id);
      }
    return ids.map((id, at) => accepted(id, 'addJob', entries[at]!.parentKeyOpts ?? {}) as string);
  }

  async addFlow(
    entries: {
      jobData: JobJson;
      jobId: string;
      parentKeyOpts: ParentKeyOpts;
      prefix: string;
      queueName: string;
    }[],
  ): Promise<[Error | null, string | number][]> {
    const jobs = entries.map(
      ({ jobData, jobId, parentKeyOpts, prefix, queueName }) =>
        [`${prefix}:${queueName}`, toNewJob(jobData, jobId, parentKeyOpts.addToWaitingChildren)] as const,
    );
    const ids = await this.#adding(
      async () => (await this.#addInPieces(jobs)) ?? this.send('addFlow', Date.now(), jobs),
    );
    return ids.map((id) => [null, id]);
  }

  /** Resolves to null if the flow is for one command: because it is small, or because the cluster has no other way yet. */
  async #addInPieces(jobs: FlowJobs): Promise<(string | number)[] | null> {
    const pieces = flowPieces(jobs);
    if (pieces.length <= 1) return null;
    const flowId = randomUUID();
    for (const [number, piece] of pieces.entries())
      if (!(await this.send('stageFlow', flowId, number, piece))) return this.#addInPieces(jobs);
    let added = await this.send('addStagedFlow', flowId, Date.now());
    // The pieces were dropped during an outage, so start again.
    if (added === null) return this.#addInPieces(jobs);
    // From here on, the cluster continues automatically if this program is slow or disconnected. So the flow
    // counts as added, and the remaining jobs have the IDs that BullMQ gave them.
    const ids = pieces.map(([piece]): (string | number)[] => piece.map(([, [id]]) => id ?? ''));
    while (added !== null) {
      ids[added[0]] = added[1];
      added = await this.send('addStagedFlow', flowId, Date.now()).catch(() => null);
    }
    return ids.flat();
  }

  #adding<T>(add: () => Promise<T>): Promise<T> {
    return add().catch((error: unknown) => Promise.reject(named(error, JOB) as Error));
  }

  /** Resolves when the descendants of removed jobs are gone too, or the ancestors of purged ones. */
  async #swept(query: 'isSweeping' | 'isPurging' = 'isSweeping'): Promise<void> {
    // The removal succeeds whether or not this poll sees its end, so errors are ignored.
    while (await this.ask(query).catch(() => false)) await pause(systemRuntime, SWEEP_POLL_MS);
  }

  async clearLogs(jobId: string, keepLogs?: number): Promise<void> {
    const keep = toNumber(keepLogs || 0, 'keepLogs');
    while (((await this.send('trimLog', toText(jobId), keep, true)) ?? 0) > Math.max(keep, 0));
  }

  async changeDelay(jobId: string, delay: number): Promise<void> {
    accepted(
      await this.send('setDelay', toText(jobId), Date.now(), toNumber(delay, 'delay')),
      'changeDelay',
      {
        jobId,
        state: 'delayed',
      },
    );
  }

  async changePriority(jobId: string, priority = 0, lifo = false): Promise<void> {
    const code = await this.send(
      'setPriority',
      toText(jobId),
      toNumber(priority, 'priority'),
      toBoolean(lifo),
    );
    accepted(code, 'changePriority', { jobId });
  }

  async promote(jobId: string): Promise<void> {
    accepted(await this.send('promote', toText(jobId)), 'promote', { jobId, state: 'delayed' });
  }

  async retryFinishedJob(
    job: GivenJob,
    state: 'failed' | 'completed',
    options: RetryOptions = {},
  ): Promise<void> {
    const how = {
      lifo: Boolean(job.opts.lifo),
      resetsMade: Boolean(options.resetAttemptsMade),
      resetsStarted: Boolean(options.resetAttemptsStarted),
    };
    accepted(await this.send('rerun', toText(job.id), toList(state)!, how), 'reprocessJob', {
      jobId: job.id,
      state,
    });
  }

  async remove(jobId: string, removeChildren: boolean): Promise<number> {
    const code = await this.send('remove', toText(jobId), toBoolean(removeChildren), true);
    if (code !== STILL_REMOVING) return accepted(code, 'removeJob', { jobId });
    await this.#swept();
    return 1;
  }

  async removeUnprocessedChildren(jobId: string): Promise<void> {
    let page = await this.send('removeUnprocessedChildren', toText(jobId), null);
    if (!page) return;
    while (page?.after) page = await this.send('removeUnprocessedChildren', toText(jobId), page.after);
    await this.#swept();
  }

  async removeChildDependency(jobId: string, parentKey: string | undefined): Promise<boolean> {
    const code = await this.send('leaveParent', toText(jobId), parentKey ?? null);
    return accepted(code, 'removeChildDependency', { jobId, parentKey }) === 1;
  }

  removeDeduplicationKey(deduplicationId: string, jobId: string): Promise<number> {
    return this.send('freeDeduplicationId', toText(deduplicationId), toText(jobId));
  }

  deleteDeduplicationKey(deduplicationId: string): Promise<number> {
    return this.send('freeDeduplicationId', toText(deduplicationId), null);
  }

  async addJobScheduler(
    id: string,
    nextMillis: number | undefined,
    data: string,
    template: JobsOptions,
    repeat: RepeatableOptions,
    next: JobsOptions,
  ): Promise<[string, number]> {
    const number = (given: unknown, option: string): number | undefined =>
      given === undefined || given === null ? undefined : toNumber(given, option);
    const schedule = {
      name: toText(repeat.name),
      pattern: repeat.pattern || undefined,
      tz: repeat.tz || undefined,
      every: number(repeat.every || undefined, 'every'),
      offset: number(repeat.offset, 'offset'),
      limit: number(repeat.limit, 'limit'),
      startDate: number(repeat.startDate, 'startDate'),
      endDate: number(repeat.endDate, 'endDate'),
      data,
      options: translate.toOptions(template),
    };
    const iteration = translate.toIteration(nextMillis, next);
    const added = await this.#adding(() =>
      this.send('setScheduler', toText(id), Date.now(), schedule, iteration),
    );
    return [...accepted(added, 'addJobScheduler', {})];
  }

  async removeJobScheduler(id: string): Promise<number> {
    return (await this.send('removeScheduler', toText(id))) ? 0 : 1;
  }

  retryFinishedJobs(
    state: 'failed' | 'completed' = 'failed',
    count = 1000,
    timestamp: number = Date.now(),
  ): Promise<number> {
    return this.send('requeue', toList(state)!, toNumber(timestamp, 'timestamp'), toPage(count));
  }

  promoteJobs(count = 1000): Promise<number> {
    return this.send('requeue', List.delayed, Number.MAX_SAFE_INTEGER, toPage(count));
  }

  async pause(isPaused: boolean): Promise<void> {
    await this.send('pause', isPaused);
  }

  /** In pages, so that the cluster continues serving. It ends after as many jobs as there were, however fast new ones come. */
  async drain(delayed: boolean): Promise<void> {
    const lists = delayed ? [List.wait, List.delayed, List.prioritized] : [List.wait, List.prioritized];
    const drainList = async (list: List): Promise<void> => {
      let after: string | null = null;
      for (let left = Infinity; left > 0;) {
        const limit = Math.min(left, PAGE_JOBS);
        const page: ReturnType<Commands['drain']> = await this.send('drain', list, limit, after);
        const [visited, count] = Array.isArray(page) ? page : page.result;
        if (visited < limit) return;
        after = Array.isArray(page) ? null : page.after;
        left = left === Infinity ? count : left - visited;
      }
    };
    await Promise.all(lists.map(drainList));
    await this.#swept('isPurging');
  }

  async cleanJobsByState(state: string, timestamp: number, limit = 0): Promise<string[]> {
    const [list, untilMs] = [toList(state), toNumber(timestamp, 'grace')];
    const ids: string[] = [];
    let after: string | null = null;
    for (let left = toNumber(limit, 'limit') || Infinity; ; left -= PAGE_JOBS) {
      const page: ReturnType<Commands['clean']> = await this.send('clean', list, untilMs, left, [
        after,
        ids.length,
      ]);
      if (Array.isArray(page)) return this.#swept('isPurging').then(() => ids.concat(page));
      ids.push(...page.result);
      after = page.after;
    }
  }

  async obliterate({ force, count }: { force: boolean; count: number }): Promise<number> {
    const outcome = await this.send('obliterate', toBoolean(force), toPage(count));
    if (outcome === 'notPaused') throw new Error('Cannot obliterate non-paused queue');
    if (outcome === 'active') throw new Error('Cannot obliterate queue with active jobs');
    return outcome === 'more' ? 1 : 0;
  }

  /** There are none, because each job is in exactly one list. */
  async removeOrphanedJobs(): Promise<number> {
    return 0;
  }

  /** Only versions before 6 have made such a key. */
  async removeDeprecatedPriorityKey(): Promise<number> {
    return 0;
  }

  setQueueMeta(values: Record<string, string | number>): Promise<number> {
    return this.send(
      'configure',
      Object.entries(values).map(([name, value]) => [name, toText(value)] as const),
    );
  }

  removeQueueMetaFields(fields: string[]): Promise<number> {
    return this.send(
      'configure',
      fields.map((name) => [name, null] as const),
    );
  }

  async setRateLimit(expireTimeMs: number): Promise<void> {
    await this.send('limit', toNumber(expireTimeMs, 'expireTimeMs'));
  }

  removeRateLimitKey(): Promise<number> {
    return this.send('limit', 0);
  }

  async trimEvents(maxLength: number): Promise<number> {
    for (let all = 0; ;) {
      const trimmed = await this.send('trimEvents', toNumber(maxLength, 'maxLength'), true);
      all += trimmed;
      if (trimmed !== PAGE_ENTRIES) return all;
    }
  }

  async publishEvent(
    { event, ...fields }: Record<string, string | number>,
    maxEvents: number,
  ): Promise<string> {
    return (
      await this.send(
        'publish',
        [event, ...Object.entries(fields).flat()].map(toText),
        toNumber(maxEvents, 'maxEvents'),
      )
    ).join('-');
  }
}

/** BullMQ repeats the calls that take a `count` until nothing is left. */
function toPage(count: unknown): number {
  return Math.min(toNumber(count, 'count') || PAGE_JOBS, PAGE_JOBS);
}
