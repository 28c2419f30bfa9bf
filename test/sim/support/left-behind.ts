// A member that is far behind, and has a value that the others have lost.
import assert from 'node:assert/strict';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, type DamagedCluster, keyOf } from './damaged-cluster.ts';
import { recordsOf, rot } from './rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

export const rotValue = (node: SimNode, n: number): number =>
  rot(node, ({ key, span }) => span !== null && Buffer.from(key).includes(keyOf(n)));
export const adviceOf = ({ raft }: SimNode): string | undefined =>
  raft!.explain().findings.find(({ code }) => code === 'LAST_COPY')?.message;

export const VALUE: string = 'only in its log '.repeat(100);

/** Resolves to a member that is down, and has the last copy of `VALUE` after its snapshot. */
export async function leaveBehind(cluster: DamagedCluster): Promise<SimNode> {
  const { client, simulation } = cluster;
  await cluster.one(client.map('v').put(keyOf(7), VALUE));
  await cluster.churn(3);
  await simulation.run(500);
  const away = cluster.nodes[cluster.leader.id % 3]!;
  away.crash(true);
  await loseValue(
    cluster,
    cluster.nodes.filter((node) => node !== away),
  );
  return away;
}

/** Resolves to a member that has the last copy of `VALUE` in its log, behind an entry that needs a damaged page. Needs `withoutRounds`. */
export async function holdUp(cluster: DamagedCluster): Promise<SimNode> {
  const { client, nodes } = cluster;
  await cluster.one(client.counter('c').add(1));
  await cluster.withValues(40);
  const behind = nodes[cluster.leader.id % 3]!;
  const others = nodes.filter((node) => node !== behind);
  const counters = recordsOf(behind, (_, { owner }) => owner === '"counter"');
  behind.crash(false);
  await cluster.one(client.counter('c').add(1));
  await cluster.one(client.map('v').put(keyOf(7), VALUE));
  for (const node of others) await cluster.save(node);
  for (const node of others) crashAndRot(node, Buffer.from(VALUE));
  behind.storage.tainted = true;
  for (const [path, offset] of counters) behind.storage.disk.corrupt(path, offset + 20, 3);
  for (const node of nodes) node.start();
  return behind;
}

/** These nodes drop their logs, and then lose `VALUE`. */
export async function loseValue(cluster: DamagedCluster, nodes: readonly SimNode[]): Promise<void> {
  const { client } = cluster;
  await cluster.one(client.stack('s').push(1));
  await cluster.one(client.admin.vacuum());
  for (const node of nodes) assert.ok(rotValue(node, 7));
  // Otherwise the page may still be in memory.
  for (const node of nodes) {
    node.crash(false);
    node.start();
  }
  await assert.rejects(cluster.one(client.map('v').get(keyOf(7))), { code: 'DATA_LOST' });
}

export const caughtUp = ({ simulation }: DamagedCluster, node: SimNode): Promise<void> =>
  simulation.until(
    'the follower',
    () => node.raft?.[INTERNALS].state.appliedIndex === (simulation.leader?.core.lastIndex ?? -1),
    60_000,
  );
