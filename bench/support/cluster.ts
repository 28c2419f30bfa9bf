import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { Client, CordwoodError } from '../../lib/client.ts';
import { withHugePages } from '../../bin/node/huge-pages.ts';
import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';
import { freePorts } from '../../bin/bench/free-ports.ts';
import type { Pause } from './probes/loop-watch.ts';
import { type Credentials, writeAuthFile } from './credentials.ts';
import { nodeCertificates } from './node-certificates.ts';
import { NodeProcess } from './node-process.ts';
import { roomAhead } from './room-ahead.ts';
import { until } from './until.ts';

/** The command whose nodes are measured. It was built together with this file. */
export const COMMAND: string = fileURLToPath(new URL('../../bin/cordwood.js', import.meta.url));
const SLOW_DISK = new URL('slow-disk.js', import.meta.url).href;
const LOOP_WATCH = new URL('probes/loop-watch.js', import.meta.url).href;
const START_TIMEOUT_MS = 60_000;
const STOP_TIMEOUT_MS = 15_000;

export interface ClusterOptions {
  readonly nodes: number;
  /** Each node gets its own directory inside it. */
  readonly directory: string;
  /** Program of the nodes, a path to a `cordwood.js`. Default: `COMMAND`. */
  readonly command?: string | undefined;
  /** Additional arguments for `cordwood start`. */
  readonly args?: readonly string[];
  /** Flags for Node itself. */
  readonly nodeFlags?: readonly string[];
  /** The directory for CPU profiles of all nodes. Each node gets its own directory inside it. */
  readonly profileDirectory?: string | undefined;
  /** Milliseconds that are added to each fsync. */
  readonly slowDiskMs?: number;
  /** Measure stalls of the nodes' event loops: see `ClusterNode.pauses`. */
  readonly watchLoops?: boolean;
  /** Disk space that must be prepared for each node's log before the measurement. Default 0: no wait for it. */
  readonly logAheadMb?: number;
  /** Encrypt the connections between the nodes, although all are on this machine. */
  readonly peerTls?: boolean;
  /** Let clients encrypt their connections: see `Cluster.authority`. */
  readonly clientTls?: boolean;
  /** Require TLS on all connections, and a token from each client: see `Cluster.credentials`. */
  readonly isSecured?: boolean;
}

// An orderly exit kills the nodes.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => process.exit(130));
}

/** One node of a benchmark. */
export class ClusterNode extends NodeProcess {
  readonly address: string;
  /** The stalls of its event loop, with `watchLoops`. */
  readonly pauses: Pause[] = [];
  /** The program that runs the node's command, and its first arguments. */
  launcher: readonly [string, ...string[]] = [process.execPath];
  readonly #command: readonly string[];

  constructor(id: number, address: string, dataDir: string, command: readonly string[]) {
    super(id, dataDir, `${dataDir}.log`);
    this.address = address;
    this.#command = command;
  }

  /** Resolves when the node serves. */
  async start(timeoutMs: number = START_TIMEOUT_MS): Promise<void> {
    const problem = await new Promise<string | null>((resolve) => {
      this.launch([...this.launcher, ...this.#command], withHugePages(process.env), (message) => {
        if (message.type === 'ready') resolve(null);
        else if (message.type === 'pause') this.pauses.push(message as Pause);
      });
      void this.exited.then(() => resolve('ended'));
      setTimeout(resolve, timeoutMs, 'is not ready yet').unref();
    });
    if (problem !== null) throw new Error(`node ${this.id} ${problem}; its log ends:\n${this.logTail()}`);
  }

  /** Stops the node normally. */
  async stop(): Promise<void> {
    const force = setTimeout(() => void this.kill(), STOP_TIMEOUT_MS);
    await this.signal('SIGTERM');
    clearTimeout(force);
  }
}

/** A durable cluster of real processes on this machine. */
export class Cluster implements AsyncDisposable {
  readonly nodes: readonly ClusterNode[];
  /** The file with the authority that encrypted clients trust; null without `clientTls`. */
  readonly authority: string | null;
  /** What every client needs; empty without `isSecured`. */
  readonly credentials: Credentials;

  private constructor(nodes: readonly ClusterNode[], authority: string | null, token: string | undefined) {
    this.credentials = authority === null || token === undefined ? {} : { tls: { ca: authority }, token };
    this.nodes = nodes;
    this.authority = authority;
  }

  /** Starts all nodes; resolves when they have a leader. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const { nodes: count, directory, logAheadMb: aheadMb = 0 } = options;
    const ports = await freePorts(2 * count);
    const peers = ports.slice(count).map((port) => `127.0.0.1:${port}`);
    const { isSecured = false, peerTls = isSecured, clientTls = isSecured } = options;
    const certsOf = peerTls || clientTls ? nodeCertificates(directory, count) : null;
    const auth = isSecured ? writeAuthFile(directory) : null;
    const cluster = new Cluster(
      Array.from({ length: count }, (_, i) => {
        const id = i + 1;
        const dataDirectory = path.join(directory, `node-${id}`);
        mkdirSync(dataDirectory, { recursive: true });
        return new ClusterNode(id, `127.0.0.1:${ports[i]!}`, dataDirectory, [
          ...flagsOf(options, id),
          options.command ?? COMMAND,
          'start',
          ...['--id', String(id), '--cluster', peers.join(','), '--port', String(ports[i]!)],
          ...['--data', dataDirectory],
          ...(aheadMb === 0 ? [] : ['--log-ahead-mb', String(aheadMb)]),
          ...(certsOf === null ? [] : ['--certs', certsOf(id)]),
          ...(peerTls ? ['--peer-tls', 'require-all'] : []),
          ...(auth === null ? [] : ['--tls', 'require-all', '--auth', auth.file]),
          ...(options.args ?? []),
        ]);
      }),
      certsOf !== null && clientTls ? path.join(certsOf(1), 'ca.crt') : null,
      auth?.token,
    );
    try {
      await Promise.all(cluster.nodes.map((node) => node.start()));
      await cluster.leader();
      for (const node of cluster.nodes) await roomAhead(node.dataDir, aheadMb);
    } catch (error) {
      await cluster.kill();
      throw error;
    }
    return cluster;
  }

  get addresses(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  get pids(): number[] {
    return this.nodes.filter(({ alive }) => alive).map(({ pid }) => pid);
  }

  node(id: number): ClusterNode {
    return this.nodes[id - 1]!;
  }

  /** Waits until a node of this cluster reports that it leads. */
  leader(): Promise<ClusterNode> {
    const leading = async (): Promise<ClusterNode | undefined> => {
      for (const node of this.nodes) {
        if (!node.alive) continue;
        const status = await statusOf(node.address, this.credentials);
        if (status?.role === 'leader') return node;
      }
      return undefined;
    };
    return until(leading, START_TIMEOUT_MS, 'the cluster has no leader');
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  async kill(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}

/** Returns the status of the node at `address`; null if it does not answer. */
export async function statusOf(address: string, credentials: Credentials = {}): Promise<NodeStatus | null> {
  try {
    await using client = await Client.connect({
      addresses: [address],
      ...credentials,
      connectTimeoutMs: 500,
      preferLeader: false,
    });
    return await client.status({ timeoutMs: 500 });
  } catch (error) {
    if (CordwoodError.is(error)) return null;
    throw error;
  }
}

function flagsOf(options: ClusterOptions, id: number): string[] {
  const { nodeFlags = [], profileDirectory, slowDiskMs = 0, watchLoops = false } = options;
  const flags = [...nodeFlags];
  if (profileDirectory !== undefined) {
    flags.push('--cpu-prof', '--cpu-prof-dir', path.join(profileDirectory, `node-${id}`));
  }
  if (watchLoops) flags.push('--import', LOOP_WATCH);
  if (slowDiskMs > 0) flags.push('--import', `${SLOW_DISK}?ms=${slowDiskMs}`);
  return flags;
}
