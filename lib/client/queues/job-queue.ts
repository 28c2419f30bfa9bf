import { performance } from 'node:perf_hooks';
import { badArgument } from '../../../protocol/errors.ts';
import { QueueOp } from '../../../protocol/machines/queues.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import {
  decodeFailed,
  decodeFound,
  decodeJob,
  decodeNumber,
  decodeQueues,
  decodeSchedules,
  decodeStatus,
  type FailedJob,
  nextTimeOf,
  type QueueInfo,
  type QueuePage,
  type QueueSettings,
  type QueueStatus,
  type Recurrence,
  ruleOf,
  type Schedule,
  queuesQuery,
  settingsOf,
  writePush,
  writeQueueOp,
} from '../../machine/queues/operations.ts';
import { SETTINGS } from '../../machine/queues/queue-settings.ts';
import { assertKnown } from '../../util/check-options.ts';
import { assertOptions } from '../calls/check-call.ts';
import type { CommandOptions, QueryOptions } from '../client-core.ts';
import type { CallOptions } from '../options.ts';
import { Job } from './job.ts';
import type { PartCalls } from '../part-calls.ts';
import { type JobsOptions, takeJobs, work, type WorkOptions } from './work.ts';

export interface PushOptions extends CommandOptions {
  /** The job can be taken after this time. Default: at once. */
  readonly delayMs?: number | undefined;
  /** As long as a job with this key is waiting, delayed or taken, no other one is added. 1 to 255 bytes. */
  readonly key?: string | undefined;
}

export interface TakeJobOptions extends CallOptions {
  /**
   * How long to wait for a job, in milliseconds, at most a day. Workers that wait get jobs in the order in which they
   * came. `timeoutMs` starts after this time. Default: do not wait.
   */
  readonly waitMs?: number | undefined;
  /** How long this worker has the job. Default: the queue's setting, or 30 s if it has none. */
  readonly leaseMs?: number | undefined;
}

/**
 * A handle for one queue, made by `client.queue(name)`. That sends no request. A queue exists as soon as it has a job.
 *
 * Each job is taken by one worker at a time, and stays in the cluster until it is acknowledged. If its worker dies,
 * another worker gets it, so a job may run more than once. `Value` is the type of the values; it is not checked at run
 * time.
 *
 * @example
 * const mails = client.queue<Mail>('mail');
 * await mails.push({ to: 'ann@example.org' });
 * await mails.work(async (job) => send(job.value));
 */
export class JobQueue<Value = unknown> {
  readonly name: string;
  readonly #calls: PartCalls;

  /** @internal Use `client.queue`. */
  constructor(calls: PartCalls, name: string) {
    this.#calls = calls;
    this.name = name;
  }

  /**
   * Adds a job at the end. Resolves to its number, or to that of the job that has the same key.
   *
   * @throws CordwoodError `LIMIT` if the queue is full
   */
  push(value: Value, options?: PushOptions): Promise<number> {
    const write = this.#calls.write(options, decodeNumber, (out) => {
      writePush(
        out,
        this.name,
        (body) => {
          writeValue(body, value);
        },
        options?.delayMs,
        options?.key,
      );
    });
    return write as Promise<number>;
  }

  /** Adds up to 10,000 jobs, or none. Resolves to their numbers. */
  async pushMany(
    values: readonly Value[],
    options?: CommandOptions & Pick<PushOptions, 'delayMs'>,
  ): Promise<number[]> {
    if (values.length === 0) return [];
    const first = await this.#command(options, QueueOp.pushMany, values, options?.delayMs);
    return values.map((_, i) => first! + i);
  }

  /**
   * Takes the first job. Resolves to undefined if there is none. With `waitMs`, it waits for a job first, even if the
   * queue does not exist yet.
   */
  async take(given?: TakeJobOptions): Promise<Job<Value> | undefined> {
    assertOptions(given);
    const { leaseMs, ...options } = given ?? {};
    let sentMs = performance.now();
    const job = await this.#calls.write(
      options,
      (status, bytes, start, end) => {
        // The command was sent only when there was a job.
        if (options.waitMs !== undefined) sentMs = performance.now();
        return decodeJob(status, bytes, start, end);
      },
      (out) => {
        writeQueueOp(out, QueueOp.take, this.name, leaseMs);
      },
    );
    return job === undefined ? undefined : new Job<Value>(this.#calls, this.name, job, sentMs);
  }

  /**
   * Takes jobs one after the other, and renews their leases until they are acknowledged, given back or failed: do one of
   * these with each, because only `concurrency` jobs are at hand at a time. The loop ends when `signal` aborts.
   *
   * @example
   * for await (const job of mails.jobs({ signal })) {
   *   await send(job.value);
   *   await job.ack();
   * }
   */
  jobs(options: JobsOptions = {}): AsyncGenerator<Job<Value>, void, undefined> {
    return takeJobs<Value>(this, options);
  }

  /**
   * Calls `handler` for each job, up to `concurrency` at a time. A job is acknowledged when its handler has ended, and
   * has failed if it threw. Resolves when `signal` has aborted and the last handler has ended.
   */
  work(handler: (job: Job<Value>) => unknown, options: WorkOptions<Value> = {}): Promise<void> {
    return work<Value>(this, handler, options);
  }

  /** Resolves to the number of jobs in each state and the settings; to undefined if there is no such queue. */
  async status(options?: QueryOptions): Promise<QueueStatus | undefined> {
    const status = await this.#query(options, decodeStatus, QueueOp.info);
    return status === undefined ? undefined : { name: this.name, ...status };
  }

  /** Changes the settings of the queue. Settings that are left out stay unchanged. */
  async set(settings: QueueSettings, options?: CommandOptions): Promise<void> {
    assertKnown(
      settings,
      SETTINGS.map(([name]) => name),
    );
    await this.#command(options, QueueOp.set, settingsOf(settings));
  }

  /** Lists the jobs that failed permanently, the oldest first. */
  async *failed(options?: QueryOptions): AsyncGenerator<FailedJob<Value>, void, undefined> {
    for (let after: number | undefined; ;) {
      const page = await this.#query(options, decodeFailed, QueueOp.failed, after);
      yield* page.elements as FailedJob<Value>[];
      if (!page.more || page.elements.length === 0) return;
      after = page.elements.at(-1)!.id;
    }
  }

  /** Retries a failed job, or all of them. Resolves to the number of jobs that are retried. */
  retry(id?: number, options?: CommandOptions): Promise<number> {
    return this.#move(options, QueueOp.retry, id);
  }

  /**
   * Removes a job that has failed, waits or is delayed. Without a number, it removes all failed jobs. Resolves to the
   * number of removed jobs.
   *
   * @throws CordwoodError `NOT_FOUND`, or `CONFLICT` if a worker has the job
   */
  discard(id?: number, options?: CommandOptions): Promise<number> {
    return this.#move(options, QueueOp.discard, id);
  }

  /**
   * Adds a job every `everyMs` or by a cron expression, from now on. While the last one is not done, no other is
   * added. Programs may call this at each start. Resolves to the time of the next job, in milliseconds since 1970.
   *
   * @example
   * await reports.schedule('weekly', { cron: '0 6 * * mon', tz: 'Europe/Berlin' }, { to: 'all' });
   */
  async schedule(
    name: string,
    recurrence: Recurrence,
    value: Value,
    options?: CommandOptions,
  ): Promise<number> {
    if (typeof recurrence !== 'object')
      throw badArgument(new TypeError('a schedule begins with its name and { everyMs } or { cron }'));
    assertKnown(recurrence, ['everyMs', 'cron', 'tz']);
    const rule = ruleOf(recurrence);
    return nextTimeOf(rule, await this.#command(options, QueueOp.schedule, name, rule, value ?? null));
  }

  /** Ends a schedule. Resolves to false if there is none with this name. */
  unschedule(name: string, options?: CommandOptions): Promise<boolean> {
    return this.#calls.write(options, decodeFound, (out) => {
      writeQueueOp(out, QueueOp.unschedule, this.name, name);
    });
  }

  /** Resolves to the schedules of the queue. */
  schedules(options?: QueryOptions): Promise<Schedule<Value>[]> {
    return this.#query(options, decodeSchedules, QueueOp.schedules) as Promise<Schedule<Value>[]>;
  }

  /** Removes the queue with all jobs, schedules and settings. Resolves to false if there is none. */
  drop(options?: CommandOptions): Promise<boolean> {
    return this.#calls.write(options, decodeFound, (out) => {
      writeQueueOp(out, QueueOp.drop, this.name);
    });
  }

  async #move(options: CommandOptions | undefined, op: QueueOp, id: number | undefined): Promise<number> {
    let sum = 0;
    for (;;) {
      const moved = await this.#command(options, op, id);
      sum += moved!;
      if (id !== undefined || moved === 0) return sum;
    }
  }

  #command(options: CommandOptions | undefined, op: QueueOp, ...fields: unknown[]): Promise<number | null> {
    return this.#calls.write(options, decodeNumber, (out) => {
      writeQueueOp(out, op, this.name, ...fields);
    });
  }

  #query<T>(
    options: QueryOptions | undefined,
    decode: (status: number, bytes: Uint8Array, start: number, end: number) => T,
    op: QueueOp,
    ...fields: unknown[]
  ): Promise<T> {
    return this.#calls.read(options, decode, (out) => {
      writeQueueOp(out, op, this.name, ...fields);
    });
  }
}

/** Lists the queues, sorted by the bytes of their names. */
export async function* listQueues(
  calls: PartCalls,
  prefix: string,
  options: QueryOptions | undefined,
): AsyncGenerator<QueueInfo, void, undefined> {
  for (let after: string | null = null; ;) {
    const query = queuesQuery(prefix, after);
    const page: QueuePage<QueueInfo> = await calls.read(options, decodeQueues, (out) => {
      writeValue(out, query);
    });
    yield* page.elements;
    if (!page.more || page.elements.length === 0) return;
    after = page.elements.at(-1)!.name;
  }
}
