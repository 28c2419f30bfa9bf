import { EventEmitter } from 'node:events';
import { hostname } from 'node:os';
import type { KeysMap } from 'bullmq';
import { MAX_ADMIN_WAIT_MS } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { CallOptions, QueryOptions } from '../../../client/options.ts';
import { isRetryable } from '../../../client/retry.ts';
import type { Commands, Queries } from '../state/bull-part.ts';
import type { EventId } from '../state/calls.ts';
import { pause, systemRuntime } from '../../../util/runtime.ts';
import {
  ANSWER_MS,
  type BullConnection,
  connectionClosed,
  type ConnectionUser,
  FOREVER_MS,
  type InputsOf,
} from './bull-connection.ts';
import { JobWatch, type OnJobDue } from './job-watch.ts';
import { PendingCalls } from './pending-calls.ts';
import { Presence } from './presence.ts';
import { toEntries, toEventId } from './translate.ts';

const RETRY_MS = 100;
/** Longest wait for events, if BullMQ asks for one without end. */
const MAX_WAIT_MS = 60_000;

/** What `queue.keys` has in BullMQ. */
const KEYS =
  'active wait waiting-children paused id delayed prioritized stalled-check completed failed stalled repeat limiter meta events pc marker de';

/** What a worker or a reader of events says of itself. Bull Board shows only those that have an `addr`. */
export interface Listed {
  readonly name: string;
  readonly addr: string;
  readonly sinceMs: number;
}

/** Whose backend it is. Those of the queues in a flow use the connection of their producer. */
export type Role = 'worker' | 'flow' | 'other';

/**
 * The first of the layers of the backend: the names of a queue, its connection, and waiting for jobs and events.
 *
 * Calls wait through an outage, as those of ioredis do. A timeout that the program has given limits all but a worker's:
 * if `updateProgress` threw, its job would fail.
 */
export class QueueLink extends EventEmitter implements ConnectionUser {
  readonly qualifiedName: string;
  readonly minimumBlockTimeout = 0.001;
  closing: Promise<void> | undefined;

  protected readonly connection: BullConnection;
  protected readonly prefix: string;
  readonly #name: string;
  protected readonly role: Role;
  #keys: KeysMap | undefined;

  readonly #calls: PendingCalls;
  /** The calls that only look for work. A worker that closes waits for them before it closes its backend. */
  protected readonly searches: PendingCalls;
  #ready: Promise<void> | null = null;
  #isDisconnected = false;
  #presence: Presence | null = null;
  /** The last event before it was listed. Resolves to null if the cluster has not answered. */
  protected listed: Promise<EventId | null> = Promise.resolve(null);
  #watch: JobWatch | null = null;
  readonly #waiters = new Set<OnJobDue>();
  #reading: AbortController | null = null;

  constructor(connection: BullConnection, prefix: string, name: string, role: Role) {
    super();
    this.connection = connection;
    this.prefix = prefix;
    this.#name = name;
    this.qualifiedName = `${prefix}:${name}`;
    this.role = role;
    const timeoutMs = role === 'worker' ? FOREVER_MS : (connection.timeoutMs ?? FOREVER_MS);
    this.#calls = new PendingCalls(timeoutMs);
    this.searches = new PendingCalls(timeoutMs);
    if (role !== 'flow') connection.acquire(this);
  }

  onOutage(error: CordwoodError): void {
    if (this.#calls.calls + this.searches.calls > 0) this.report(error);
  }

  protected abortCalls(): void {
    this.#calls.giveUp();
  }

  protected report(error: unknown): void {
    if (this.closing === undefined && this.listenerCount('error') > 0) this.emit('error', error);
  }

  get keys(): KeysMap {
    return (this.#keys ??= Object.fromEntries(['', ...KEYS.split(' ')].map((key) => [key, this.toKey(key)])));
  }

  toKey(type: string): string {
    return `${this.qualifiedName}:${type}`;
  }

  parseNodeKey(key: string): { prefix: string; queueName: string; id: string } {
    const parts = key.split(':');
    return { prefix: parts.slice(0, -2).join(':'), queueName: parts.at(-2) ?? '', id: parts.at(-1)! };
  }

  clientName(suffix = ''): string {
    return `${this.prefix}:${Buffer.from(this.#name).toString('base64')}${suffix}`;
  }

  /** BullMQ calls this before each job ends, so the promise is cached. */
  waitUntilReady(): Promise<void> {
    if (this.#ready !== null) return this.#ready;
    const timeoutMs = this.role === 'worker' ? FOREVER_MS : (this.connection.connectTimeoutMs ?? FOREVER_MS);
    const connect = (options: CallOptions): Promise<unknown> =>
      this.connection.connect({ ...options, timeoutMs });
    return (this.#ready = this.#follow(this.searches, connect).then(
      async () => {
        await this.listed;
        this.emit('ready');
      },
      (error: unknown) => {
        this.#ready = null;
        throw error;
      },
    ));
  }

  /** Lists this backend for `getWorkers` or `getQueueEvents`, until it is closed. */
  async setName(name: string): Promise<void> {
    if (this.#isDisconnected) return;
    const presence = (this.#presence ??= new Presence(this.connection, this.qualifiedName));
    const about = JSON.stringify({
      name,
      addr: `${hostname()}:${process.pid}`,
      sinceMs: Date.now(),
    } satisfies Listed);
    this.listed = this.#follow(this.searches, (options) => presence.enter(about, options));
    this.#ready = null;
    await this.listed;
  }

  /** Without `force`, calls under way get their answers first, unless the cluster is away. */
  close(force = false): Promise<void> {
    if (this.role === 'flow') return Promise.resolve();
    return (this.closing ??= (async () => {
      const ends = [this.disconnect(), this.#calls.settle(), this.searches.settle()];
      if (!force) await Promise.all(ends);
      await this.connection.release(this);
      this.emit('close');
    })());
  }

  /** Ends all waiting permanently. */
  async disconnect(): Promise<void> {
    if (this.#isDisconnected || this.role === 'flow') return;
    this.#isDisconnected = true;
    void this.disconnectBlocking();
    this.#watch?.release();
    this.#reading?.abort();
    await this.#presence?.leave();
  }

  /** Resolves to when a worker should look for a job; to null after `seconds`. */
  waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    if (this.#isDisconnected) return Promise.reject(connectionClosed());
    return new Promise((resolve) => {
      const waitMs = Math.min(Math.ceil(seconds * 1000), MAX_ADMIN_WAIT_MS);
      const over = new AbortController();
      let isInLine = true;
      const waiter = (atMs: number | null): void => {
        globalThis.clearTimeout(timer);
        if (isInLine) over.abort();
        this.#watch?.delete(waiter);
        this.#waiters.delete(waiter);
        resolve(atMs === null ? null : { member: atMs === 0 ? '0' : '1', score: atMs });
      };
      // The global timer, not the runtime's: a test that advances a fake clock expects its delayed jobs to run.
      const timer = globalThis.setTimeout(waiter, waitMs, null);
      this.#waiters.add(waiter);
      void this.#waitInLine(waitMs, over.signal).then((outcome) => {
        isInLine = false;
        if (over.signal.aborted || outcome === 'over') return;
        if (outcome === 'called') waiter(0);
        else (this.#watch ??= JobWatch.acquire(this.connection, this.qualifiedName)).add(waiter);
      });
    });
  }

  async #waitInLine(waitMs: number, signal: AbortSignal): Promise<'called' | 'over' | 'refused'> {
    // Longer than the worker's timer, which ends the wait.
    const lineMs = Math.min(waitMs + ANSWER_MS, MAX_ADMIN_WAIT_MS);
    while (!signal.aborted) {
      try {
        if (await this.connection.waitInLine(this.qualifiedName, lineMs, signal)) return 'called';
      } catch (error) {
        if (!isRetryable(error)) return 'refused';
      }
      await pause(systemRuntime, RETRY_MS, signal);
    }
    return 'over';
  }

  /** Ends a worker's wait with "never", so that it takes no job while it pauses or closes. */
  async disconnectBlocking(): Promise<void> {
    for (const waiter of this.#waiters) waiter(Infinity);
    this.#watch?.restart();
    void this.searches.settle();
  }

  async reconnectBlocking(): Promise<void> {
    // Each wait sends a new request, so there is nothing to restore.
  }

  /** `$` means the events since `setName`. BullMQ repeats it until there are some, and none may be lost in between. */
  async readEvents(id: string, blockMs: number): Promise<[string, [string, string[]][]][] | null> {
    const waitMs = blockMs > 0 ? Math.min(blockMs, MAX_WAIT_MS) : MAX_WAIT_MS;
    const after = id === '$' ? ((await this.listed) ?? (await this.ask('lastEvent'))) : toEventId(id);
    if (id === '$') this.listed = Promise.resolve(after);
    if (this.#isDisconnected) throw connectionClosed();
    const { signal } = (this.#reading ??= new AbortController());
    const options: QueryOptions = { level: 'local', timeoutMs: FOREVER_MS, signal };
    try {
      const [runs, trimmed] = await this.connection.ask(
        'events',
        this.qualifiedName,
        [after, waitMs],
        options,
      );
      return runs.length === 0 ? null : [[this.toKey('events'), toEntries(runs, trimmed, after)]];
    } catch (error) {
      throw signal.aborted ? connectionClosed() : await this.connection.explain(error);
    }
  }

  send<Name extends keyof Commands>(
    name: Name,
    ...inputs: InputsOf<Commands[Name]>
  ): Promise<ReturnType<Commands[Name]>> {
    const pending = name === 'take' ? this.searches : this.#calls;
    return this.#follow(pending, (options) =>
      this.connection.send(name, this.qualifiedName, inputs, options),
    );
  }

  ask<Name extends keyof Queries>(
    name: Name,
    ...inputs: InputsOf<Queries[Name]>
  ): Promise<ReturnType<Queries[Name]>> {
    return this.#follow(name === 'outlook' ? this.searches : this.#calls, (options) =>
      this.connection.ask(name, this.qualifiedName, inputs, options),
    );
  }

  async #follow<T>(pending: PendingCalls, call: (options: CallOptions) => Promise<T>): Promise<T> {
    const { options } = pending;
    pending.calls++;
    try {
      for (;;) {
        try {
          return await call(options);
        } catch (error) {
          if (options.signal!.aborted) throw connectionClosed(error);
          // The client holds as many calls as it can. A Redis client has no such limit.
          const isBusy = CordwoodError.is(error) && error.code === 'BUSY' && error.outcome !== 'unknown';
          if (!isBusy || options.timeoutMs !== FOREVER_MS) throw await this.connection.explain(error);
          await pause(systemRuntime, RETRY_MS);
          await this.connection.whenWritable(options.signal);
        }
      }
    } finally {
      pending.ended();
    }
  }
}
