// @shares-process
import t from '../support/tap.ts';
import { startServer } from '../../lib/server.ts';

t.test('an empty host is refused, because it would mean all addresses of the machine', async (t) => {
  const done = (): void => undefined;
  const node = { submit: done, query: done, detach: done, status: done, onLeader: done } as never;
  await t.rejects(startServer({ node, listen: { host: '', port: 0 } }), {
    code: 'BAD_OPTION',
    message: /listen\.host must be a string that is not empty/,
  });
  await t.rejects(startServer({ node, listen: { port: 0 }, allowedHosts: [''] }), {
    code: 'BAD_OPTION',
    message: /allowedHosts must be a list of host names, none of them empty/,
  });
});
