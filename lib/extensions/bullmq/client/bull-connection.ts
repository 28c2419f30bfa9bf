import { randomUUID } from 'node:crypto';
import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Client } from '../../../client/client.ts';
import { type AbortListener, forgetAbort, listenForAbort } from '../../../client/calls/abort-signals.ts';
import { LinkedSignal } from '../../../client/calls/linked-signal.ts';
import { runningTimer } from '../../../client/calls/running-clock.ts';
import type { CallOptions, ClientOptions, QueryOptions } from '../../../client/options.ts';
import type { PartCalls, PinningCalls } from '../../../client/part-calls.ts';
import { MAX_TIMER_MS } from '../../../util/check-options.ts';
import { systemRuntime } from '../../../util/runtime.ts';
import type { Commands, Queries } from '../state/bull-part.ts';
import { BULL_OP } from '../state/calls.ts';
import { Batcher } from './batcher.ts';

/**
 * BullMQ's `connection` option: a client, which its owner closes, or the options of one. All queues and workers that get
 * the same object with options share a client, which ends with the last of them.
 */
export type ConnectionOption = Client | ClientOptions;

/** What a command or query takes after the name of its queue. */
export type InputsOf<Rule> = Rule extends (store: never, queue: never, ...inputs: infer Inputs) => unknown
  ? Inputs
  : never;

/** The timeout of a call that waits for as long as an outage lasts. */
export const FOREVER_MS: number = MAX_TIMER_MS;
/** How much longer than its wait a request may take. */
export const ANSWER_MS = 5000;
/** An outage is reported at this interval, from when it has lasted as long. */
const REPORT_MS = 5000;

/**
 * The commands that a worker sends on its own initiative. `worker.close(true)` does not wait for them, and the program
 * cannot, so a client that closes next must not warn of them.
 */
const MARKS: { readonly [Name in keyof Commands]?: CallOptions } = {
  extendLocks: { isRenewal: true, isUnordered: true },
  announce: { isUpkeep: true },
  dropOldEvents: { isUpkeep: true },
  rescueStalled: { isUpkeep: true },
  take: { isUpkeep: true },
};

/** A queue or worker that uses a connection. */
export interface ConnectionUser {
  /** The cluster cannot be reached, or has no leader. Calls keep waiting. */
  onOutage(error: CordwoodError): void;
}

const connections = new WeakMap<object, BullConnection>();

/** The connection to the `BullPart` of a cluster, shared by all backends with the same `connection` option. */
export class BullConnection {
  /** How long the program wants calls to wait, and to wait for the first connection; undefined if it has not said. */
  readonly timeoutMs: number | undefined;
  readonly connectTimeoutMs: number | undefined;
  readonly #options: ClientOptions | null;
  readonly #users = new Set<ConnectionUser>();
  readonly #batcher = new Batcher((name, queue, inputs, options) =>
    this.#call('send', [BULL_OP, name, [queue, ...inputs]], options),
  );
  #client: Client | null;
  #connecting: { readonly client: Promise<Client>; readonly stop: AbortController } | null = null;
  /** Of `#client`. */
  #calls: Partial<PinningCalls> | undefined;
  #leaderlessLooks = 0;
  #cancelWatch = (): void => undefined;

  private constructor(given: ConnectionOption) {
    // Not `instanceof`: the client may come from another copy of this package.
    const isClient = 'send' in given;
    this.#client = isClient ? given : null;
    this.#options = isClient ? null : given;
    this.timeoutMs = isClient ? given.givenTimeoutMs : given.timeoutMs;
    this.connectTimeoutMs = this.#options?.connectTimeoutMs ?? this.timeoutMs;
  }

  static of(given: unknown): BullConnection {
    if (!isConnection(given))
      throw badArgument(
        new TypeError("BullMQ's connection must be a Cordwood client, or { addresses: ['host:12380', …] }."),
      );
    const connection = connections.get(given) ?? new BullConnection(given);
    connections.set(given, connection);
    return connection;
  }

  /** The calls of a client that the program has given, and may close under a worker. */
  get givenCalls(): Partial<PartCalls> | undefined {
    return this.#options === null ? this.#client!.partCalls : undefined;
  }

  /** Whether the client is that of a node in this process. */
  get isLocal(): boolean {
    return (this.#client as Partial<Client> | null)?.closeHooks?.onPhase !== undefined;
  }

  /** For how long there has been no leader, at least. */
  get outageMs(): number {
    return Math.max(0, this.#leaderlessLooks - 1) * REPORT_MS;
  }

  /** Whether the client's token has a rate. */
  get hasRate(): boolean {
    return (this.#calls ??= this.#client?.partCalls)?.hasRate?.() === true;
  }

  /** Whether that rate holds calls back now. */
  get isHeldBack(): boolean {
    return this.#calls?.isHeldBack?.() === true;
  }

  /** See `PartCalls.sendAtExit`. */
  sendAtExit(): void {
    this.#batcher.flush();
    this.#calls?.sendAtExit?.();
  }

  acquire(user: ConnectionUser): void {
    if (this.#users.add(user).size === 1) this.#watch();
  }

  async release(user: ConnectionUser): Promise<void> {
    this.#users.delete(user);
    if (this.#users.size > 0) return;
    this.#batcher.flush();
    this.#cancelWatch();
    this.#leaderlessLooks = 0;
    if (this.#options === null) return;
    const connecting = this.#connecting;
    this.#client = this.#connecting = null;
    this.#calls = undefined;
    connecting?.stop.abort();
    await connecting?.client.then(
      (client) => client.close(),
      () => undefined,
    );
  }

  /** Resolves when there is a client: a program may start before its cluster. */
  connect({ timeoutMs = ANSWER_MS, signal }: CallOptions): Promise<Client> {
    if (this.#client !== null) return Promise.resolve(this.#client);
    if (this.#users.size === 0 || signal?.aborted === true) return Promise.reject(connectionClosed());
    if (this.#connecting === null) {
      const stop = new AbortController();
      const linked = new LinkedSignal(this.#options!.signal);
      stop.signal.addEventListener('abort', () => linked.abort(stop.signal.reason));
      const connected = this.#keepConnecting(stop, linked.signal).finally(() => linked.unlink());
      this.#connecting = { client: connected, stop };
    }
    const { client } = this.#connecting;
    return new Promise((resolve, reject) => {
      const end = (): void => {
        cancel();
        if (signal !== undefined) forgetAbort(signal, listener);
      };
      const fail = (error: Error): void => {
        end();
        reject(error);
      };
      const listener: AbortListener = { onAbort: () => fail(connectionClosed()) };
      const cancel = runningTimer(systemRuntime, timeoutMs, () => {
        const message = `no node could be reached within ${timeoutMs} ms: ${this.#options!.addresses.join(', ')}`;
        fail(new CordwoodError('CONNECTION_LOST', message, { outcome: 'not_applied' }));
      });
      if (signal !== undefined) listenForAbort(signal, listener);
      client.then((connected) => {
        end();
        resolve(connected);
      }, fail);
    });
  }

  async #keepConnecting(stop: AbortController, signal: AbortSignal): Promise<Client> {
    const options = this.#options!;
    for (;;) {
      try {
        const client = await Client.connect({ ...options, signal });
        if (!stop.signal.aborted) this.#client = client;
        return client;
      } catch (error) {
        if (stop.signal.aborted) throw connectionClosed(error);
        // After any other error, such as a token that is refused, the next call tries again.
        if (!CordwoodError.is(error) || error.code !== 'CONNECTION_LOST') {
          this.#connecting = null;
          throw error;
        }
        this.#report(error);
      }
    }
  }

  /** Looks now and then whether there is a leader. */
  #watch(): void {
    const client = this.#client;
    const isLeaderless = client !== null && (client.leader === null || client.node === null);
    this.#leaderlessLooks = isLeaderless ? this.#leaderlessLooks + 1 : 0;
    if (this.outageMs > 0)
      this.#report(
        new CordwoodError(
          'NO_LEADER',
          'the cluster has no leader, or cannot be reached: calls wait until it is available',
        ),
      );
    this.#cancelWatch = systemRuntime.timer(REPORT_MS, () => this.#watch(), true);
  }

  #report(error: CordwoodError): void {
    for (const user of this.#users) user.onOutage(error);
  }

  send<Name extends keyof Commands>(
    name: Name,
    queue: string,
    inputs: InputsOf<Commands[Name]>,
    options: CallOptions,
  ): Promise<ReturnType<Commands[Name]>> {
    const marks = MARKS[name];
    const how = marks === undefined ? options : { ...options, ...marks };
    return this.#batcher.send(name, queue, inputs, how) as Promise<ReturnType<Commands[Name]>>;
  }

  ask<Name extends keyof Queries>(
    name: Name,
    queue: string,
    inputs: InputsOf<Queries[Name]>,
    options: QueryOptions,
  ): Promise<ReturnType<Queries[Name]>> {
    this.#batcher.flush();
    return this.#call('ask', [BULL_OP, name, [queue, ...inputs]], options);
  }

  /** Waits in the leader's line of a queue's idle workers. Resolves to whether it is this one's turn to take a job. */
  waitInLine(queue: string, waitMs: number, signal: AbortSignal): Promise<boolean> {
    return this.#waitFor([BULL_OP, 'take', [queue]], waitMs, signal);
  }

  /** Tells the leader that a client lives. Resolves to whether it is on the list of its queue. */
  async reportPresence(queue: string, id: string, signal: AbortSignal): Promise<boolean> {
    return !(await this.#waitFor([BULL_OP, 'announce', [queue, id]], 0, signal));
  }

  async #waitFor(command: unknown, waitMs: number, signal: AbortSignal): Promise<boolean> {
    const options = { timeoutMs: waitMs + ANSWER_MS, signal };
    const { requestWriter } = await this.connect(options);
    const ticket = randomUUID();
    const request = { op: 'waitToTake', command: encodeValue(command), waitMs, ticket };
    try {
      return ((await requestWriter.admin(request, 'adminWait', options)) as { ready: boolean }).ready;
    } catch (error) {
      // The leader would wake this worker in vain, and the next one only after a while.
      if (signal.aborted)
        requestWriter.admin({ op: 'stopWaiting', ticket }, 'adminWait', {}).catch(() => undefined);
      throw error;
    }
  }

  /** Resolves when the client has capacity for another call. */
  async whenWritable(signal: AbortSignal | undefined): Promise<void> {
    await this.#client?.whenWritable(signal);
  }

  #call<T>(kind: 'send' | 'ask', call: unknown, options: QueryOptions): Promise<T> {
    const client = this.#client;
    if (client === null)
      return this.connect(options).then((connected) => callOn(connected, kind, call, options));
    return callOn(client, kind, call, options);
  }

  /** Returns an error that says more, if the reason for `error` is that the node has no `BullPart`, or an older one. */
  async explain(error: unknown): Promise<unknown> {
    const isRefusal = (given: unknown): boolean => (given as CordwoodError | null)?.code === 'BAD_COMMAND';
    if (!isRefusal(error)) return error;
    if (isRefusal(await this.#call('ask', [BULL_OP, 'rules'], {}).catch((other: unknown) => other)))
      return noPart();
    return error;
  }
}

function callOn<T>(client: Client, kind: 'send' | 'ask', call: unknown, options: QueryOptions): Promise<T> {
  // A machine without the part would mistake the call for one of its own commands.
  return client.whyNot('bullmq') === null ? client[kind]<T>(call, options) : Promise.reject(noPart());
}

function isConnection(given: unknown): given is ConnectionOption {
  const { send, addresses } = (given ?? {}) as Partial<Client & ClientOptions>;
  return typeof send === 'function' || Array.isArray(addresses);
}

function noPart(): CordwoodError {
  return new CordwoodError(
    'UNSUPPORTED',
    'This cluster does not support BullMQ queues: add ' + 'new BullPart() to the parts of its state machine.',
  );
}

const CLOSED = 'Connection is closed.';

export function isClosed(error: unknown): boolean {
  return (error as Error | null)?.message === CLOSED;
}

/** BullMQ knows this error by its text. A worker then waits and tries the same call again. */
export function connectionClosed(cause?: unknown): Error {
  return new Error(CLOSED, { cause });
}
