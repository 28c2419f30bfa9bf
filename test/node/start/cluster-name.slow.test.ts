// A node refuses the members and the data of a cluster with another name.
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { mustHaveName } from '../../../lib/node/start/cluster-name.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

const WRONG = { code: 'WRONG_CLUSTER' };
const addresses = async (count: number): Promise<string[]> =>
  (await freePorts(count)).map((port) => `127.0.0.1:${port}`);

t.test('an empty node joins only members with its name', async (t) => {
  const base = testDir(t);
  const [first, second] = (await addresses(2)) as [string, string];
  const replica = { autopilot: true, cluster: [first] } as const;
  await using production = await RaftNode.start({
    ...replica,
    clusterName: 'production',
    dataDir: path.join(base, 'a'),
  });
  await production.ready();
  const empty = { ...replica, peerAddress: second, dataDir: path.join(base, 'b') };
  for (const clusterName of ['staging', undefined]) {
    const refusal = { ...WRONG, message: /has the clusterName "production"/ };
    await t.rejects(RaftNode.start({ ...empty, clusterName }), refusal);
    const joining = { id: 7, cluster: [first, second], join: true, dataDir: path.join(base, 'c') };
    await t.rejects(RaftNode.start({ ...joining, clusterName }), refusal);
  }
  await using renamed = await RaftNode.start({
    ...empty,
    clusterName: 'shop',
    formerClusterName: 'production',
  });
  await renamed.ready();
  t.equal(renamed.id, 2, 'the refused nodes have claimed no ID');
});

t.test('members that state different names, or none', async (t) => {
  const check = (clusterName: string, ...names: (string | undefined)[]): void =>
    mustHaveName(
      names.map((name) => ({ clusterName: name }) as Introduction),
      { clusterName },
    );
  t.doesNotThrow(() => check('shop', undefined), 'the field is optional');
  t.doesNotThrow(() => check('', '', undefined));
  t.doesNotThrow(() => check('shop', '', 'old', 'shop'));
  t.throws(() => check('shop', ''), WRONG);
  t.throws(() => check('shop', undefined, 'other'), WRONG);
  t.throws(() => check('', '', 'shop'), WRONG);
});

t.test('a directory keeps its list until the members change, and its name after that', async (t) => {
  const [first, second] = (await addresses(2)) as [string, string];
  const options = { id: 1, cluster: [first], clusterName: 'production', dataDir: testDir(t) };
  let node = await RaftNode.start(options);
  await Client.local(node).stack('pile').push('oak');
  await node.close();
  await t.rejects(RaftNode.start({ ...options, cluster: [second, first] }), {
    ...WRONG,
    message: /was created with --cluster/,
  });
  node = await RaftNode.start({ ...options, peerListen: second });
  await node.ready();
  await node.reconfigure({ voters: [1], members: [{ id: 1, peerAddress: second }] });
  await node.close();
  for (const clusterName of ['staging', undefined])
    await t.rejects(RaftNode.start({ ...options, cluster: [second], clusterName }), {
      ...WRONG,
      message: /the directory has the clusterName "production"/,
    });
  await using moved = await RaftNode.start({ ...options, cluster: [second] });
  t.equal(await Client.local(moved).stack('pile').top(), 'oak');
});

t.test('a directory that has joined keeps its name and its cluster', async (t) => {
  const base = testDir(t);
  const [first, second] = (await addresses(2)) as [string, string];
  const founder = { id: 1, cluster: [first], clusterName: 'production' };
  const joining = { id: 2, cluster: [first, second], join: true, dataDir: path.join(base, 'joined') };
  const production = await RaftNode.start({ ...founder, dataDir: path.join(base, 'first') });
  await production.ready();
  await (await RaftNode.start({ ...joining, clusterName: 'production' })).close();
  await t.rejects(RaftNode.start({ ...joining, clusterName: 'staging' }), {
    ...WRONG,
    message: /has the clusterName "production", but this node has the clusterName "staging"/,
  });
  await production.close();

  await using twin = await RaftNode.start({ ...founder, dataDir: path.join(base, 'twin') });
  await twin.ready();
  await using waiting = await RaftNode.start({ ...joining, clusterName: 'production' });
  t.equal(waiting.clusterId, twin.clusterId);
  await t.rejects(Client.local(twin).admin.add({ id: 2, address: second }), WRONG);
  t.strictSame(twin.members().waiting, []);
});
