// Commands that are about the whole cluster find all of it by one of its nodes.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from '../support/tap.ts';
import type { Explanation } from '../../lib/node/8-api/status/explain.ts';
import type { MembersView } from '../../lib/node/8-api/status/status.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { until } from '../support/until.ts';
import { CommandHost } from './support/run-command.ts';

const cluster = await TestCluster.start(t);
const host = new CommandHost();
t.teardown(() => host.close());
const [, two] = cluster.addresses as [string, string];

interface Explained {
  readonly nodes: readonly { readonly address: string; readonly explanation: Explanation | null }[];
}

t.test('any node can be asked for the members', async (t) => {
  const { code, stdout } = await host.run(['members', '--addr', two]);
  t.equal(code, 0);
  const rows = stdout
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t'));
  t.strictSame(
    rows.map((row) => row.slice(0, 4)),
    cluster.nodes.map(({ id, peerPort, address }) => [String(id), 'voter', `127.0.0.1:${peerPort}`, address]),
  );
  t.equal(rows.filter(([, , , , role]) => role === 'leader').length, 1);
});

t.test('members as JSON contains all data of the client, and the index for --if-index', async (t) => {
  const { stdout } = await host.run(['members', '--json', '--addr', two]);
  const view = JSON.parse(stdout) as MembersView;
  const client = await cluster.client();
  const known = await client.admin.members();
  t.strictSame(Object.keys(view).sort(), [...Object.keys(known), 'nextId'].sort());
  t.strictSame(Object.keys(view.members[0]!).sort(), Object.keys(known.members[0]!).sort());
  t.match(view, { clusterId: known.clusterId, configIndex: known.configIndex, changing: false, retired: [] });
  t.ok(
    view.members.every(({ match }) => match !== null),
    'asked of the leader',
  );
  const promote = (index: number): string[] => [
    ...['member', 'promote', '2', '--dry-run', '--addr', two],
    ...['--if-index', String(index)],
  ];
  t.match(await host.run(promote(view.configIndex)), { code: 0, stderr: '' });
  t.match(await host.run(promote(view.configIndex + 1)), { code: 3, stderr: /CONFIG_MISMATCH/ });
});

t.test('a new cluster has nothing left to activate', async (t) => {
  t.match(await host.run(['activate', '--addr', two]), {
    code: 0,
    stdout: 'all features are active already\n',
  });
  const { stdout } = await host.run(['activate', '--dry-run', '--json', '--addr', two]);
  const { activated, features } = JSON.parse(stdout) as { activated: string[]; features: string[] };
  t.strictSame(activated, []);
  t.ok(features.includes('map') && features.includes('release-2'));
});

t.test('explain asks all nodes if it knows one', async (t) => {
  const { code, stdout } = await host.run(['explain', '--addr', two]);
  t.equal(code, 0, stdout);
  for (const address of cluster.addresses) t.match(stdout, new RegExp(`^${address} `, 'm'));
});

t.test('the number of copies for a write can be changed', async (t) => {
  const set = (...args: string[]): ReturnType<typeof host.run> =>
    host.run(['member', 'set', ...args, '--addr', two]);
  const refused = await set('--copies', '9');
  t.match(refused, { stderr: /a write needs 9 copies, and there would be \d voters: use --copies \d/ });
  t.not(refused.code, 0);
  t.match(await set('--zone', '1'), { stderr: /--zone must be like 1=a,2=b/ });
  t.match(await set('--learners', '1'), { stderr: /--voters is missing/ });
  t.match(
    await set('--zone', '99=a', '--zone', '1=b', '--dry-run'),
    { stdout: /^$/, stderr: /./ },
    'both count',
  );
  const count = String(cluster.nodes.length);
  const dry = await set('--copies', count, '--dry-run');
  t.match(dry, {
    code: 0,
    stdout: /from then on, a write needs/,
    stderr: /writes stop as soon as one voter fails/,
  });
  t.match(await set('--copies', count, '--zone', '1=a,2=b', '--zones', '2'), { code: 0, stdout: /done/ });
  const { stdout } = await host.run(['members', '--addr', two]);
  t.match(
    stdout,
    new RegExp(
      `^1\tvoter\t.*\tzone a$[^]*^quorum\ta write needs ${count} copies in 2 zones, an election`,
      'm',
    ),
  );
  t.match(await set('--copies', 'majority', '--zones', '1'), { code: 0, stdout: /done/ });
});

t.test('explain says why a node that reports its status gives no explanation', async (t) => {
  const status = (await (await fetch(`http://${two}/v1/status`)).json()) as object;
  const failing = createServer(({ url }, response) => {
    if (url === '/v1/status') response.end(JSON.stringify({ ...status, peers: [] }));
    else response.writeHead(502).end();
  }).listen(0, '127.0.0.1');
  t.teardown(() => failing.close().closeAllConnections());
  await once(failing, 'listening');
  const address = `127.0.0.1:${(failing.address() as AddressInfo).port}`;
  const alone = await host.run(['explain', '--addr', address]);
  t.match(alone, { code: 3, stderr: `${address} (answers with HTTP 502)` });
  const withOthers = await host.run(['explain', '--addr', [address, ...cluster.addresses].join(',')]);
  t.match(withOthers.stdout, `${address}: answers with HTTP 502\n`);
});

t.test('explain asks the remaining nodes, and each answers for itself', async (t) => {
  await Promise.all([cluster.nodes[0]!.kill(), cluster.nodes[2]!.kill()]);
  const { stdout } = await host.run(['explain', '--addr', two, '--json']);
  const { nodes } = JSON.parse(stdout) as Explained;
  t.strictSame(
    nodes.map(({ address, explanation }) => [address, explanation?.id ?? null]),
    cluster.addresses.map((address) => [address, address === two ? 2 : null]),
  );
  const text = await host.run(['explain', '--addr', two]);
  for (const address of cluster.addresses.filter((address) => address !== two))
    t.match(text.stdout, new RegExp(`^${address} does not answer$`, 'm'));
});

t.test('members shows the next free ID, which no member, waiting node or former member has', async (t) => {
  const own = await TestCluster.start(t, { nodes: 1 });
  const members = ['members', '--addr', own.addresses[0]!];
  const shows = async (nextId: number, when: string): Promise<void> => {
    t.match(JSON.parse((await host.run([...members, '--json'])).stdout), { nextId }, when);
    t.match((await host.run(members, {}, true)).stdout, new RegExp(`^next ID\t${nextId}$`, 'm'), when);
  };
  await shows(2, 'after the members');
  const { admin } = await own.client();
  const added = await own.add([]);
  await until('the new node to wait', async () => (await admin.members()).waiting.length > 0);
  await shows(3, 'after a waiting node');
  await admin.add({ id: added.id, address: own.peerAddress(added) });
  await admin.remove(added.id);
  await shows(3, 'after a former member');
});
