import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client } from '../../../lib/built-in/client.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import type { ProcessMemory } from '../../../lib/node/0-base/process-memory/process-memory.ts';
import type { OpenEnvironment } from '../../../lib/node/start/bootstrap.ts';
import { type Server, startServer } from '../../../lib/server.ts';
import type { Transport, TransportEvents } from '../../../lib/transport/transport.ts';
import { type Logger, loggerTo } from '../../../lib/util/logger.ts';
import { pause, systemRuntime } from '../../../lib/util/runtime.ts';
import type { Ending } from '../ending.ts';
import { freePorts } from '../free-ports.ts';
import { replacing } from '../replacing.ts';
import { steadyClock } from '../steady-clock.ts';
import { until } from '../until.ts';
import { DiskGate, memoryEnvironment } from './memory-environment.ts';

/** The `minFreeBytes` of a node with small segments. */
export const MIN_FREE_BYTES = 40_000;
const SMALL_SEGMENTS = { minSegmentBytes: 2048, maxSegmentBytes: 4096, fillBytes: 512 };
const DEFAULT_ELECTION_TIMEOUT_MS = 1000;

/** The options of every node, and those of the fixture. */
export interface NodeClusterOptions extends Partial<NodeOptions> {
  /**
   * - `small-segments`, the default: a disk in memory, on which a few commands fill a log segment.
   * - `large-segments`: a disk in memory with segments of up to 1 MiB.
   * - `files`: a temporary directory, with the threads, defaults and process warnings of a user's node. The fixture's
   *   hooks for disks, frames, memory and logs do not apply.
   *
   * With a disk in memory, `heartbeatMs` defaults to a tenth of the election timeout. If that timeout is less than a
   * second, `runtime` defaults to `steadyClock`.
   */
  readonly disk?: 'small-segments' | 'large-segments' | 'files';
  /** `open`: each node has a server. `announced`: each node only names a client address to its peers. Default: neither. */
  readonly clientPorts?: 'open' | 'announced';
  /** The number of further addresses, for nodes that join later. */
  readonly spares?: number;
  /** The founding members that the test starts later, or never. */
  readonly stopped?: readonly number[];
  /** Makes the machine of node `id` at each start. Default: a `StackMachine`. */
  readonly machineOf?: (id: number) => NodeOptions['machine'];
  /** Further options of node `id`, at each start. */
  readonly optionsOf?: (id: number) => Partial<NodeOptions>;
  /** The memory that node `id` takes for that of its process. Default: it has no limit. */
  readonly ramOf?: (id: number) => ProcessMemory | undefined;
  /** What node `id` sends through, in place of its transport. */
  readonly through?: (id: number, transport: Transport) => Transport;
}

/** A node would refuse these as unknown. */
const FIXTURE_OPTIONS = 'disk clientPorts spares stopped machineOf optionsOf ramOf through'.split(' ');

/** For tests of leader changes: an election takes less than a second, and a pause of the process causes none. */
export const FAST_ELECTIONS: NodeClusterOptions = {
  electionTimeoutMs: 400,
  heartbeatMs: 20,
  runtime: steadyClock,
  disk: 'large-segments',
  clientPorts: 'announced',
};

export interface LogLine {
  readonly id: number;
  readonly level: keyof Logger;
  readonly code: string;
  readonly message: string;
  readonly fields: object;
}

/** Nodes in the test's process, connected over TCP. Their disks outlive them, so that each can be restarted. */
export class NodeCluster {
  /** The number of founding members. */
  readonly size: number;
  /** The disks in memory, in the order of the node IDs. */
  readonly disks: MemoryDisk[] = [];
  readonly logs: LogLine[] = [];
  /** The errors among `logs`, each as one text with the node's ID and the fields. */
  readonly errors: string[] = [];
  /** Applies to the nodes that start from now on. */
  machineOf: NonNullable<NodeClusterOptions['machineOf']>;
  /** Called when node `to` has taken a frame of node `from`. */
  onFrame: (to: number, bytes: Uint8Array, start: number, end: number, from: number) => void = () =>
    undefined;
  readonly #options: NodeClusterOptions;
  readonly #peerPorts: readonly number[];
  readonly #clientPorts: readonly number[];
  readonly #nodes = new Map<number, RaftNode>();
  readonly #servers = new Map<number, Server>();
  readonly #gates = new Map<number, DiskGate>();
  readonly #stores = new Map<number, DirectLogStore>();
  readonly #inboxes = new Map<number, TransportEvents>();
  #directory: string | undefined;

  private constructor(size: number, options: NodeClusterOptions, peerPorts: number[], clientPorts: number[]) {
    this.size = size;
    this.machineOf = options.machineOf ?? (() => new StackMachine());
    this.#options = options;
    this.#peerPorts = peerPorts;
    this.#clientPorts = clientPorts;
  }

  /** Starts `size` nodes, which end with the test. They may not have a leader yet. */
  static async start(t: Ending, size: number, options: NodeClusterOptions = {}): Promise<NodeCluster> {
    const count = size + (options.spares ?? 0);
    const peerPorts = await freePorts(count);
    const clientPorts = options.clientPorts === 'open' ? await freePorts(count) : [];
    const cluster = new NodeCluster(size, options, peerPorts, clientPorts);
    t.teardown(() => cluster.close());
    const ids = Array.from({ length: size }, (_, i) => i + 1).filter((id) => !options.stopped?.includes(id));
    await Promise.all(ids.map((id) => cluster.startNode(id)));
    return cluster;
  }

  /** The running nodes, in the order in which they started. */
  get nodes(): RaftNode[] {
    return [...this.#nodes.values()];
  }

  /** The IDs of `nodes`. */
  get ids(): number[] {
    return [...this.#nodes.keys()];
  }

  node(id: number): RaftNode {
    return this.#nodes.get(id)!;
  }

  peerAddress(id: number): string {
    return `127.0.0.1:${this.#peerPorts[id - 1]!}`;
  }

  clientPort(id: number): number {
    return this.#clientPorts[id - 1] ?? 50_000 + id;
  }

  /** The addresses of the servers, with `clientPorts: 'open'`. */
  get addresses(): string[] {
    return this.#clientPorts.map((port) => `127.0.0.1:${port}`);
  }

  /** Connects a client to the servers. The caller closes it. */
  connect(): Promise<Client> {
    return Client.connect({ addresses: this.addresses, timeoutMs: 60_000 });
  }

  disk(id: number): MemoryDisk {
    return (this.disks[id - 1] ??= new MemoryDisk());
  }

  /** Gives a stopped node an empty disk. */
  wipe(id: number): void {
    this.disks[id - 1] = new MemoryDisk();
  }

  /** Makes the disk of a node stand still, and continue. */
  gate(id: number): DiskGate {
    let gate = this.#gates.get(id);
    if (gate === undefined) this.#gates.set(id, (gate = new DiskGate()));
    return gate;
  }

  /** The log store that node `id` opened last. */
  store(id: number): DirectLogStore {
    return this.#stores.get(id)!;
  }

  /** Whoever calls these events pretends to be the transport of node `id`. */
  inbox(id: number): TransportEvents {
    return this.#inboxes.get(id)!;
  }

  /** Starts a stopped node again, or a spare one. `own` overrides the options of the cluster for this start. */
  async startNode(id: number, own: Partial<NodeOptions> = {}): Promise<RaftNode> {
    const options = this.#nodeOptions(id, own);
    const node = await (this.#options.disk === 'files'
      ? RaftNode.start(options)
      : RaftNode.start(options, this.#inMemory(id)));
    if (this.#options.clientPorts === 'open')
      this.#servers.set(id, await startServer({ node, listen: { port: this.clientPort(id) } }));
    this.#nodes.set(id, node);
    return node;
  }

  /**
   * Stops a node as a planned restart does: a leader hands over first, and then the clients go elsewhere. With
   * `transfer: false`, the other nodes get no notice, as after a crash.
   */
  async stop(id: number, { transfer = true }: { readonly transfer?: boolean } = {}): Promise<void> {
    const [node, server] = [this.#nodes.get(id), this.#servers.get(id)];
    if (node === undefined) return;
    // A node that hands over takes part until it has closed.
    if (!transfer) this.#nodes.delete(id);
    if (server !== undefined) {
      if (transfer) await node.resign();
      await server.close();
      this.#servers.delete(id);
    }
    await node.close({ transfer });
    if (transfer) this.#nodes.delete(id);
  }

  /** Resolves to a node that leads, whether or not the others know that. */
  leader(): Promise<RaftNode> {
    return this.until('a leader', () => this.nodes.find((n) => n.status().role === 'leader' && !n.failure));
  }

  /** Resolves to the leader once all running members follow it, except those in quarantine. */
  settled(): Promise<RaftNode> {
    return this.until('a leader that all nodes follow', () => {
      const leader = this.nodes.find((node) => node.status().role === 'leader');
      if (leader === undefined) return undefined;
      const { members } = leader.status().config;
      const isSettled = (node: RaftNode): boolean =>
        !members.some(({ id }) => id === node.id) ||
        node.leader?.id === leader.id ||
        node.status().quarantine !== null;
      return this.nodes.every(isSettled) && leader;
    });
  }

  /** Waits until every running node is connected to every other. */
  async meet(): Promise<void> {
    await this.until('all nodes to be connected', () =>
      this.nodes.every((node) => node.status().peers.every((p) => p.connected || !this.#nodes.has(p.id))),
    );
  }

  /** As `until`, with the state and the last log lines of the nodes in its error. */
  until<T>(what: string, ask: () => T | undefined | false): Promise<T> {
    return until(() => `${what}\n${this.#report()}`, ask);
  }

  /** Lets so many election timeouts go by on the steady clock, in which something must not happen. */
  elapse(timeouts: number): Promise<void> {
    return pause(steadyClock, timeouts * (this.#options.electionTimeoutMs ?? DEFAULT_ELECTION_TIMEOUT_MS));
  }

  async close(): Promise<void> {
    for (const gate of this.#gates.values()) gate.resume();
    if (this.#servers.size > 0) await Promise.all([...this.#servers.values()].map((one) => one.close()));
    await Promise.all(this.nodes.map((node) => node.close({ transfer: false })));
    this.#servers.clear();
    this.#nodes.clear();
    if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true, force: true });
  }

  #nodeOptions(id: number, own: Partial<NodeOptions>): NodeOptions {
    const { disk = 'small-segments', clientPorts, optionsOf } = this.#options;
    const given: NodeClusterOptions = { ...this.#options, ...optionsOf?.(id), ...own };
    for (const name of FIXTURE_OPTIONS) Reflect.deleteProperty(given, name);
    const { electionTimeoutMs = DEFAULT_ELECTION_TIMEOUT_MS } = given;
    const founders = Array.from({ length: this.size }, (_, i) => this.peerAddress(i + 1));
    return {
      id,
      cluster: given.join === true ? [...founders, this.peerAddress(id)] : founders,
      machine: given.machine ?? this.machineOf(id),
      dataDir: given.dataDir ?? (disk === 'files' ? this.#dataDir(id) : 'in memory'),
      ...(clientPorts !== undefined && { clientAddress: `127.0.0.1:${this.clientPort(id)}` }),
      ...(disk !== 'files' && {
        logger: this.#logger(id),
        heartbeatMs: electionTimeoutMs / 10,
        runtime: electionTimeoutMs < 1000 ? steadyClock : systemRuntime,
      }),
      ...(disk === 'small-segments' && { minFreeBytes: MIN_FREE_BYTES, snapshotLogBytes: 64 << 20 }),
      ...given,
    };
  }

  #dataDir(id: number): string {
    this.#directory ??= mkdtempSync(path.join(tmpdir(), 'cordwood-test-'));
    return path.join(this.#directory, String(id));
  }

  #logger(id: number): Logger {
    return loggerTo((level, fields, message) => {
      this.logs.push({ id, level, code: (fields as { code?: string }).code ?? '', message, fields });
      if (level === 'error') this.errors.push(`${id}: ${message} ${JSON.stringify(fields)}`);
    });
  }

  #inMemory(id: number): OpenEnvironment {
    const { disk, ramOf, through } = this.#options;
    const open = memoryEnvironment(
      this.disk(id),
      disk === 'large-segments' ? {} : SMALL_SEGMENTS,
      this.gate(id),
    );
    return async (...given) => {
      const environment = await open(...given);
      if (environment.log instanceof DirectLogStore) this.#stores.set(id, environment.log);
      return {
        ...environment,
        ram: ramOf?.(id),
        connect: async (events, policy) => {
          this.#inboxes.set(id, events);
          const onFrame: TransportEvents['onFrame'] = (from, lane, bytes, start, end) => {
            events.onFrame(from, lane, bytes, start, end);
            this.onFrame(id, bytes, start, end, from);
          };
          const transport = await environment.connect(replacing(events, { onFrame }), policy);
          return through?.(id, transport) ?? transport;
        },
      };
    };
  }

  #report(): string {
    const nodes = this.nodes.map((node) => {
      const { id, role, term, leader, lastIndex, commitIndex, config, peers } = node.status();
      const voters = config.voters.join(' ');
      const up = peers.filter((p) => p.connected).map((p) => p.id);
      return `${id}: ${role} term ${term} leader ${leader} log ${lastIndex}/${commitIndex} voters ${voters} up ${up.join(' ')}`;
    });
    const lines = this.logs
      .slice(-20)
      .map(({ id, level, code, message }) => `${id} ${level} ${code} ${message}`);
    return [...nodes, ...lines].join('\n');
  }
}
