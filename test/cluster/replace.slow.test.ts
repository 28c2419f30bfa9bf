// Nodes that find their own number, and a node that lost its directory: another takes its place.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t, { type Test } from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import type { MembersView } from '../../lib/node/8-api/status/status.ts';
import { freePorts } from '../support/free-ports.ts';
import { Load } from '../support/cluster/load.ts';
import { TestNode } from '../support/cluster/test-node.ts';
import { cordwood } from '../support/run-program.ts';
import { until } from '../support/until.ts';

/** Nodes of one list, all started with `--id auto`; more than `listed` are not in it. */
async function autoNodes(t: Test, count: number, listed: number): Promise<TestNode[]> {
  const dir = mkdtempSync(path.join(tmpdir(), 'cordwood-test-'));
  const ports = await freePorts(2 * count);
  const peers = ports.slice(count).map((port) => `127.0.0.1:${port}`);
  const cluster = peers.slice(0, listed).join(',');
  const nodes = peers.map(
    (peer, i) =>
      new TestNode({
        id: i + 1,
        clientPort: ports[i]!,
        peerPort: ports[count + i]!,
        cluster,
        dir,
        args: ['--id', 'auto', '--peer-address', peer],
      }),
  );
  t.teardown(async () => {
    if (!t.passing()) for (const node of nodes) t.comment(`--- ${node.id}\n${node.logTail()}`);
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(dir, { recursive: true, force: true });
  });
  return nodes;
}

const leaderOf = async (node: TestNode): Promise<number | null> => (await node.status())?.leader ?? null;

t.test('a node that lost its directory is replaced by one command, under load', async (t) => {
  const nodes = await autoNodes(t, 3, 3);
  const [one, two, three] = nodes as [TestNode, TestNode, TestNode];
  for (const node of nodes) node.start();
  await until('a leader', async () => (await Promise.all(nodes.map(leaderOf))).every((id) => id !== null));
  const ids = await Promise.all(nodes.map(async (node) => (await node.status())?.id));
  t.strictSame(ids, [1, 2, 3], 'the nodes of a new cluster have their places in the list');

  const addresses = nodes.map(({ address }) => address);
  const addr = addresses.join(',');
  const client = await Client.connect({ addresses, timeoutMs: 30_000 });
  t.teardown(() => client.close());
  const pushes = new Load((number) => client.stack('load').push(number));
  await pushes.rush(() => pushes.more(100).then(() => three.kill()));
  rmSync(three.dataDir, { recursive: true });
  three.start();
  await until('it has a new number', async () => (await three.status())?.id === 4);
  await three.signal('SIGTERM');
  three.start();
  await until('it keeps the number', async () => (await three.status())?.id === 4);

  const stdout = await until('node 1 to hear of it', async () => {
    const { stdout } = await cordwood(['explain', '--addr', one.address]);
    return stdout.includes('node 4 is waiting') && stdout;
  });
  t.match(stdout, /node 4 is waiting to be added: .*member replace 3 4/);
  const plan = await cordwood(['member', 'replace', '3', '--dry-run', '--addr', addr]);
  t.match(plan, {
    code: 0,
    stdout: /from 1, 2, 3 to 1, 2, 4.*remove node 3 permanently.*nothing was changed/s,
  });
  const done = await pushes.rush(() => cordwood(['member', 'replace', '3', '--addr', addr]));
  t.match(done, { code: 0, stdout: /Voters: 1, 2, 4$/m }, done.stderr);
  const again = await cordwood(['member', 'replace', '3', '--addr', addr]);
  t.match(again, { code: 0, stdout: /nothing to do.*Voters: 1, 2, 4$/m }, again.stderr);

  await pushes.rush(async () => {
    await pushes.more(30);
    // Now the new node is needed for a majority.
    await two.kill();
    await pushes.more(100);
  });
  const count = await pushes.stop();
  t.strictSame(
    await client.stack('load').popMany(count + 1),
    Array.from({ length: count }, (_, i) => count - 1 - i),
  );
  t.equal((await one.status())?.config.voters.length, 3);
});

t.test('nodes that ask at once get different numbers, also while the leader is lost', async (t) => {
  const nodes = await autoNodes(t, 6, 3);
  const [members, others] = [nodes.slice(0, 3), nodes.slice(3)];
  for (const node of members) node.start();
  await until('a leader', async () => (await Promise.all(members.map(leaderOf))).every((id) => id !== null));
  const leader = members[(await leaderOf(members[0]!))! - 1]!;
  for (const node of others) node.start();
  await leader.kill();
  const numbers = await until('all have a number', async () => {
    const ids = await Promise.all(others.map(async (node) => (await node.status())?.id));
    return ids.every((id) => id !== undefined) ? ids : null;
  });
  t.equal(new Set(numbers).size, 3, numbers.join());
  t.ok(numbers.every((id) => id >= 4));

  const live = members.filter((node) => node !== leader);
  const addr = live.map(({ address }) => address).join(',');
  const waiting = await until('all wait', async () => {
    const { stdout } = await cordwood(['members', '--json', '--addr', addr]);
    const view = JSON.parse(stdout || '{}') as Partial<MembersView>;
    return view.waiting?.length === 3 ? view.waiting : null;
  });
  t.strictSame(
    waiting.map(({ id }) => id),
    [...numbers].sort(),
  );
  const vague = await cordwood(['member', 'replace', String(leader.id), '--addr', addr]);
  t.match(vague, { code: 2, stderr: /could each be the replacement: name one of them/ });
  const named = await cordwood(['member', 'replace', String(leader.id), String(numbers[1]), '--addr', addr]);
  t.match(named, { code: 0, stdout: new RegExp(`Voters: .*\\b${numbers[1]}$`, 'm') }, named.stderr);
});
