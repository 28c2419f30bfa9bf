import { builtInMachine } from '../../../lib/built-in/machine.ts';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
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

/**
 * As `startOneNode`, on files and with the defaults that a user's node has. It does not wait until the node is ready. Its
 * peer address is the same at each start, so another call with the same `dataDir` is a restart.
 */
export async function startOnFiles(t: Ending, options: Partial<NodeOptions> = {}): Promise<RaftNode> {
  const alone = { cluster: ['127.0.0.1:0'], machineOf: () => builtInMachine() };
  const cluster = await NodeCluster.start(t, 1, { disk: 'files', ...alone, ...options });
  t.teardown(() => cluster.stop(1));
  return cluster.node(1);
}
