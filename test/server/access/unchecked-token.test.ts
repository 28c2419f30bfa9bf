// A token may confine its client, so a node without an auth file must not serve it as if it had none.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { newToken } from '../../../lib/server/access/identities.ts';
import { startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { testDir } from '../../support/test-dir.ts';
import { ask, raw } from '../support/http.ts';

const node = await (await NodeCluster.start(t, 1)).leader();
const { token } = newToken('shop');
const resp = (...commands: string[]): string =>
  commands
    .map((command) => command.split(' '))
    .map((words) => `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`)
    .join('');

for (const hasAudit of [false, true])
  t.test(`a node without --auth refuses a token${hasAudit ? ', also with an audit log' : ''}`, async (t) => {
    await using server = await startServer({
      node,
      listen: { port: 0 },
      audit: hasAudit ? `${testDir(t)}/audit` : undefined,
    });
    const { address, port } = server;
    await t.rejects(Client.connect({ addresses: [address], token }), {
      code: 'UNAUTHENTICATED',
      message: /checks no tokens/,
    });
    const statusOf = async (path: string, authorization: string): Promise<number> =>
      (await ask(port, path, { headers: { authorization } })).status;
    t.equal(await statusOf('/v1/stacks', `Bearer ${token}`), 401);
    t.equal(await statusOf('/v1/stacks', `Basic ${btoa(`shop:${token}`)}`), 401);
    for (const login of [`AUTH ${token}`, `AUTH +shop ${token}`, `HELLO 3 AUTH shop ${token}`])
      t.match(
        await raw(port, resp(login, 'LPUSH pile oak', 'QUIT')),
        /^-WRONGPASS this node checks no tokens/,
      );
    await using client = await Client.connect({ addresses: [address] });
    await t.rejects(
      client.stack('pile').size(),
      { code: 'NOT_FOUND' },
      'no command ran behind a refused login',
    );

    t.equal(await statusOf('/healthz', `Bearer ${token}`), 200);
    t.equal(
      await statusOf('/v1/stacks', `Basic ${btoa('proxy:password')}`),
      200,
      'the credentials of a proxy',
    );
    t.match(await raw(port, resp('AUTH password', 'LLEN pile', 'QUIT')), /^-ERR AUTH.*\r\n:0\r\n/);
  });
