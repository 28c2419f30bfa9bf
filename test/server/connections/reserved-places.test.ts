// @shares-process
import t from '../../support/tap.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLogin } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask } from '../support/http.ts';

t.test('a tenth of the connections is reserved for admins', async (t) => {
  const file = new AuthFile(t);
  const data = file.add('data', ['read', 'write']);
  const admin = file.add('boss', ['read', 'write', 'admin']);
  file.write();
  const server = await startServer({
    node: new FakeNode(),
    listen: { port: 0 },
    auth: file.path,
    limits: { maxConnections: 10, closeGraceMs: 200 },
  });
  t.teardown(() => server.close());

  async function push(token: string): Promise<{ client: BinaryClient; status: number }> {
    const client = new BinaryClient(server.port);
    t.teardown(() => client.destroy());
    const login = new ByteWriter(64);
    encodeLogin(login, 1, token);
    client.socket.write(Buffer.concat([login.take(), pushFrame(2, 's', 1)]));
    return { client, status: (await client.frame(3)).status };
  }

  for (let i = 0; i < 9; i++) t.equal((await push(data)).status, Status.ok);
  const refused = await push(data);
  t.equal(refused.status, Status.busy, 'the last connection is not for data');
  await refused.client.closed;
  const headers = { authorization: `Bearer ${admin}` };
  t.equal((await ask(server.port, '/sPush', { body: 's,1', headers })).status, 200);
  const { client, status } = await push(admin);
  t.equal(status, Status.ok);
  t.equal((await push(admin)).status, Status.busy, 'the limit holds for admins, too');

  client.destroy();
  while (server.connections.total > 9) await new Promise(setImmediate);
  t.equal((await push(data)).status, Status.busy, 'what an admin leaves is for the next admin');
  t.equal((await push(admin)).status, Status.ok);
});
