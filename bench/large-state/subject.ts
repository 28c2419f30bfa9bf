import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Client } from '../../lib/index.ts';
import { ClusterNode, COMMAND } from '../support/cluster.ts';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { usageOf } from '../support/probes/process-usage.ts';
import { Cgroup } from './cgroup.ts';
import type { Kind } from './kinds.ts';

export const MIB: number = 1 << 20;
export const TIMEOUT_MS = 3_600_000;
const ITEMS_NODE = fileURLToPath(new URL('items-node.js', import.meta.url));

export interface NodeLimits {
  readonly memoryMb: number;
  /** The parent of the node's cgroup, see `Cgroup.make`; null: it gets none. */
  readonly cgroup: string | null;
}

/** What a later run needs to continue with the same data. */
interface Ledger {
  readonly ports: readonly number[];
  added: number;
  removed: number;
  /** Of the numbers of the items that are stored. It is 0 again when each has come back once. */
  sum: number;
  lastId: number;
}

/** A node in a process of its own, with limited memory. */
export class LimitedNode implements AsyncDisposable {
  readonly process: ClusterNode;
  readonly peerAddress: string;
  readonly #limits: NodeLimits;
  readonly #cgroup: Cgroup | null;
  #peakBytes = 0;

  /** With `leader`, the node joins that one's cluster. */
  constructor(
    kind: Kind,
    directory: string,
    limits: NodeLimits,
    id: number,
    [port, peerPort]: readonly number[],
    leader?: LimitedNode,
  ) {
    const { memoryMb, cgroup } = (this.#limits = limits);
    const data = `${directory}/node-${id}`;
    this.peerAddress = `127.0.0.1:${peerPort}`;
    this.process = new ClusterNode(id, `127.0.0.1:${port}`, data, [
      ...(kind.isEmbedded === true ? [ITEMS_NODE] : [COMMAND, 'start']),
      ...['--id', `${id}`, '--port', `${port}`, '--data', data, '--max-memory-mb', `${memoryMb}`],
      ...(leader === undefined
        ? ['--cluster', this.peerAddress]
        : ['--cluster', `${leader.peerAddress},${this.peerAddress}`, '--join']),
    ]);
    this.#cgroup = cgroup === null ? null : Cgroup.make(cgroup, memoryMb * MIB);
    if (this.#cgroup !== null) this.process.launcher = this.#cgroup.launcher;
  }

  get isInCgroup(): boolean {
    return this.#cgroup !== null;
  }

  /** The most resident memory of any of its processes so far. Read it before one ends. */
  peakMb(): number {
    if (this.process.alive)
      this.#peakBytes = Math.max(this.#peakBytes, usageOf([this.process.pid])[0]!.peakRssBytes);
    return this.#peakBytes / MIB;
  }

  get cpuMs(): number {
    return usageOf([this.process.pid])[0]!.cpuMs;
  }

  /** What the process has sent to the disk since it started. */
  get writtenBytes(): number {
    return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${this.process.pid}/io`, 'utf8'))![1]);
  }

  get pageFileBytes(): number {
    const pages = `${this.process.dataDir}/pages`;
    const sizeOf = (name: string): number =>
      statSync(`${pages}/${name}`, { throwIfNoEntry: false })?.size ?? 0;
    return existsSync(pages) ? readdirSync(pages).reduce((sum, name) => sum + sizeOf(name), 0) : 0;
  }

  /** Runs `cordwood` with as much memory as the node has. Resolves to the seconds that it has taken. */
  async runTool(...args: string[]): Promise<number> {
    const { cgroup, memoryMb } = this.#limits;
    const group = cgroup === null ? null : Cgroup.make(cgroup, memoryMb * MIB);
    const [program, ...first] = group?.launcher ?? [process.execPath];
    const startedMs = performance.now();
    await promisify(execFile)(program, [...first, COMMAND, ...args]).finally(group?.remove);
    return (performance.now() - startedMs) / 1000;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.process.kill();
    this.#cgroup?.remove();
  }
}

/** A single node with items of one kind, and a client. It keeps count of the items, so that none is lost or doubled. */
export class Subject implements AsyncDisposable {
  readonly kind: Kind;
  readonly directory: string;
  readonly node: LimitedNode;
  readonly ledger: Ledger;
  #client: Client | null = null;

  private constructor(kind: Kind, directory: string, limits: NodeLimits, ledger: Ledger) {
    this.kind = kind;
    this.directory = directory;
    this.ledger = ledger;
    this.node = new LimitedNode(kind, directory, limits, 1, ledger.ports);
  }

  /** Continues with the data in `directory`, if there is any. The node is not started. */
  static async open(kind: Kind, directory: string, limits: NodeLimits): Promise<Subject> {
    mkdirSync(directory, { recursive: true });
    const file = `${directory}/ledger.json`;
    const ledger = existsSync(file)
      ? (JSON.parse(readFileSync(file, 'utf8')) as Ledger)
      : { ports: await freePorts(2), added: 0, removed: 0, sum: 0, lastId: 1 };
    return new Subject(kind, directory, limits, ledger);
  }

  get client(): Client {
    return this.#client!;
  }

  get isUp(): boolean {
    return this.#client !== null;
  }

  get count(): number {
    return this.ledger.added - this.ledger.removed;
  }

  /** Resolves, when the node has answered a query about its data, to the seconds that this has taken. */
  async start(): Promise<number> {
    const startedMs = performance.now();
    await this.node.process.start(TIMEOUT_MS);
    const client = await Client.connect({ addresses: [this.node.process.address], timeoutMs: TIMEOUT_MS });
    this.#client = client;
    // Its calls would wait for an hour.
    void this.node.process.exited.then(() => {
      if (this.#client === client) throw new Error('the node has ended, perhaps killed for lack of memory');
    });
    if (this.count > 0) await this.kind.ask(client);
    return (performance.now() - startedMs) / 1000;
  }

  async end(how: 'kill' | 'stop'): Promise<void> {
    await this.#client?.close();
    this.#client = null;
    this.node.peakMb();
    await this.node.process[how]();
  }

  async add(count: number): Promise<number> {
    const { ledger } = this;
    await this.kind.add(this.client, ledger.added, count);
    ledger.sum += count * ledger.added + (count * (count - 1)) / 2;
    ledger.added += count;
    return count;
  }

  /** Resolves to the number of items that it has removed. */
  async remove(most: number): Promise<number> {
    const { ledger } = this;
    const before = ledger.removed;
    const count = Math.min(most, this.count);
    if (count === 0) return 0;
    await this.kind.remove(this.client, before, count, (n) => {
      ledger.removed++;
      ledger.sum -= n;
    });
    if (ledger.removed < before + count || (this.count <= 0 && ledger.sum !== 0))
      throw new Error('an item was lost, or came twice');
    return ledger.removed - before;
  }

  /** Kills the node, so that a later run begins with a restart after a crash. */
  async [Symbol.asyncDispose](): Promise<void> {
    writeFileSync(`${this.directory}/ledger.json`, JSON.stringify(this.ledger));
    const client = this.#client;
    this.#client = null;
    await Promise.all([client?.close(), this.node[Symbol.asyncDispose]()]);
  }
}
