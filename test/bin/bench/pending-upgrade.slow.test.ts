import { cpSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { builtInMachine, RaftNode } from '../../../lib/index.ts';
import { newToken } from '../../../lib/server/access/identities.ts';
import { startServer } from '../../../lib/server.ts';
import { freePorts } from '../../support/free-ports.ts';
import { root } from '../../support/root.ts';
import { testDir } from '../../support/test-dir.ts';
import { CommandHost } from '../support/run-command.ts';

t.test('the benchmark never finalizes an upgrade', async (t) => {
  const directory = testDir(t);
  const dataDir = path.join(directory, 'data');
  const auth = path.join(directory, 'auth.json');
  cpSync(path.join(root, 'test/fixtures/data-v1/clean'), dataDir, { recursive: true });
  const { token, digest } = newToken('shop');
  const rights = ['read', 'write'];
  writeFileSync(
    auth,
    JSON.stringify({
      anonymous: { rights },
      users: { shop: { tokens: [digest], rights, namespace: 'shop' } },
    }),
  );
  const [port] = await freePorts(1);
  // The fixture records this cluster list. A single node never connects to it.
  await using node = await RaftNode.start({
    id: 1,
    cluster: ['127.0.0.1:12379'],
    peerListen: `127.0.0.1:${port}`,
    dataDir,
    machine: builtInMachine(),
  });
  await using server = await startServer({ node, auth, listen: { port: 0 } });
  await node.ready();
  const host = new CommandHost();
  t.teardown(() => host.close());
  const bench = (flags: string, env = {}) =>
    host.run(`bench -d 0.1s -c 2 --timeout 60s --addr ${server.address} ${flags}`.split(' '), env);
  const { features = [] } = node.status().config;
  t.ok(features.includes('queue.level:6') && features.includes('engine-level:8'), 'the levels of 0.14.0');

  for (const flags of ['-w put', '-w get', '-w jobs', '-w push-pop', '--namespace shop'])
    t.match(await bench(flags), { code: 0 }, flags);
  t.match(await bench('-w push-pop', { CORDWOOD_TOKEN: token }), { code: 0 }, 'a token with a namespace');
  t.strictSame(node.status().config.features, features);
});
