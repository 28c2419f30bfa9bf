import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { printError } from '../../lib/command-line/print.ts';
import { throwIfAborted } from '../../lib/util/runtime.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { LocalCluster } from '../local/local-cluster.ts';
import { freePorts } from './free-ports.ts';

export interface TemporaryClusterOptions {
  /** Cancels the startup. */
  readonly signal?: AbortSignal;
  /** The time in which the nodes must start and elect a leader. */
  readonly startTimeoutMs?: number;
  /** The program and first arguments that run a node. */
  readonly program?: readonly string[];
  readonly choosePorts?: typeof freePorts;
}

/** A node's process exited during startup. */
class NodeStartError extends Error {}

const START_TIMEOUT_MS = 60_000;
const MAX_START_ATTEMPTS = 5;
/** The file system type that Linux reports for tmpfs. */
const TMPFS_MAGIC = 0x01021994;

/** Runs `work` with the addresses of a new cluster, and then removes the cluster's processes and files. */
export async function withTemporaryCluster<T>(
  size: number,
  work: (addresses: string[]) => Promise<T>,
  options: TemporaryClusterOptions = {},
): Promise<T> {
  if (statfsSync(tmpdir()).type === TMPFS_MAGIC)
    printError(
      `warning: ${tmpdir()} is in memory, so fsync takes no time; set TMPDIR to a directory on a disk`,
    );
  for (let attempt = 1; ; attempt++) {
    try {
      return await runOnNewPorts(size, work, options);
    } catch (error) {
      // Another process can take a free port before the node listens on it.
      const isPortTaken = error instanceof NodeStartError && error.message.includes('ADDRESS_IN_USE');
      if (!isPortTaken || attempt === MAX_START_ATTEMPTS) throw error;
    }
  }
}

async function runOnNewPorts<T>(
  size: number,
  work: (addresses: string[]) => Promise<T>,
  options: TemporaryClusterOptions,
): Promise<T> {
  const ports = await (options.choosePorts ?? freePorts)(2 * size);
  const nodes = ports.slice(0, size).map((clientPort, i) => {
    const peerPort = ports[size + i]!;
    return {
      id: i + 1,
      clientPort,
      peerPort,
      clientAddress: `127.0.0.1:${clientPort}`,
      peerAddress: `127.0.0.1:${peerPort}`,
    };
  });
  const dataDir = mkdtempSync(path.join(tmpdir(), 'cordwood-bench-'));
  const program = fileURLToPath(
    new URL(`../cordwood.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url),
  );
  const cluster = new LocalCluster({
    nodes,
    dataDir,
    program: options.program ?? [process.execPath, program, 'start'],
    nodeArgs: [],
    startCommand: () => '',
    say: () => {},
  });
  const destroy = (): void => {
    cluster.kill();
    rmSync(dataDir, { recursive: true, force: true, maxRetries: 5 });
  };
  // A second Ctrl-C or an uncaught exception skips the `finally` block.
  process.once('exit', destroy);
  try {
    await startAndElect(cluster, options);
    return await work(nodes.map((node) => node.clientAddress));
  } finally {
    // The data is about to be deleted, so a clean shutdown would only take time.
    cluster.kill();
    await cluster.down();
    process.off('exit', destroy);
    destroy();
  }
}

/** Resolves when the cluster has a leader. After a rejection, the caller must stop the cluster. */
async function startAndElect(
  cluster: LocalCluster,
  { signal, startTimeoutMs = START_TIMEOUT_MS }: TemporaryClusterOptions,
): Promise<void> {
  throwIfAborted(signal);
  // Killing the nodes ends both waits below.
  const giveUp = (): void => cluster.kill();
  const timer = setTimeout(giveUp, startTimeoutMs);
  signal?.addEventListener('abort', giveUp);
  try {
    const outcome = await Promise.race([
      cluster.firstDeath,
      cluster.up().then(() => cluster.leaderKnown(Infinity)),
    ]);
    throwIfAborted(signal);
    if (typeof outcome === 'string')
      throw new NodeStartError(
        `the temporary cluster could not start, so the benchmark did not run: ${outcome}`,
      );
    if (outcome !== true)
      throw new CordwoodError(
        'NO_LEADER',
        `the temporary cluster did not elect a leader within ${startTimeoutMs / 1000} s, so the benchmark did not run. ` +
          `Check that this host is not overloaded, and that the disk of ${tmpdir()} is responsive and has free space`,
      );
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', giveUp);
  }
}
