// @shares-process
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';
import { FakeNode } from './support/fake-node.ts';

t.test('an empty host is refused, because it would mean all addresses of the machine', async (t) => {
  const node = new FakeNode();
  await t.rejects(startServer({ node, listen: { host: '', port: 0 } }), {
    code: 'BAD_OPTION',
    message: /listen\.host must be a string that is not empty/,
  });
  await t.rejects(startServer({ node, listen: { port: 0 }, allowedHosts: [''] }), {
    code: 'BAD_OPTION',
    message: /allowedHosts must be a list of host names, none of them empty/,
  });
});
