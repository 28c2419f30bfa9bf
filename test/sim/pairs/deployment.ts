import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { Random } from '../../../lib/core/random.ts';
import type { RaftNode } from '../../../lib/node/node.ts';
import { type Server, startServer } from '../../../lib/server.ts';
import { loadRest } from '../../../lib/server/http/http-gateway.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { SimRuntime } from '../../../lib/testing/cluster/sim-runtime.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { parseAddress } from '../../../protocol/address.ts';
import type { MemoryStore } from '../../backup/support/memory-store.ts';
import { AuthFile } from './host/auth-file.ts';
import { freezeKeyCache } from './host/key-cache.ts';
import { Replacements } from './host/replacements.ts';
import { type Endpoint, VirtualSockets } from './host/virtual-sockets.ts';
import { drainCallbacks, useVirtualTime } from './host/virtual-time.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';

// Loading takes real turns of the event loop, so a server could otherwise start listening after a short run has ended.
await loadRest();

/** Below this much free space, a node refuses writes. */
export const MIN_FREE_BYTES: number = 256 << 10;
/** So little that 16 MiB fill a node, unless it can move them to disk. */
const MEMORY_BYTES = 128 << 20;
/** How long the supervisor waits before it restarts a node that has ended on its own. */
const RESTART_MS = 1000;
const FIRST_PROGRAM_PLACE = 2000;

export interface DeploymentOptions {
  readonly seed: number;
  /** Default 3. */
  readonly nodes?: number;
  readonly trace?: ((line: string) => void) | undefined;
  /** The features of the release that is installed at first. Default: those of this version. */
  readonly features?: readonly string[] | undefined;
  /** A user's machine. Nodes that stop because their code differs are then restarted like any other. */
  readonly machine?: (() => StateMachine) | undefined;
  /** The nodes ship a continuous backup to it. */
  readonly backupStore?: MemoryStore | undefined;
  /** The nodes have an `--auth` file. */
  readonly hasAuth?: boolean | undefined;
  readonly snapshotLogBytes?: number | undefined;
  /** See `Workload.snapshotMs`. */
  readonly snapshotMs?: number | undefined;
  readonly timeouts?: { readonly heartbeatMs: number; readonly electionTimeoutMs: number };
}

/**
 * Three simulated nodes with their real servers and default timeouts, and what an operator can do with them. Its
 * methods are for the script that `run` is given.
 */
export class Deployment {
  readonly simulation: Simulation;
  readonly backupStore: MemoryStore | undefined;
  /** How long an event waits for a snapshot that it has requested. Another one may have to end first. */
  readonly snapshotWaitMs: number;
  readonly rng: Random;
  readonly sockets: VirtualSockets;
  readonly auth: AuthFile | undefined;
  /** The nodes that have this version installed, if the cluster began with an older one. */
  readonly upgraded: Set<number> = new Set();
  /** The nodes that have another machine installed than the first. */
  readonly codes: Map<number, () => StateMachine> = new Map();
  /** When a node last learned of another leader, or that there is none. */
  leaderChangedMs = 0;
  /** Called in the process of each node that has started. */
  onStart: ((node: RaftNode) => void) | undefined;
  readonly #replacements = new Replacements();
  readonly #places = new Map<SimRuntime, number>();
  readonly #operator: Endpoint;
  readonly #servers = new Map<SimNode, Server>();
  readonly #allServers: Server[] = [];
  /** The nodes that the supervisor must not restart. */
  readonly #stopped = new Set<SimNode>();
  #programs = 0;

  constructor(options: DeploymentOptions) {
    const { seed, trace, machine, features, hasAuth = false, backupStore, snapshotLogBytes } = options;
    this.rng = new Random(seed ^ 0x51ed270b);
    this.backupStore = backupStore;
    this.snapshotWaitMs = 300 + 3 * (options.snapshotMs ?? 0);
    this.simulation = new Simulation({
      seed,
      trace,
      checksSleep: seed % 2 === 0,
      nodes: options.nodes ?? 3,
      machine: (id) => (this.codes.get(id) ?? machine ?? builtInMachine)(),
      onDiverged: machine && (() => undefined),
      features: (id) => (this.upgraded.has(id) ? undefined : features),
      options: {
        heartbeatMs: 100,
        electionTimeoutMs: 1000,
        ...options.timeouts,
        minFreeBytes: MIN_FREE_BYTES,
        snapshotLogBytes,
        snapshotReplayMs: options.snapshotMs === undefined ? undefined : 200,
        backupTo: backupStore && { store: backupStore },
      },
      memoryBytes: MEMORY_BYTES,
      settle: drainCallbacks,
    });
    const { simulation } = this;
    this.#operator = this.newProcess();
    const current = (): SimRuntime => SimRuntime.current ?? this.#operator.runtime;
    useVirtualTime(this.#replacements, current, new Random(seed ^ 0x2f6b9c31));
    freezeKeyCache(this.#replacements);
    this.sockets = new VirtualSockets(this.#replacements, simulation.network, () => ({
      runtime: current(),
      place: this.#places.get(current())!,
    }));
    this.auth = hasAuth ? new AuthFile(this.#replacements) : undefined;
    // Without TLS, clients send their tokens only within a host.
    if (hasAuth) this.sockets.firstByte = 127;
    simulation.onUp = (node) => simulation.events.after(0, () => node.run(() => this.#serve(node)));
    simulation.onDown = (node) => {
      this.#servers.delete(node);
      simulation.events.after(RESTART_MS, () => this.#stopped.has(node) || node.start());
    };
  }

  /**
   * Lets virtual time pass until `script` has ended. Rejects if it or anything else in the simulation fails. `between`
   * is awaited after every 100 ms.
   */
  run(script: () => Promise<void>, between?: () => Promise<void>): Promise<void> {
    const { simulation } = this;
    const fail = (error: unknown): void => simulation.fail(error as Error);
    const emitWarning = (warning: unknown, options?: { code?: string }): void => {
      // A local rate limiter reports that it continues without the cluster.
      if (options?.code === 'CORDWOOD_RATE_LIMIT_SYNC') return;
      // A program in the process of a node that is stopped continues making calls until the end.
      if (options?.code === 'CORDWOOD_CALLS_DROPPED' && this.#stopped.size > 0) return;
      // A stack's worker reports a full cluster or a lost lease. Its workload checks what follows from them.
      if (options?.code?.startsWith('CORDWOOD_WORKER_') === true) return;
      // That is how a cache says that it works on without storing.
      if (options?.code !== 'CORDWOOD_CACHE_FULL') fail(new Error(String(warning)));
    };
    this.#replacements.in(process, { emitWarning });
    return this.#replacements.during(async () => {
      const state = { isOver: false };
      const restore = ['uncaughtException', 'unhandledRejection'].map((event) => takeOver(event, fail));
      try {
        script().then(() => (state.isOver = true), fail);
        for (; !state.isOver; await between?.()) await simulation.run(100);
      } finally {
        // Node's HTTP server has a real timer, which would keep the whole simulation in memory.
        this.sockets.destroyAll();
        await drainCallbacks();
        for (const server of this.#allServers) void server.close();
        await drainCallbacks();
        for (const undo of restore) undo();
      }
    });
  }

  /** The nodes that are meant to run. */
  get nodes(): SimNode[] {
    return this.simulation.nodes.filter((node) => !this.#stopped.has(node));
  }

  /** The client addresses of the members, as a DNS name would list them. */
  get addresses(): string[] {
    const { leader, nodes } = this.simulation;
    return (leader?.core.config.members ?? nodes).map(({ id }) => clientAddressOf(id));
  }

  /** Creates a process on a host of its own. */
  newProcess(): Endpoint {
    const { events, random } = this.simulation;
    const endpoint = {
      runtime: new SimRuntime(events, random, 0),
      place: FIRST_PROGRAM_PLACE + this.#programs++,
    };
    this.#places.set(endpoint.runtime, endpoint.place);
    return endpoint;
  }

  /** Returns the process of a node that serves. */
  processOf({ id }: SimNode): Endpoint {
    const [runtime] = [...this.#places].findLast(([, place]) => place === id)!;
    return { runtime, place: id };
  }

  /** Lets all nodes read their `--auth` file, one after the other. */
  async reload(): Promise<void> {
    for (const node of this.nodes) await this.within(node, () => this.#servers.get(node)!.reload());
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.simulation.events.after(ms, resolve));
  }

  async until(what: string, isDone: () => boolean, limitMs = 20_000): Promise<void> {
    for (const endMs = this.simulation.nowMs + limitMs; !isDone(); await this.sleep(20))
      if (this.simulation.nowMs >= endMs) throw new Error(`no progress: ${what} not within ${limitMs} ms`);
  }

  /** Runs `action` in a process. The caller continues outside of it, so that it does not die with that process. */
  async within<T>(host: { run(action: () => void): void }, action: () => Promise<T>): Promise<T> {
    const { events } = this.simulation;
    try {
      return await new Promise<T>((resolve) => events.after(0, () => host.run(() => resolve(action()))));
    } finally {
      await this.sleep(0);
    }
  }

  get operatorRuntime(): SimRuntime {
    return this.#operator.runtime;
  }

  /** Runs `action` with a new client, as the `cordwood` command does. */
  administer<T>(action: (client: Client) => Promise<T>): Promise<T> {
    return this.within(this.#operator.runtime, async () => {
      const client = await Client.connect({ addresses: this.addresses });
      return action(client).finally(() => client.close());
    });
  }

  /** Resolves to the leader, once all nodes that are meant to run serve and follow it. */
  async ready(): Promise<SimNode> {
    const { simulation } = this;
    const follows = (node: SimNode): boolean =>
      this.#servers.has(node) && node.core.leader === simulation.leader?.id;
    await this.until(
      'a leader that all follow',
      () => this.nodes.every(follows) && simulation.leader!.core.termCommitted,
    );
    return simulation.leader!;
  }

  /** Ends a node at once, until `start`. Sometimes its host loses power, too. */
  kill(node: SimNode): void {
    this.#stopped.add(node);
    node.crash(this.rng.next() < 0.5);
  }

  /** Ends a node as SIGTERM does, until `start`. */
  async stop(node: SimNode): Promise<void> {
    this.#stopped.add(node);
    await this.inNode(node, async (raft) => {
      await raft.resign();
      await this.#servers.get(node)!.close();
      await raft.close();
    });
    // The kernel still delivers what the process has written.
    await this.sleep(this.simulation.conditions.maxDelayMs);
    node.crash(false);
  }

  start(node: SimNode): void {
    this.#stopped.delete(node);
    node.start();
  }

  /** Restarts one node after the other with this version. It activates nothing. */
  async upgradeNodes(): Promise<void> {
    for (const node of this.nodes) {
      await this.stop(node);
      this.upgraded.add(node.id);
      await this.sleep(this.rng.between(0, 500));
      this.start(node);
      await this.ready();
    }
  }

  inNode<T>(node: SimNode, action: (raft: RaftNode) => Promise<T>): Promise<T> {
    return this.within(node, () => action(node.raft!));
  }

  #serve(node: SimNode): void {
    const { host, port } = parseAddress(clientAddressOf(node.id));
    const runtime = SimRuntime.current!;
    this.#places.set(runtime, node.id);
    node.raft!.onLeader(() => (this.leaderChangedMs = this.simulation.nowMs));
    this.onStart?.(node.raft!);
    void startServer({
      node: node.raft!,
      listen: { host, port },
      allowedHosts: [host],
      trustedNetwork: true,
      auth: this.auth?.path,
    }).then((server) => {
      this.#allServers.push(server);
      if (!runtime.dead) this.#servers.set(node, server);
    });
  }
}

/** Makes `listener` the only one for an event of the process, until the returned function is called. */
function takeOver(name: string, listener: (error: unknown) => void): () => void {
  const event = name as 'uncaughtException';
  const others = process.listeners(event);
  process.removeAllListeners(event).on(event, listener);
  return () => {
    process.off(event, listener);
    for (const other of others) process.on(event, other);
  };
}
