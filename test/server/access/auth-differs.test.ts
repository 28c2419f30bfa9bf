// @shares-process
import t from '../../support/tap.ts';
import { startServer, type Server } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { AuthFile } from './support/auth-file.ts';

t.test('a node names the nodes that know other client identities', async (t) => {
  const cluster = await NodeCluster.start(t, 2, { electionTimeoutMs: 300 });
  const nodes = cluster.nodes;
  const files = nodes.map(() => new AuthFile(t));
  files[0]!.add('ci', ['read']);
  Object.assign(files[1]!.users, files[0]!.users);
  const servers: Server[] = [];
  const differing = (): (number | undefined)[] =>
    nodes.flatMap((node) =>
      node
        .explain()
        .findings.filter(({ code }) => code === 'AUTH_DIFFERS')
        .map(({ peer }) => peer),
    );
  const start = async (i: number): Promise<void> => {
    files[i]!.write();
    const server = await startServer({ node: nodes[i]!, listen: { port: 0 }, auth: files[i]!.path });
    t.teardown(() => server.close());
    servers.push(server);
  };
  await until('both have reported', () => nodes.every((node) => node.leader !== null));
  t.strictSame(differing(), [], 'no node checks identities');
  await start(0);
  await until('one does', () => differing().length === 2);
  await start(1);
  await until('both do, by equal files', () => differing().length === 0);
  files[1]!.anonymous = ['read'];
  files[1]!.write();
  await servers[1]!.reload();
  await until('one file has changed', () => differing().length === 2);
  t.strictSame(differing(), [2, 1]);
});
