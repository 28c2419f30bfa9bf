import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Repository } from '../../../lib/backup/repository.ts';
import { Client } from '../../../lib/built-in/client.ts';
import type { ClientOptions } from '../../../lib/client/options.ts';
import { Random } from '../../../lib/core/random.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Deployment } from './deployment.ts';
import type { Endpoint } from './host/virtual-sockets.ts';
import { timersOf } from './host/virtual-time.ts';

/** How a call has ended. */
export type Outcome<T> =
  | { readonly outcome: 'applied'; readonly value: T }
  | { readonly outcome: 'not_applied' | 'unknown'; readonly error: CordwoodError };

/** What an event may cost the programs. Whatever it does not name is a fault. */
export interface Costs {
  /** The nodes keep nothing in memory while it lasts. */
  readonly emptiesCaches?: boolean;
  /** The codes with which calls may fail while it lasts. */
  readonly errors?: readonly string[];
  /** A node goes away, so callers that depend on one node, as over HTTP and RESP, may have to ask another. */
  readonly losesNodes?: boolean;
  /** Nodes close their clients' connections, so calls that are never retried may fail with `CONNECTION_LOST`. */
  readonly closesConnections?: boolean;
  /** Leases may run out, so that a lock is lost or a job runs again. */
  readonly endsLeases?: boolean;
  /** Sound jobs must start as promptly as ever while it lasts. */
  readonly keepsServing?: boolean;
  /** Programs die with their work in hand. */
  readonly killsPrograms?: boolean;
  /** Reads are answered while the log takes no entries, so they show what should have expired. */
  readonly stopsExpiry?: boolean;
  /** It begins with the loss of a disk, and of any change that needed no quorum and had not left that node yet. */
  readonly losesDisk?: boolean;
}

/** What a program needs of the run that it is part of. */
export interface ProgramDeps {
  readonly deployment: Deployment;
  readonly costs: Costs;
  /** Whether nothing is about to change, so that programs can save CPU time. */
  readonly isQuiet: boolean;
  readonly eventBeganMs: number;
  readonly eventEndedMs: number;
  /** Throws unless the event explains that a call which began at `sinceMs` has failed with `error`. */
  excuse(error: unknown, sinceMs: number): void;
  progress(): void;
}

/**
 * One process of an application, as its workload sees it. Timers, clocks, random numbers and sockets are simulated, so a
 * workload uses Node's own, like any program.
 */
export class Program {
  readonly name: string;
  readonly rng: Random;
  readonly endpoint: Endpoint;
  readonly #deps: ProgramDeps;
  readonly #host: SimNode | undefined;
  readonly #stop = new AbortController();
  readonly #closers: (() => unknown)[] = [];
  readonly #clients: Client[] = [];
  #isClosing = false;
  #ids = 0;
  #hasEnded = false;

  /** `host`: the node in whose process it runs. Default: it has a process of its own. */
  constructor(deps: ProgramDeps, name: string, main: (program: Program) => Promise<void>, host?: SimNode) {
    const { deployment } = deps;
    this.#deps = deps;
    this.name = name;
    this.rng = new Random(Math.floor(deployment.rng.next() * 2 ** 32));
    this.#host = host;
    this.endpoint = host === undefined ? deployment.newProcess() : deployment.processOf(host);
    deployment
      .within(this.endpoint.runtime, async () => {
        await main(this);
        for (const close of this.#closers.toReversed()) await close();
      })
      .then(
        () => (this.#hasEnded = true),
        (error: unknown) => this.fail(error),
      );
  }

  /** The client addresses of the cluster. */
  get addresses(): string[] {
    return this.#deps.deployment.addresses;
  }

  /** For workloads with `hasBackup`. */
  get backup(): Repository {
    return this.#deps.deployment.backupStore!.repository().with({ runtime: this.endpoint.runtime });
  }

  get costs(): Costs {
    return this.#deps.costs;
  }

  /** Infinity before it has. */
  get eventBeganMs(): number {
    return this.#deps.eventBeganMs;
  }

  /** When the cluster had recovered from it; Infinity until it is over. */
  get eventEndedMs(): number {
    return this.#deps.eventEndedMs;
  }

  /** Whether the seed or the event gives the nodes a cache of a few pages. */
  get hasTinyCache(): boolean {
    return this.#deps.deployment.simulation.cacheBytes < Infinity || this.#deps.costs.emptiesCaches === true;
  }

  /** When the leader last changed. */
  get leaderChangedMs(): number {
    return this.#deps.deployment.leaderChangedMs;
  }

  /** The true time, which all programs can compare. */
  get nowMs(): number {
    return this.#deps.deployment.simulation.nowMs;
  }

  /** Aborts when the program is to end in an orderly way. */
  get stopping(): AbortSignal {
    return this.#stop.signal;
  }

  /** Resolves when `stopping` has aborted. */
  async stopped(): Promise<void> {
    if (!this.stopping.aborted) await once(this.stopping, 'abort');
  }

  /** Returns a text that no other call in this run returns. */
  unique(): string {
    return `${this.name}-${++this.#ids}`;
  }

  progress(): void {
    this.#deps.progress();
  }

  /** Ends the run. For listeners and handlers, whose errors would be caught. */
  fail(error: unknown): void {
    if (this.#isClosing && isClosed(error, 'not_applied')) return;
    if (!this.endpoint.runtime.dead) this.#deps.deployment.simulation.fail(error as Error);
  }

  /** Adds a line to the trace of the run. */
  trace(line: string): void {
    this.#deps.deployment.simulation.trace(`program ${this.name}: ${line}`);
  }

  /** Calls `close` when the main function has ended. */
  atExit(close: () => unknown): void {
    this.#closers.push(close);
  }

  /** Resolves to a client, which is closed at the end. Like an orchestrator, it tries until the cluster is there. */
  async connect(options: Partial<ClientOptions> = {}): Promise<Client> {
    const login = { token: this.#deps.deployment.auth?.token, ...options };
    const client =
      this.#host === undefined
        ? await this.retry(() => Client.connect({ addresses: this.addresses, ...login }))
        : Client.local(this.#host.raft!, options);
    this.#clients.push(client);
    this.atExit(() => client.close());
    return client;
  }

  /**
   * Makes a call. It fails the run if the call ends with an error that the event does not explain, unless that has the
   * code `refusal`, which is one of the call's answers.
   */
  async attempt<T>(call: () => Promise<T>, refusal?: string): Promise<Outcome<T>> {
    const sinceMs = this.nowMs;
    try {
      return { outcome: 'applied', value: await call() };
    } catch (error) {
      this.trace(String(error));
      if (this.#isClosing && isClosed(error, 'unknown')) this.fail(error);
      if (!CordwoodError.is(error) || error.code !== refusal) this.#deps.excuse(error, sinceMs);
      return { outcome: (error as CordwoodError).outcome, error: error as CordwoodError };
    }
  }

  /** Repeats a read, or a call with an idempotency key, until it is answered. */
  async retry<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await this.pause()) {
      const result = await this.attempt(call);
      if (result.outcome === 'applied') return result.value;
    }
  }

  /** Runs each step in a loop of its own, with pauses, until the program is to stop. */
  async repeat(...steps: (() => Promise<unknown>)[]): Promise<void> {
    await Promise.all(
      steps.map(async (step) => {
        for (; !this.stopping.aborted; await this.pause()) await step();
      }),
    );
  }

  /** Waits a moment: a short one while things change, so that calls are in flight then. */
  pause(): Promise<void> {
    return sleep(this.rng.between(0, this.#deps.isQuiet ? 2000 : 100));
  }

  // --- for events ---------------------------------------------------------------------------------------------------

  kill(): void {
    this.endpoint.runtime.kill();
    this.#deps.deployment.simulation.network.breakPipes(this.endpoint.place);
  }

  /** Closes its clients with calls in flight, and exits. An unknown outcome then fails the run. */
  async closeAndExit(): Promise<void> {
    const { deployment } = this.#deps;
    const hasCalls = (): boolean => this.#clients.some(({ outstanding }) => outstanding > 0);
    for (let ms = 0; ms < 500 && !hasCalls(); ms++) await deployment.sleep(1);
    this.#isClosing = true;
    for (const client of this.#clients) client.warnsOfDropped = false;
    await deployment.within(this.endpoint.runtime, () =>
      Promise.all(this.#clients.map((client) => client.close())),
    );
    this.kill();
  }

  /** Resolves when the main function has ended, and the process could exit. */
  async ended(limitMs: number): Promise<void> {
    const { deployment } = this.#deps;
    const { runtime } = this.endpoint;
    await deployment.until(`the end of program ${this.name}`, () => this.#hasEnded, limitMs);
    await deployment.sleep(100);
    const left = [...timersOf(runtime), ...deployment.sockets.of(runtime).map(() => 'a connection')];
    if (left.length > 0) throw new Error(`program ${this.name} cannot exit: it has ${left.join(', ')}`);
    this.kill();
  }

  stop(): void {
    const { deployment } = this.#deps;
    void deployment.within(this.endpoint.runtime, () => Promise.resolve(this.#stop.abort()));
  }
}

function isClosed(error: unknown, outcome: CordwoodError['outcome']): boolean {
  return CordwoodError.is(error) && error.code === 'CLOSED' && error.outcome === outcome;
}

/** Resolves to undefined if a call fails with `code`, which is an answer and not a fault. */
export function unless<T>(code: string, call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    if (!CordwoodError.is(error) || error.code !== code) throw error;
    return undefined;
  });
}
