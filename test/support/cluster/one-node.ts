import { builtInMachine } from '../../../lib/built-in/machine.ts';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import { type Runtime, systemRuntime } from '../../../lib/util/runtime.ts';
import type { Ending } from '../ending.ts';
import { NodeCluster } from './node-cluster.ts';

/** Starts a cluster of one node with everything that `cordwood start` offers. It ends with the test. */
export async function startOneNode(t: Ending, runtime: Runtime = systemRuntime): Promise<RaftNode> {
  const cluster = await NodeCluster.start(t, 1, { machineOf: builtInMachine, runtime });
  const node = await cluster.leader();
  await node.ready();
  return node;
}
