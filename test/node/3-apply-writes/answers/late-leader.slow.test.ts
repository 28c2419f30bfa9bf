// @shares-process
// The advice for a former leader that has refused a snapshot. roll-outs.slow.test.ts shows how it comes to that, and
// follows the other way out; this one needs real files.
import t from '../../../support/tap.ts';
import { Client, collection, defineMachine, RaftNode, type StateMachine } from '../../../../lib/index.ts';
import { AnswerFiles } from '../../../../lib/log/directory/answer-files.ts';
import { NodeDisk } from '../../../../lib/log/disk/node-disk.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { PROGRAM, run } from '../../../support/run-program.ts';
import { testDir } from '../../../support/test-dir.ts';

const bank = (): StateMachine =>
  defineMachine({
    name: 'bank',
    collections: { accounts: collection<number>() },
    commands: {
      add({ accounts }, cents: number) {
        accounts.set('ann', (accounts.get('ann') ?? 0) + cents);
        return accounts.get('ann');
      },
    },
    queries: { balance: ({ accounts }) => accounts.get('ann') },
  });

const dir = testDir(t);

t.test('recover makes a cluster of its history alone', async (t) => {
  const optionsOf = (id: number) => ({ dataDir: `${dir}/${id}`, machine: bank() });
  const cluster = await NodeCluster.start(t, 3, { disk: 'files', clientPorts: 'open', optionsOf });
  const client = Client.local(cluster.node(1), { timeoutMs: 60_000 });
  await client.send(['add', -50]);
  t.equal(await client.ask(['balance']), -50);
  await client.close();
  const index = cluster.node(1).status().appliedIndex;
  for (const id of [1, 2, 3]) await cluster.stop(id);
  const verdict = { index, term: 0, digest: null, peer: 2, isUndecidable: true, lateNode: 1 };
  new AnswerFiles(new NodeDisk(), `${dir}/1/answers`, 0).noteDivergence(verdict);
  await t.rejects(cluster.startNode(1), {
    code: 'STATE_DIVERGED',
    message: /run cordwood recover with its data directory alone/,
  });

  const address = `127.0.0.1:${(await freePorts(1))[0]!}`;
  const args = ['recover', `${dir}/1`, '--cluster', address, '--data', `${dir}/new`, '--yes'];
  t.match(await run(process.execPath, [PROGRAM, ...args]), { code: 0 });
  await using node = await RaftNode.start({
    id: 1,
    cluster: [address],
    dataDir: `${dir}/new/1`,
    machine: bank(),
  });
  await using recovered = Client.local(node, { timeoutMs: 60_000 });
  t.equal(await recovered.send(['add', 70]), 20);
});
