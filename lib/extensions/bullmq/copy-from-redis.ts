import { randomUUID } from 'node:crypto';
import type { JobJson, Queue } from 'bullmq';
import { CordwoodError } from '../../../protocol/errors.ts';
import { pause, systemRuntime } from '../../util/runtime.ts';
import { CordwoodBackend } from './client/backend.ts';
import { BullConnection, type ConnectionOption } from './client/bull-connection.ts';
import { piecesOf } from './client/pieces.ts';
import { fromSchedulerFields, toList, toShortText, toStoredJob } from './client/translate.ts';
import { type ImportedJob, List, Standing } from './state/calls.ts';

/** The methods of BullMQ's Redis client that the copy uses. */
interface Redis {
  get(key: string): Promise<string | null>;
  hget(key: string, field: string): Promise<string | null>;
  hmget(key: string, ...fields: string[]): Promise<(string | null)[]>;
  hset(key: string, fields: Record<string, string>): Promise<number>;
  hdel(key: string, field: string): Promise<number>;
  hgetall(key: string): Promise<Record<string, string>>;
  lrange(key: string, start: number, end: number): Promise<string[]>;
  smembers(key: string): Promise<string[]>;
  zrange(key: string, start: number, end: number): Promise<string[]>;
  zscore(key: string, member: string): Promise<string | null>;
  defineCommand(name: string, definition: { numberOfKeys: number; lua: string }): void;
  runCommand(name: string, inputs: unknown[]): Promise<unknown>;
}

/** A `Queue` of BullMQ that is kept in Redis. */
export type RedisQueue = Pick<
  Queue,
  'name' | 'qualifiedName' | 'toKey' | 'getBackend' | 'getRanges' | 'isPaused' | 'pause'
>;

/** Options of `copyFromRedis`. */
export interface CopyOptions {
  /** Copy nothing and pause nothing: only let the ids of new jobs begin above those of Redis. Default: false. */
  readonly idsOnly?: boolean | undefined;
  /** Called each second while the copy waits for jobs that workers on Redis still run. */
  readonly onWait?: ((queue: string, ids: readonly string[]) => void) | undefined;
}

/** What was done with one queue. */
export interface CopyReport {
  readonly queue: string;
  /** The number of jobs that were copied, by their state in Redis. */
  readonly jobs: Record<string, number>;
  /** The number of jobs that an earlier run has copied. */
  readonly copiedBefore: number;
  readonly schedulers: string[];
  /** Jobs that have another id now, because the queue had given theirs to another job. */
  readonly renamed: { readonly id: string; readonly newId: string }[];
  /** Jobs that the queue has already: one with the same `jobId`, or the next run of its own scheduler of that name. */
  readonly duplicates: string[];
  /** Jobs that are only in Redis, and will not run. */
  readonly leftBehind: { readonly id: string; readonly reason: string }[];
  /** Queues that were not copied, and have parents or pending children of these jobs. */
  readonly relatedQueues: string[];
  /** The id of the next job that is added without one. */
  readonly nextId: string;
}

/** Idle workers still move delayed jobs to the other lists, and stalled ones to `waiting`. So those are read first. */
const STATES = [
  'delayed',
  'active',
  'waiting-children',
  'waiting',
  'paused',
  'prioritized',
  'completed',
  'failed',
] as const;
const SETTINGS = ['concurrency', 'max', 'duration', 'opts.maxLenEvents'];
/** Producers that still use Redis can add this many jobs before their ids meet those that Cordwood gives. */
const ID_GAP = 1_000_000;
const PAGE = 500;
/** Redis sorts delayed jobs by their time, and by twelve bits of a counter. */
const DELAY_SCALE = 4096;
const TIME_TO_LIVE = 'cordwoodTimeToLive';

/**
 * Copies queues from Redis with all their jobs, logs, flows, schedulers and limits. Jobs keep their ids, and new ones get
 * higher ids. The queues in Redis stay paused, and get one hash that says what was copied. So a second run copies only the
 * jobs that have come since, or continues after a failure.
 *
 * New job IDs start a million above the last ID that Redis assigned.
 *
 * @param queues all queues that flows connect must be in one call
 * @example
 * const reports = await copyFromRedis([new Queue('mail', { connection: { host: 'redis' } })], { addresses });
 */
export async function copyFromRedis(
  queues: readonly RedisQueue[],
  connection: ConnectionOption,
  { idsOnly = false, onWait }: CopyOptions = {},
): Promise<CopyReport[]> {
  const copies: QueueCopy[] = [];
  try {
    for (const queue of queues) copies.push(await QueueCopy.open(queue, BullConnection.of(connection)));
    if (!idsOnly) {
      // Pause all queues before reading any, because a child that ends changes its parent in another queue.
      for (const copy of copies) await copy.pauseBoth();
      for (const copy of copies) await copy.awaitWorkers(onWait);
      for (const copy of copies) await copy.copyAll();
      for (const copy of copies) await copy.resume();
    }
    return copies.map((copy) => copy.report(queues.map(({ qualifiedName }) => qualifiedName)));
  } finally {
    for (const copy of copies) await copy.close();
  }
}

/** A job as it was read. */
interface Found {
  readonly json: JobJson;
  readonly imported: ImportedJob;
  readonly logs: readonly string[];
  readonly children: readonly (readonly [Standing, key: string, value: string])[];
}

class QueueCopy {
  readonly #from: RedisQueue;
  readonly #redis: Redis;
  readonly #to: CordwoodBackend;
  /** The key of the hash in Redis that says what was copied to this queue. */
  #record = '';
  readonly #related = new Set<string>();
  /** The ids of the schedulers' next jobs, and whether the scheduler in Cordwood expects the same job. */
  readonly #nextJobs = new Map<string, boolean>();
  readonly #report: { -readonly [Field in keyof CopyReport]: CopyReport[Field] };

  private constructor(from: RedisQueue, redis: Redis, connection: BullConnection) {
    this.#from = from;
    this.#redis = redis;
    const prefix = from.qualifiedName.slice(0, -from.name.length - 1);
    this.#to = new CordwoodBackend(connection, from.name, { prefix }, 'other');
    const lists = { schedulers: [], renamed: [], duplicates: [], leftBehind: [], relatedQueues: [] };
    this.#report = { queue: from.name, jobs: {}, copiedBefore: 0, ...lists, nextId: '' };
  }

  /** Reserves the ids, which also shows that the cluster can take the queue before Redis's is paused. */
  static async open(from: RedisQueue, connection: BullConnection): Promise<QueueCopy> {
    const redis = await (from.getBackend() as unknown as { client?: Promise<Redis> }).client;
    if (redis === undefined)
      throw new CordwoodError('BAD_OPTION', `the queue ${from.name} is not stored in Redis`);
    const lastId = await redis.get(from.toKey('id'));
    if (lastId === null)
      throw new CordwoodError(
        'NOT_FOUND',
        `Redis has never had a job in ${from.qualifiedName}: check the name and the prefix`,
      );
    redis.defineCommand(TIME_TO_LIVE, { numberOfKeys: 1, lua: "return redis.call('PTTL', KEYS[1])" });
    const copy = new QueueCopy(from, redis, connection);
    try {
      const known = await copy.#to.send('reserveIds', 0);
      const reserved = await copy.#to.send(
        'reserveIds',
        known >= ID_GAP ? Number(lastId) : Number(lastId) + ID_GAP,
      );
      copy.#report.nextId = String(reserved + 1);
      return copy;
    } catch (error) {
      await copy.close();
      throw error;
    }
  }

  close(): Promise<void> {
    return this.#to.close();
  }

  report(copied: readonly string[]): CopyReport {
    return { ...this.#report, relatedQueues: [...this.#related].filter((queue) => !copied.includes(queue)) };
  }

  /** Notes first whether the copy is to be resumed, because after a failure both are paused. */
  async pauseBoth(): Promise<void> {
    // The queue names its record, so that a copy to another cluster, or to a queue that was obliterated,
    // restarts from the beginning.
    const copyId = (await this.#to.getQueueMetaField('copyId')) ?? randomUUID();
    await this.#to.setQueueMeta({ copyId });
    this.#record = this.#from.toKey(`cordwood:${copyId}`);
    const [resumes, hasRun] = await this.#redis.hmget(this.#record, 'resumes', 'hasRun');
    if (resumes === null) {
      const staysPaused =
        (await this.#to.hasQueueMetaField('paused')) || (hasRun === null && (await this.#from.isPaused()));
      await this.#redis.hset(this.#record, { resumes: String(!staysPaused) });
    }
    await this.#from.pause();
    await this.#to.pause(true);
  }

  async resume(): Promise<void> {
    if ((await this.#redis.hget(this.#record, 'resumes')) === 'true') await this.#to.pause(false);
    await this.#redis.hset(this.#record, { hasRun: 'true' });
    await this.#redis.hdel(this.#record, 'resumes');
  }

  /** An active job without a lock has lost its worker. It is copied as a waiting one. */
  async awaitWorkers(onWait: CopyOptions['onWait']): Promise<void> {
    for (let round = 1; ; round++) {
      const active = await this.#from.getRanges(['active'], 0, -1);
      const locks = await Promise.all(active.map((id) => this.#redis.get(this.#from.toKey(`${id}:lock`))));
      const held = active.filter((_, at) => locks[at] !== null);
      if (held.length === 0) return;
      if (round % 10 === 0) onWait?.(this.#from.name, held);
      await pause(systemRuntime, 100);
    }
  }

  async copyAll(): Promise<void> {
    if ((await this.#redis.hget(this.#record, 'hasRun')) === null) {
      const settings = await this.#redis.hgetall(this.#from.toKey('meta'));
      await this.#to.setQueueMeta(
        Object.fromEntries(Object.entries(settings).filter(([name]) => SETTINGS.includes(name))),
      );
    }
    await this.#copySchedulers();
    const seen = new Set<string>();
    for (const state of STATES) {
      // BullMQ 5 adds the jobs of a paused queue to a list of their own.
      const all =
        state === 'paused'
          ? (await this.#redis.lrange(this.#from.toKey(state), 0, -1)).reverse()
          : await this.#from.getRanges([state], 0, -1, true);
      const ids = all.filter((id) => !seen.has(id));
      for (let at = 0; at < ids.length; at += PAGE) {
        const page = await Promise.all(ids.slice(at, at + PAGE).map((id) => this.#read(id, state)));
        const found = page.filter((job) => job !== null);
        for (const { json } of found) seen.add(json.id);
        await this.#copyJobs(found, state === 'paused' ? 'waiting' : state);
      }
    }
  }

  async #copySchedulers(): Promise<void> {
    const key = this.#from.toKey('repeat');
    for (const id of await this.#redis.zrange(key, 0, -1)) {
      const next = Number(await this.#redis.zscore(key, id));
      const mark = `scheduler:${id}`;
      if ((await this.#redis.hget(this.#record, mark)) === null) {
        const scheduler = fromSchedulerFields(await this.#redis.hgetall(`${key}:${id}`), next);
        if (await this.#to.send('importScheduler', id, scheduler)) this.#report.schedulers.push(id);
        await this.#redis.hset(this.#record, { [mark]: '' });
      }
      this.#nextJobs.set(`repeat:${id}:${next}`, (await this.#to.ask('scheduler', id))?.next === next);
    }
  }

  /** Resolves to null if the job has been removed, or is no longer delayed. */
  async #read(id: string, state: (typeof STATES)[number]): Promise<Found | null> {
    const redis = this.#redis;
    const key = this.#from.toKey(id);
    const list = toList(state) ?? List.wait;
    const isSorted = list !== List.wait && list !== List.active;
    const [json, score, logs, unprocessed, processed, ignored, failed] = await Promise.all([
      this.#from.getBackend().getJobData(id),
      isSorted ? redis.zscore(this.#from.toKey(state), id) : '0',
      redis.lrange(`${key}:logs`, 0, -1),
      redis.smembers(`${key}:dependencies`),
      redis.hgetall(`${key}:processed`),
      redis.hgetall(`${key}:failed`),
      redis.zrange(`${key}:unsuccessful`, 0, -1),
    ]);
    if (json === undefined || score === null) return null;
    const sortMs = Math.floor(Number(score) / (list === List.delayed ? DELAY_SCALE : 1));
    const children = [
      ...unprocessed.map((child) => [Standing.unprocessed, child, ''] as const),
      ...Object.entries(processed).map((entry) => [Standing.processed, ...entry] as const),
      ...Object.entries(ignored).map((entry) => [Standing.ignored, ...entry] as const),
      ...failed.map((child) => [Standing.failed, child, ''] as const),
    ];
    for (const child of unprocessed) this.#related.add(child.slice(0, child.lastIndexOf(':')));
    if (json.parent && list !== List.completed) this.#related.add(json.parent.queueKey);
    const stored = toStoredJob({ ...json, id });
    return {
      json: { ...json, id },
      imported: [stored, list, sortMs, await this.#claimMs(id, json)],
      logs,
      children,
    };
  }

  /** Returns for how long the job keeps its deduplication id: 0 until it ends, null if it does not have it. */
  async #claimMs(id: string, { deduplicationId }: JobJson): Promise<number | null> {
    if (!deduplicationId) return null;
    const key = this.#from.toKey(`de:${deduplicationId}`);
    if ((await this.#redis.get(key)) !== id) return null;
    const ms = Number(await this.#redis.runCommand(TIME_TO_LIVE, [key]));
    return ms === -1 ? 0 : ms > 0 ? ms : null;
  }

  async #copyJobs(found: readonly Found[], state: string): Promise<void> {
    if (found.length === 0) return;
    // The mark includes the job's timestamp, because a custom ID may be reused.
    const markOf = ({ json }: Found): string => `job:${json.timestamp}:${json.id}`;
    const marks = await this.#redis.hmget(this.#record, ...found.map(markOf));
    const fresh = found.filter((_, at) => marks[at] === null);
    this.#report.copiedBefore += found.length - fresh.length;
    const wanted = fresh.filter(({ json }) => this.#nextJobs.get(json.id) !== false);
    for (const { json } of fresh)
      if (this.#nextJobs.get(json.id) === false) this.#report.duplicates.push(json.id);
    for (const piece of piecesOf(wanted, ({ imported }) => JSON.stringify(imported).length)) {
      const done: Found[] = [];
      try {
        const isStored = await this.#to.send(
          'importJobs',
          piece.map(({ imported }) => imported),
        );
        for (const [at, job] of piece.entries()) {
          const id = isStored[at] ? job.json.id : await this.#storeUnderOtherId(job);
          if (id === null) continue;
          await this.#copyLogsAndChildren(job, id);
          done.push(job);
        }
      } catch (error) {
        // Such a job is alone in its piece.
        if (!CordwoodError.is(error) || error.code !== 'TOO_LARGE' || piece.length > 1) throw error;
        this.#report.leftBehind.push({ id: piece[0]!.json.id, reason: error.message });
      }
      if (done.length === 0) continue;
      await this.#redis.hset(this.#record, Object.fromEntries(done.map((job) => [markOf(job), ''])));
      this.#report.jobs[state] = (this.#report.jobs[state] ?? 0) + done.length;
    }
  }

  /** For a job whose id another one has. Resolves to its new id; to null if it was not stored. */
  async #storeUnderOtherId({
    json,
    imported: [[id, ...fields], ...place],
    children,
  }: Found): Promise<string | null> {
    if (this.#nextJobs.has(id) || (!json.repeatJobKey && json.opts.jobId === id)) {
      this.#report.duplicates.push(id);
      return null;
    }
    const newId = `redis-${id}`;
    const isInFlow = Boolean(json.parent) || children.length > 0;
    if (isInFlow || !(await this.#to.send('importJobs', [[[newId, ...fields], ...place]]))[0]) {
      this.#report.leftBehind.push({
        id,
        reason: `another job has its id${isInFlow ? ', and a job in a flow cannot be given a new one' : ''}`,
      });
      return null;
    }
    this.#report.renamed.push({ id, newId });
    return newId;
  }

  async #copyLogsAndChildren({ logs, children }: Found, id: string): Promise<void> {
    let first = 0;
    for (const lines of piecesOf(
      logs.map((line) => toShortText(line)),
      ({ length }) => length,
    )) {
      await this.#to.send('importLogs', id, first, lines);
      first += lines.length;
    }
    for (const piece of piecesOf(children, ([, key, value]) => key.length + value.length))
      await this.#to.send('importChildren', id, piece);
  }
}

/** Returns the lines that say what a copy has done. */
export function describeCopy(report: CopyReport): string[] {
  const { queue, jobs, copiedBefore, schedulers, renamed, duplicates, leftBehind, relatedQueues, nextId } =
    report;
  const counts = Object.entries(jobs).map(([state, count]) => `${count} ${state}`);
  return [
    `copied ${counts.join(', ') || 'no jobs'}${copiedBefore > 0 ? ` (${copiedBefore} more in earlier runs)` : ''}`,
    ...schedulers.map((id) => `copied the scheduler ${id}`),
    ...renamed.map(({ id, newId }) => `job ${id} is now ${newId}, because another job has its id`),
    ...duplicates.map(
      (id) => `job ${id} was not copied, because the queue has that job or scheduler already`,
    ),
    ...leftBehind.map(({ id, reason }) => `job ${id} STAYS IN REDIS: ${reason}`),
    ...relatedQueues.map(
      (other) => `its flows have jobs in ${other}: COPY THAT QUEUE TOO, together with this one`,
    ),
    `new jobs get ids from ${nextId} on`,
  ].map((line) => `${queue}: ${line}`);
}
