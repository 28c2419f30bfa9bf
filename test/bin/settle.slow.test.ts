import t from '../support/tap.ts';
import { Client, collection, defineMachine } from '../../lib/index.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { run } from './support/run-command.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { silent } from '../../lib/util/logger.ts';

t.test('replicas that disagree take the state of the chosen one', async (t) => {
  const root = testDir(t);
  const directories = [1, 2, 3].map((id) => `${root}/${id}`);
  const machineOf = (id: number) =>
    defineMachine({
      name: 'hosts',
      collections: { hosts: collection<number>() },
      commands: { note: ({ hosts }) => void hosts.set('last', id) },
      queries: { last: ({ hosts }) => hosts.get('last') },
    });
  const optionsOf = (id: number) => ({ dataDir: directories[id - 1]! });
  const cluster = await NodeCluster.start(t, 3, { disk: 'files', logger: silent, machineOf, optionsOf });
  const close = () => Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
  t.teardown(close);
  const lastOf = async (id: number): Promise<unknown> => {
    await using client = Client.local(cluster.node(id));
    return await client.ask(['last'], { level: 'local' }).catch(String);
  };
  const have = async (ids: number[]) => String(await Promise.all([1, 2, 3].map(lastOf))) === String(ids);
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  await Client.local(cluster.node(1)).send(['note']);
  await until('three states', () => have([1, 2, 3]));
  const args = ['settle', '--keep', '2', ...directories];
  t.match(await run(args), { stderr: /DIRECTORY_LOCKED/ });
  await close();
  t.match(await run(args.with(2, '22')), { code: 2, stderr: /not a member/ });
  t.match(await run(args), { code: 0, stdout: /node 1 takes the state of node 2.*\nnode 2 keeps/ });
  await Promise.all([1, 2, 3].map((id) => cluster.startNode(id)));
  await until('one state', () => have([2, 2, 2]));
});
