// @shares-process
// Rot in the files that have no pages: the snapshot of a small state, and that of a machine of one's own.
import t from '../support/tap.ts';
import { defineMachine, type StateMachine } from '../../lib/index.ts';
import { systemError } from '../../lib/log/disk/disk-error.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { decodeValue, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { DamagedCluster, upTo } from './support/damaged-cluster.ts';
import { rotSnapshot } from './support/rot.ts';

const machine = (): StateMachine =>
  defineMachine({
    name: 'lines',
    version: 1,
    initial: (): string[] => [],
    apply: (lines, line: string) => lines.push(line),
    query: (lines) => lines.length,
  });

const repairedFilesOf = ({ raft }: SimNode): number => raft!.metrics().integrity!.repairedFiles;

for (const nodes of [1, 3])
  t.test(
    `each of ${nodes} loses a sector of a snapshot that no other has, and nothing is lost`,
    async (t) => {
      const cluster = new DamagedCluster(nodes, { machine, options: { snapshotLogBytes: 20_000 } });
      const { client, simulation } = cluster;
      const add = (): Promise<unknown> => client.command(encodeValue('x'.repeat(2000)));
      for (const node of cluster.nodes) {
        await cluster.done(upTo(20).map(add));
        await cluster.save(node);
      }
      t.ok(
        cluster.nodes.every(({ core }) => core.prevIndex > 0),
        'the logs cannot stand in',
      );
      for (const node of cluster.nodes) node.crash(true);
      for (const node of cluster.nodes) rotSnapshot(node, node.id / 4);
      const [answer] = await cluster.done([client.query(encodeValue(null))]);
      t.equal(decodeValue(answer!.body), 20 * nodes);
      await simulation.run(1000);
      t.strictSame(cluster.nodes.map(repairedFilesOf), Array(nodes).fill(1));
    },
  );

t.test('parity that cannot be written is reported, and written later', async (t) => {
  const cluster = new DamagedCluster(1, { machine });
  await cluster.done([cluster.client.command(encodeValue('x'))]);
  const node = cluster.leader;
  const { disk } = node.storage;
  const reported = (): string[] =>
    node.raft!.explain().findings.flatMap(({ code, message }) => (code === 'PARITY_MISSING' ? message : []));
  const hasParity = (): boolean => disk.files().some((path) => path.endsWith('.snap.parity'));
  disk.onCall = ({ path }) => {
    if (path.endsWith('.parity.tmp')) throw systemError('EIO', 'a bad sector');
    return undefined;
  };
  await cluster.save(node);
  await cluster.simulation.run(31_000);
  t.match(reported(), [/a bad sector/]);
  t.notOk(hasParity());
  disk.onCall = () => undefined;
  await cluster.simulation.run(31_000);
  t.strictSame(reported(), []);
  t.ok(hasParity());
});
