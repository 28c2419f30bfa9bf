import { rmSync } from 'node:fs';
import t from '../support/tap.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { freePorts } from '../support/free-ports.ts';
import { Load } from '../support/cluster/load.ts';
import { TestNode } from '../support/cluster/test-node.ts';
import { cordwood, type Finished } from '../support/run-program.ts';
import { until } from '../support/until.ts';

t.test('a fourth node joins under load, one is removed, and the joined one restarts', async (t) => {
  const cluster = await TestCluster.start(t);
  const addr = cluster.addresses.join(',');
  const client = await cluster.client();
  const load = new Load((number) => client.stack('load').push(number));
  const underLoad = (...args: string[]): Promise<Finished> =>
    load.rush(() => cordwood([...args, '--addr', addr]));

  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const peers = cluster.nodes.map((node) => `http://127.0.0.1:${node.peerPort}`);
  const four = new TestNode({
    id: 4,
    clientPort,
    peerPort,
    cluster: [...peers, `http://127.0.0.1:${peerPort}`].join(','),
    dir: cluster.dir,
    args: ['--join', '--election-timeout-ms', '1000'],
  });
  t.teardown(() => four.kill());
  four.start();
  await until('node 4 to wait', async () => (await four.status())?.config.members.length === 0);
  t.match(await cordwood(['explain', '--addr', four.address]), {
    code: 1,
    stdout: /cordwood(\.[jt]s)? member add 4 /,
  });

  const dry = await cordwood(['member', 'add', '4', `127.0.0.1:${peerPort}`, '--dry-run', '--addr', addr]);
  t.match(dry, { code: 0, stdout: /1\. verify the identity of node 4.*nothing was changed/s });
  const added = await underLoad('member', 'add', '4', `127.0.0.1:${peerPort}`);
  // Not "done": should the leader be lost before it answers, the next one is asked and has nothing left to do.
  t.match(added, { code: 0, stdout: /Voters: 1, 2, 3, 4$/m }, added.stderr);
  const again = await cordwood(['member', 'add', '4', `127.0.0.1:${peerPort}`, '--addr', addr]);
  t.match(again, { code: 0, stdout: /nothing to do/ });

  const removed = await underLoad('member', 'remove', '1');
  t.match(removed, { code: 0, stdout: /Voters: 2, 3, 4$/m }, removed.stderr);
  await until('node 1 to know', async () => typeof (await cluster.node(1).status())?.quarantine === 'string');
  await cluster.node(1).kill();
  t.match(await underLoad('transfer', '4'), { code: 0, stdout: 'node 4 leads\n' });

  // With the command line it was started with, and without the node that line begins with.
  await load.rush(() => four.signal('SIGTERM'));
  four.start();
  await until('node 4 to be back', async () => typeof (await four.status())?.leader === 'number');
  await load.rush(() => cluster.node(2).signal('SIGTERM'));
  cluster.node(2).start();
  await until('node 2 to be back', async () => typeof (await cluster.node(2).status())?.leader === 'number');
  const pushed = await load.stop();
  t.ok(pushed > 0);
  t.equal(await client.stack('load').size(), pushed, 'every push once');
  const members = JSON.parse((await cordwood(['members', '--json', '--addr', four.address])).stdout) as {
    members: { id: number }[];
  };
  t.strictSame(
    members.members.map(({ id }) => id),
    [2, 3, 4],
  );
});

t.test('an emptied node is refused, and says what to do', async (t) => {
  const cluster = await TestCluster.start(t);
  const leader = await cluster.leader();
  const emptied = cluster.nodes.find((node) => node !== leader)!;
  await emptied.kill();
  rmSync(emptied.dataDir, { recursive: true });
  emptied.start();
  const status = await until('it is told', async () => {
    const now = await emptied.status();
    return typeof now?.quarantine === 'string' ? now : null;
  });
  t.match(status.quarantine, /another data directory.*cordwood member replace/s);
  await until('it logs what to do', () => /cordwood(\.[jt]s)? member replace/.test(emptied.logTail()));
  // The node falls silent after the first refusal, so the third node may never meet it.
  await until('the node that refused it logs why', () =>
    cluster.nodes.some(
      (node) => node !== emptied && node.logTail().includes('connected with the data directory'),
    ),
  );
  const client = await cluster.client();
  t.equal(await client.stack('s').push(1), 1, 'the others continue');
  t.equal(status.lastIndex, 0, 'it got nothing');
});
