import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { printError } from '../../lib/command-line/print.ts';
import { LocalCluster } from '../local/local-cluster.ts';
import { freePorts } from './free-ports.ts';

const LEADER_WAIT_MS = 60_000;
/** The file system type that Linux reports for tmpfs. */
const TMPFS_MAGIC = 0x01021994;

/** Runs `work` with the addresses of a new cluster, and then removes the cluster's processes and files. */
export async function withTemporaryCluster<T>(
  size: number,
  work: (addresses: string[]) => Promise<T>,
): Promise<T> {
  const ports = await freePorts(2 * size);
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
  if (statfsSync(tmpdir()).type === TMPFS_MAGIC)
    printError(
      `warning: ${tmpdir()} is in memory, so fsync takes no time; set TMPDIR to a directory on a disk`,
    );
  const dataDir = mkdtempSync(path.join(tmpdir(), 'cordwood-bench-'));
  const program = fileURLToPath(new URL(`../cordwood${path.extname(import.meta.url)}`, import.meta.url));
  const cluster = new LocalCluster({
    nodes,
    dataDir,
    program: [process.execPath, program, 'start'],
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
    await cluster.up();
    await cluster.leaderKnown(LEADER_WAIT_MS);
    return await work(nodes.map((node) => node.clientAddress));
  } finally {
    // The data is about to be deleted, so a clean shutdown would only take time.
    cluster.kill();
    await cluster.down();
    process.off('exit', destroy);
    destroy();
  }
}
