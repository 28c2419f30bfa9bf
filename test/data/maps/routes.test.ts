// @shares-process
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import t from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import { ask, errorOf, type HttpAsk } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { server, port } = await serveOneNode(t);

const JSON_BODY = { 'content-type': 'application/json' };
const put = (path: string, value: unknown, headers: HttpAsk['headers'] = {}): ReturnType<typeof ask> =>
  ask(port, path, {
    method: 'PUT',
    body: JSON.stringify({ value }),
    headers: { ...JSON_BODY, ...headers },
  });

t.test('an entry is a resource whose ETag is its revision', async (t) => {
  const made = await put('/v1/maps/users/a%2Fb%20c', { age: 5 }, { 'if-none-match': '*' });
  t.equal(made.status, 200);
  const { revision } = JSON.parse(made.text) as { revision: number };
  const etag = `"${revision}"`;
  t.equal(made.headers['etag'], etag);

  const found = await ask(port, '/v1/maps/users/a/b%20c');
  t.strictSame([found.status, found.headers['etag'], found.text], [200, etag, '{"value":{"age":5}}\n']);
  t.equal((await ask(port, '/v1/maps/users/a/b%20c', { headers: { 'if-none-match': etag } })).status, 304);

  const again = await put('/v1/maps/users/a/b%20c', 1, { 'if-none-match': '*' });
  t.equal(again.status, 412);
  t.match(errorOf(again), { code: 'CONFLICT', outcome: 'not_applied' });
  t.equal((await put('/v1/maps/users/a/b%20c', 6, { 'if-match': etag })).status, 200);
  t.equal((await put('/v1/maps/users/a/b%20c', 7, { 'if-match': etag })).status, 412);
  t.equal((await put('/v1/maps/users/a/b%20c', 7, { 'if-match': '*' })).status, 400);

  const remove = { method: 'DELETE' };
  t.equal((await ask(port, '/v1/maps/users/a/b%20c', remove)).text, '{"deleted":true}\n');
  t.equal((await ask(port, '/v1/maps/users/a/b%20c', remove)).status, 404);
  t.equal((await ask(port, '/v1/maps/users/a/b%20c')).status, 404);
  t.equal((await ask(port, '/v1/maps/users', { method: 'PUT', body: 'x' })).status, 405);
});

t.test('a condition may stand in the address, and a misspelt one is refused', async (t) => {
  const path = '/v1/maps/users/eve';
  const { revision } = JSON.parse((await put(`${path}?ifRevision=0`, 1)).text) as { revision: number };
  t.equal((await put(`${path}?ifRevision=0`, 2)).status, 412);
  t.equal((await put(`${path}?ifRevision=${revision}`, 2)).status, 200);
  t.equal((await ask(port, `${path}?ifRevision=${revision}`, { method: 'DELETE' })).status, 412);
  t.equal((await put(`${path}?ifRevision=x`, 3)).status, 400);
  t.equal((await put(`${path}?ifRevision=0`, 3, { 'if-match': `"${revision}"` })).status, 400);
  for (const [wrong, meant] of [
    ['ifrevision=0', 'ifRevision'],
    ['ttl=5', 'ttlMs'],
    ['iflock=a:1', 'ifLock'],
  ])
    t.match(errorOf(await put(`${path}?${wrong}`, 3)), { message: `did you mean ${meant}?` });
  t.match(errorOf(await put(`${path}?trace=on`, 3)), { code: 'MALFORMED', message: /no parameter trace/ });
  for (const [target, body] of [
    [`${path}?onlyIf=3`, ''],
    [path, 'ifRevision=1'],
    [path.replace(/[^/]+$/, ''), ''],
  ] as const)
    t.ok((await ask(port, target, { method: 'DELETE', body })).status >= 400, `DELETE ${target} ${body}`);
  t.equal((await ask(port, `${path}?_=17&trace=on`)).text, '{"value":2}\n', 'a read ignores others');
  t.equal((await ask(port, path, { method: 'DELETE', body: 'null' })).status, 200);
});

t.test('a value that is not JSON is the body itself', async (t) => {
  await ask(port, '/v1/maps/files/text', { method: 'PUT', body: 'two\nlines' });
  const text = await ask(port, '/v1/maps/files/text', { headers: { accept: 'text/plain' } });
  t.equal(text.text, 'two\nlines\n');
  const bytes = { 'content-type': 'application/octet-stream' };
  await ask(port, '/v1/maps/files/bytes?ttlMs=3600000', {
    method: 'PUT',
    body: Uint8Array.of(1, 255),
    headers: bytes,
  });
  const binary = await ask(port, '/v1/maps/files/bytes', { headers: { accept: '*/*' } });
  t.equal(binary.text, '{"value":{"$bin":"Af8="}}\n');
  const list = JSON.parse((await ask(port, '/v1/maps/files?limit=1')).text) as Record<string, unknown>;
  t.match(list, { entries: [{ key: 'bytes', endMs: Number, value: { $bin: 'Af8=' } }], next: 'bytes' });
  const rest = JSON.parse((await ask(port, '/v1/maps/files?after=bytes&values=false')).text) as typeof list;
  t.match(rest, { entries: [{ key: 'text', revision: Number }], next: null });
  t.equal((await ask(port, '/v1/maps/files?count')).text, '{"count":2}\n');
  t.equal((await ask(port, '/v1/maps?prefix=fi')).text, '{"maps":[{"name":"files","size":2}],"next":null}\n');
  t.equal((await ask(port, '/v1/maps/files/x?ttlMs=0', { method: 'PUT', body: 'x' })).status, 400);
});

t.test('the error for text that curl sends as a form says how to send it', async (t) => {
  const form = { 'content-type': 'application/x-www-form-urlencoded' };
  for (const body of ['red', '5']) {
    const reply = await ask(port, '/v1/maps/config/color', { method: 'PUT', body, headers: form });
    t.match(errorOf(reply), {
      message:
        'takes {"value", "ifRevision", "ttlMs", "ifLock", "keepTtl"}, or text with the header Content-Type: text/plain',
    });
  }
});

t.test('a transaction changes several maps or none', async (t) => {
  const transact = (conditions: unknown, changes: unknown): ReturnType<typeof ask> =>
    ask(port, '/v1/maps', { body: JSON.stringify({ conditions, changes }), headers: JSON_BODY });
  const changes = [
    { map: 'stock', key: 'apple', value: 4 },
    { map: 'orders', key: '1', value: ['apple'], ttlMs: 60_000 },
    { map: 'orders', key: '0', delete: true },
  ];
  const first = [{ map: 'stock', key: 'apple', revision: 0 }];
  t.equal((await transact(first, changes)).status, 200);
  t.equal((await transact(first, changes)).status, 412);
  t.equal((await ask(port, '/v1/maps/orders/1')).text, '{"value":["apple"]}\n');
  for (const wrong of [
    5,
    [5],
    [{ key: 'a' }],
    [{ map: 'm', key: 'a' }],
    [{ map: 'm', key: 'a', ttl: 1, value: 1 }],
  ])
    t.equal((await transact([], wrong)).status, 400, JSON.stringify(wrong));
});

async function watch(path: string, headers = {}): Promise<{ incoming: IncomingMessage; text: () => string }> {
  const outgoing = get({ host: '127.0.0.1', port, path, headers, agent: false });
  const [incoming] = (await once(outgoing, 'response')) as [IncomingMessage];
  let text = '';
  incoming.setEncoding('utf8').on('data', (piece: string) => (text += piece));
  incoming.on('error', () => undefined);
  return { incoming, text: () => text };
}

t.test('changes are sent as server-sent events, and continue where a client stopped', async (t) => {
  const { incoming, text } = await watch('/v1/maps/seen?watch&prefix=a');
  t.match(incoming.headers, { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' });
  const made = JSON.parse((await put('/v1/maps/seen/a', 'x\ny')).text) as { revision: number };
  await put('/v1/maps/seen/b', 1);
  await ask(port, '/v1/maps/seen/a', { method: 'DELETE' });
  await until('two changes', () => text().includes('event: delete'));
  const { revision } = made;
  t.match(
    text(),
    `id: ${revision}\nevent: put\ndata: {"key":"a","revision":${revision},"value":"x\\ny"}\n\n`,
  );
  t.notMatch(text(), '"b"');
  incoming.destroy();

  const next = await watch('/v1/maps/seen?watch', { 'last-event-id': String(revision) });
  await until('the others', () => next.text().includes('event: delete'));
  t.match(next.text(), '"key":"b"');
  t.notMatch(next.text(), 'x\\ny');
  t.equal((await ask(port, '/v1/maps/seen?watch&after=x')).status, 400);

  const ended = once(next.incoming, 'close');
  await server.close();
  await ended;
  t.pass('a closing server ends its streams');
});
