// @shares-process
import t from '../../support/tap.ts';
import { ask, errorOf } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { port } = await serveOneNode(t);

t.test('counters work over HTTP', async (t) => {
  const path = '/v1/counters/a%2Fb';
  const headers = { 'idempotency-key': 'once' };
  t.equal((await ask(port, path, { method: 'POST', headers })).text, '{"value":1}\n');
  t.equal(
    (await ask(port, path, { method: 'POST', headers })).text,
    '{"value":1}\n',
    'repeated, not run again',
  );
  t.equal((await ask(port, path, { body: '{"add":-11}' })).text, '{"value":-10}\n');
  t.equal((await ask(port, path, { headers: { accept: 'text/plain' } })).text, '-10\n');
  t.equal((await ask(port, '/v1/counters/unused')).text, '{"value":0}\n');
  await ask(port, '/v1/counters/c', { method: 'POST' });
  t.equal(
    (await ask(port, '/v1/counters?limit=1')).text,
    '{"counters":[{"name":"a/b","value":-10}],"next":"a/b"}\n',
  );
  t.equal(
    (await ask(port, '/v1/counters?after=a/b')).text,
    '{"counters":[{"name":"c","value":1}],"next":null}\n',
  );
  t.equal((await ask(port, path, { method: 'DELETE' })).text, '{"deleted":true}\n');
  t.equal((await ask(port, path, { method: 'DELETE' })).status, 404);
});

t.test('wrong requests and overflows are refused', async (t) => {
  for (const body of ['{"add":"1"}', '{"add":0.5}', '{"by":1}', '5'])
    t.equal((await ask(port, '/v1/counters/d', { body })).status, 400, body);
  t.equal((await ask(port, '/v1/counters?limit=0')).status, 400);
  t.equal((await ask(port, '/v1/counters/%ff')).status, 400);
  await ask(port, '/v1/counters/full', { body: '{"add":9007199254740991}' });
  const full = await ask(port, '/v1/counters/full', { method: 'POST' });
  t.match(errorOf(full), { code: 'LIMIT', outcome: 'not_applied' });
});
