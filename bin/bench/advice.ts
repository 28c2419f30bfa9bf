import type { Client } from '../../lib/client.ts';
import { counted } from '../../lib/util/text.ts';
import { isLoopback, parseAddress } from '../../protocol/address.ts';
import type { LoadPlan } from './measure-load.ts';

/** The host on which the benchmark runs. */
export interface BenchHost {
  readonly cores: number;
  /** The number of the cluster's nodes that are known to run there too. */
  readonly nodes: number;
  /** How the user calls `cordwood`. */
  readonly command: string;
}

/** A line of the report. An empty label continues the previous line. */
export type AdviceLine = readonly [label: string, text: string];

const MIN_WARM_UP_MS = 10_000;
const MIN_DURATION_MS = 5_000;
const STEADY_FLAGS = '--warm-up 30s --duration 10s';
/** The conditions of the first row of the README's speed table. */
const PUBLISHED = { nodes: 3, concurrency: 1000 };

/** Says why a run may understate the cluster's throughput, and what to run instead. */
export function adviceFor(plan: LoadPlan, { cores, nodes, command }: BenchHost): AdviceLine[] {
  // A run at a fixed rate does not measure the maximum throughput.
  if (plan.rate !== null) return [];
  const lines: AdviceLine[] = [];
  if (plan.warmUpMs < MIN_WARM_UP_MS || plan.durationMs < MIN_DURATION_MS)
    lines.push(['Short run', `new processes are slow at first; for a steady rate, use ${STEADY_FLAGS}`]);
  if (nodes < cores) return lines;
  const sharing = `${counted(nodes, 'node')} and this client share ${counted(cores, 'core')}`;
  lines.push(['Shared CPU', `${sharing}; run the nodes on separate hosts, and use --addr`]);
  if (nodes > PUBLISHED.nodes || plan.concurrency < PUBLISHED.concurrency) {
    const flags = `--local --concurrency ${PUBLISHED.concurrency} ${STEADY_FLAGS}`;
    lines.push(['', `for the throughput of one host, run: ${command} bench ${flags}`]);
  }
  return lines;
}

/** Counts the nodes that have loopback addresses. Resolves to 0 for a remote cluster, or if its status cannot be read. */
export async function countLocalNodes(client: Client): Promise<number> {
  const isLocal = (address: string): boolean => isLoopback(parseAddress(address).host);
  try {
    if (client.node === null || !isLocal(client.node.address)) return 0;
    const { config } = await client.status();
    return config.members.filter(({ peerAddress }) => isLocal(peerAddress)).length;
  } catch {
    // The benchmark does not require the permission to read the status.
    return 0;
  }
}
