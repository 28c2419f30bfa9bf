// Members come, move and are restored while all connections between nodes must be encrypted.
import { networkInterfaces } from 'node:os';
import path from 'node:path';
import t from '../support/tap.ts';
import { nodeCertificates } from '../../bench/support/node-certificates.ts';
import { Client } from '../../lib/built-in/client.ts';
import { freePorts } from '../support/free-ports.ts';
import { cordwood } from '../support/run-program.ts';
import { TestNode } from '../support/cluster/test-node.ts';
import { PATIENCE_MS, until } from '../support/until.ts';
import { testDir } from '../support/test-dir.ts';

const hasIpv6 = Object.values(networkInterfaces()).some((list) =>
  list?.some(({ address }) => address === '::1'),
);

t.test('names, IPv6, a fourth node, a new address, a backup and a recovery', async (t) => {
  const dir = testDir(t);
  const certs = nodeCertificates(dir, 4);
  const ports = await freePorts(13);
  const peerPorts = ports.splice(0, 4);
  const hosts = ['127.0.0.1', 'localhost', hasIpv6 ? '[::1]' : '127.0.0.1', '127.0.0.1'];
  const addresses = hosts.map((host, i) => `${host}:${peerPorts[i]!}`);
  const secure = (id: number): string[] => ['--certs', certs(id), '--peer-tls', 'require-all'];
  const make = (id: number, cluster: string, place: string, ...args: string[]): TestNode => {
    const [clientPort, peerPort] = [ports.shift()!, peerPorts[id - 1]!];
    const node = new TestNode({
      ...{ id, clientPort, peerPort, cluster },
      dir: path.join(dir, place),
      args: [...secure(id), ...args],
    });
    t.teardown(async () => {
      if (!t.passing()) t.comment(node.logTail());
      await node.kill();
    });
    return node;
  };
  const follows = (node: TestNode): Promise<number> =>
    until(`node ${node.id} to follow`, async () => (await node.status())?.leader);
  const ok = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cordwood(args);
    t.equal(code, 0, `${args.slice(0, 2).join(' ')}: ${stderr}`);
    return stdout;
  };

  const list = addresses.slice(0, 3).join(',');
  const nodes = [1, 2, 3].map((id) => make(id, list, '.'));
  for (const node of nodes) node.start();
  await Promise.all(nodes.map(follows));
  const addr = nodes.map(({ address }) => address).join(',');
  const client = await Client.connect({ addresses: addr.split(','), timeoutMs: 30_000 });
  t.teardown(() => client.close());
  await client.stack('s').push('first');

  const four = make(4, addresses.join(','), '.', '--join');
  four.start();
  await until('node 4 to wait', async () => (await four.status())?.config.members.length === 0);
  t.match(await ok('member', 'add', '4', addresses[3]!, '--addr', addr), /Voters: 1, 2, 3, 4$/m);

  await four.signal('SIGTERM');
  const moved = `localhost:${ports.shift()!}`;
  four.start([...secure(4), '--join', '--peer-listen', moved.replace('localhost', '127.0.0.1')]);
  await until('node 4 to serve', () => four.status());
  await ok('member', 'set', '--voters', '1,2,3,4', `4=${moved}`, '--addr', addr);
  await until('node 4 to have everything', async () => {
    const [one, other] = await Promise.all([nodes[0]!.status(), four.status()]);
    return one !== null && other !== null && other.appliedIndex >= one.commitIndex;
  });

  const backup = path.join(dir, 'stacks.backup');
  await ok('backup', backup, '--addr', addr);
  await Promise.all([...nodes, four].map((node) => node.kill()));

  await t.test('a backup becomes a new cluster at the old addresses', async (t) => {
    const target = ['--data', path.join(dir, 'restored'), '--cluster', list];
    await ok('restore', backup, ...target);
    const restored = [1, 2].map((id) => make(id, list, 'restored'));
    for (const node of restored) node.start();
    await Promise.all(restored.map(follows));
    // Over TLS too, a node of the old cluster learns where it stands.
    nodes[2]!.start();
    await until('it is refused', () => nodes[2]!.logTail().includes('WRONG_CLUSTER'));
    await nodes[2]!.kill();
    const fresh = await Client.connect({
      addresses: restored.map(({ address }) => address),
      timeoutMs: PATIENCE_MS,
    });
    t.equal(await fresh.stack('s').top(), 'first');
    await fresh.close();
    await Promise.all(restored.map((node) => node.kill()));
  });

  await t.test('what is left of the old cluster becomes a new one, which others join', async (t) => {
    const data = path.join(dir, 'recovered', '1');
    await ok('recover', nodes[0]!.dataDir, '--cluster', addresses[0]!, '--data', data, '--id', '1', '--yes');
    const alone = make(1, addresses[0]!, 'recovered');
    alone.start();
    await until('it leads', async () => (await alone.status())?.role === 'leader');
    const two = make(2, addresses.slice(0, 2).join(','), 'recovered', '--join');
    two.start();
    await until('node 2 to wait', async () => (await two.status())?.config.members.length === 0);
    t.match(await ok('member', 'add', '2', addresses[1]!, '--addr', alone.address), /Voters: 1, 2$/m);
    const fresh = await Client.connect({ addresses: [alone.address], timeoutMs: PATIENCE_MS });
    t.equal(await fresh.stack('s').top(), 'first');
    await fresh.close();
  });
});
