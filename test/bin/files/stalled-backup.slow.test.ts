import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';
import { CommandHost } from '../support/run-command.ts';

t.test('a backup that stalls says so, and does not ask the busy node again', async (t) => {
  let requests = 0;
  const server = createServer((_, response) => {
    requests++;
    response.write('x');
  }).listen(0, '127.0.0.1');
  const host = new CommandHost();
  t.teardown(() => {
    server.close().closeAllConnections();
    return host.close();
  });
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { stderr } = await host.run(['backup', `${testDir(t)}/b`, '--addr', address, '--timeout', '1000ms']);
  t.match(stderr, /the backup has stalled.*--timeout/);
  t.equal(requests, 1);
});
