import t from '../support/tap.ts';
import { Client, collection, defineMachine, RaftNode } from '../../lib/index.ts';
import { freePorts } from '../support/free-ports.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { run } from './support/run-command.ts';

t.test('replicas that disagree take the state of the chosen one', async (t) => {
  const root = testDir(t);
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const directories = [1, 2, 3].map((id) => `${root}/${id}`);
  const machineOf = (id: number) =>
    defineMachine({
      name: 'hosts',
      collections: { hosts: collection<number>() },
      commands: { note: ({ hosts }) => void hosts.set('last', id) },
      queries: { last: ({ hosts }) => hosts.get('last') },
    });
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const start = () =>
    Promise.all(
      directories.map((dataDir, i) =>
        RaftNode.start({ id: i + 1, cluster, dataDir, logger, machine: machineOf(i + 1) }),
      ),
    );
  let nodes = await start();
  const close = () => Promise.all(nodes.map((node) => node.close()));
  t.teardown(close);
  const lastOf = async (node: RaftNode): Promise<unknown> => {
    await using client = Client.local(node);
    return await client.ask(['last'], { level: 'local' }).catch(String);
  };
  const have = async (ids: number[]) => String(await Promise.all(nodes.map(lastOf))) === String(ids);
  await Promise.all(nodes.map((node) => node.ready()));
  await Client.local(nodes[0]!).send(['note']);
  await until('three states', () => have([1, 2, 3]));
  const args = ['settle', '--keep', '2', ...directories];
  t.match(await run(args), { stderr: /DIRECTORY_LOCKED/ });
  await close();
  t.match(await run(args.with(2, '22')), { code: 2, stderr: /not a member/ });
  t.match(await run(args), { code: 0, stdout: /node 1 takes the state of node 2.*\nnode 2 keeps/ });
  nodes = await start();
  await until('one state', () => have([2, 2, 2]));
});
