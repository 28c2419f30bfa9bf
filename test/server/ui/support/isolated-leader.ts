import type { TestCluster } from '../../../support/cluster/test-cluster.ts';
import type { TestNode } from '../../../support/cluster/test-node.ts';
import { until } from '../../../support/until.ts';
import type { NodeLog } from '../../../../protocol/client/log-report.ts';

/** Pushes a value onto the stack `1`, and returns whether the push was acknowledged. */
export async function push(node: TestNode, value: string, timeoutMs = 5_000): Promise<boolean> {
  const headers = { 'x-timeout-ms': String(timeoutMs) };
  const response = await fetch(`${node.url}/sPush`, { method: 'POST', body: `1,${value}`, headers });
  await response.text();
  return response.ok;
}

/**
 * Leaves a leader isolated with the uncommitted command `push 1 30`, and commits `push 1 40` on the other nodes. Returns the
 * isolated node. The cluster must be `proxied`.
 */
export async function isolateLeader(cluster: TestCluster): Promise<TestNode> {
  // On a slow machine, the leader may step down before the push arrives.
  const isolated = await until('an uncommitted push', async () => {
    cluster.heal();
    const leader = await cluster.settled();
    if (!(await push(leader, '10'))) return null;
    await cluster.converged();
    cluster.split(
      [leader],
      cluster.nodes.filter((node) => node !== leader),
      'cut',
    );
    await push(leader, '30', 300);
    const { entries } = (await (await fetch(`${leader.url}/v1/admin/log`)).json()) as NodeLog;
    return entries.some(({ lines, state }) => lines[0] === 'push 1 30' && state === 'stored') && leader;
  });
  const other = cluster.nodes.find((node) => node !== isolated)!;
  await until('a push to the majority', () => push(other, '40'));
  return isolated;
}
