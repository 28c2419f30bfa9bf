import { get } from 'node:http';
import { pause } from '../../../support/until.ts';
import { TestCluster } from '../../../support/cluster/test-cluster.ts';
import type { TestNode } from '../../../support/cluster/test-node.ts';
import { SecuredNodes } from './secured-nodes.ts';

export interface FrozenOptions {
  readonly rounds: number;
  readonly frozenMs: number;
  /** Whether the nodes encrypt what they send each other. */
  readonly encrypted: boolean;
}

/** How soon a node that stood still answered again with the leader's help. */
export interface Thawed {
  readonly medianMs: number;
  readonly slowestMs: number;
  /** In the order of the rounds. */
  readonly answeredMs: readonly number[];
}

/** A follower stands still again and again (SIGSTOP), and is asked something that it must ask the leader. */
export async function frozenNode({ rounds, frozenMs, encrypted }: FrozenOptions): Promise<Thawed> {
  const cluster = encrypted
    ? (await SecuredNodes.open({ nodes: 3, clients: {} })).cluster
    : await TestCluster.open({ nodes: 3 });
  const answeredMs: number[] = [];
  try {
    for (let round = 0; round < rounds; round++) {
      const leader = await cluster.settled();
      const node = cluster.nodes.find((one) => one !== leader)!;
      await read(node);
      node.freeze();
      // Not always at the same moment between two attempts of the other nodes to reach it.
      await pause(frozenMs * (1 + round / rounds / 5));
      const answered = read(node);
      const start = performance.now();
      node.thaw();
      await answered;
      answeredMs.push(Math.round(performance.now() - start));
    }
    const sorted = [...answeredMs].sort((a, b) => a - b);
    return { medianMs: sorted[rounds >> 1]!, slowestMs: sorted.at(-1)!, answeredMs };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    await cluster.close();
  }
}

/** Reads something that is as new as the leader's last answer to anybody. */
function read(node: TestNode): Promise<void> {
  return new Promise((resolve, reject) => {
    get(`${node.url}/v1/stacks`, { agent: false }, (answer) => {
      answer.resume();
      if (answer.statusCode === 200) answer.on('end', resolve);
      else reject(new Error(`node ${node.id} answered with ${answer.statusCode}`));
    }).on('error', reject);
  });
}
