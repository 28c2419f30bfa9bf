// @shares-process
import t from '../../support/tap.ts';
import { ask, errorOf } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { server } = await serveOneNode(t);

/** The text of a reply without its line end. */
async function reply(method: string, path: string, body?: string): Promise<string> {
  const json = { body: body ?? '', headers: { 'content-type': 'application/json' } };
  const how = body === undefined ? { method } : { method, ...json };
  const { text } = await ask(server.port, `/v1/merged/${path}`, how);
  return text.trimEnd();
}

t.test('counters', async (t) => {
  t.equal(await reply('POST', 'counters/a%2Fb'), '{"value":1,"unheard":[]}');
  t.equal(await reply('POST', 'counters/a%2Fb', '{"add":-5}'), '{"value":-4,"unheard":[]}');
  t.equal(await reply('GET', 'counters/a%2Fb'), '{"value":-4,"unheard":[]}');
  t.equal(await reply('POST', 'counters/c'), '{"value":1,"unheard":[]}');
  t.equal(
    await reply('GET', 'counters?limit=1'),
    '{"counters":[{"name":"a/b","value":-4}],"next":"a/b","unheard":[]}',
  );
  t.equal(await reply('DELETE', 'counters/c'), '{"deleted":true}');
  t.equal(await reply('GET', 'counters/c'), '{"value":0,"unheard":[]}');
  const wrong = await ask(server.port, '/v1/merged/counters/c', { method: 'POST', body: '{"add":"1"}' });
  t.equal(errorOf(wrong).code, 'MALFORMED');
});

t.test('sets', async (t) => {
  t.equal(await reply('PUT', 'sets/tags/a/b'), '{"added":true,"unheard":[]}');
  t.equal(await reply('PUT', 'sets/tags/a/b'), '{"added":false,"unheard":[]}');
  t.equal(await reply('GET', 'sets/tags/a/b'), '{"member":true,"unheard":[]}');
  t.equal(await reply('GET', 'sets/tags'), '{"members":["a/b"],"next":null,"unheard":[]}');
  t.equal(await reply('GET', 'sets'), '{"sets":[{"name":"tags","size":1}],"next":null,"unheard":[]}');
  t.equal(await reply('DELETE', 'sets/tags/a/b'), '{"deleted":true,"unheard":[]}');
  t.equal((await ask(server.port, '/v1/merged/sets/tags/a/b', { method: 'DELETE' })).status, 404);
  t.equal((await ask(server.port, '/v1/merged/sets/tags/a/b')).status, 404);
});

t.test('values of maps keep all digits', async (t) => {
  t.equal(await reply('PUT', 'maps/m/k', '{"value":[9007199254740993]}'), '{"unheard":[]}');
  t.equal(await reply('GET', 'maps/m/k'), '{"value":[9007199254740993]}');
  await reply('PUT', 'maps/m/l', '{"value":null}');
  t.equal(
    await reply('GET', 'maps/m?limit=1'),
    '{"entries":[{"key":"k","value":[9007199254740993]}],"next":"k","unheard":[]}',
  );
  t.equal(
    await reply('GET', 'maps/m?after=k'),
    '{"entries":[{"key":"l","value":null}],"next":null,"unheard":[]}',
  );
  t.equal(await reply('DELETE', 'maps/m/k'), '{"deleted":true,"unheard":[]}');
  t.equal((await ask(server.port, '/v1/merged/maps/m/k')).status, 404);
  t.equal(await reply('DELETE', 'maps/m'), '{"deleted":true}');
  t.equal(await reply('GET', 'maps'), '{"maps":[],"next":null,"unheard":[]}');
});

t.test('a condition that a change cannot obey is refused, and nothing changes', async (t) => {
  await reply('PUT', 'maps/m/kept', '{"value":1}');
  for (const headers of [{ 'if-match': '"7"' }, { 'if-none-match': '*' }])
    for (const [method, path] of [
      ['PUT', '/v1/merged/maps/m/kept?value=2'],
      ['DELETE', '/v1/merged/maps/m'],
      ['POST', '/v1/counters/conditional'],
    ] as const)
      t.match(
        errorOf(await ask(server.port, path, { method, headers })),
        { code: 'MALFORMED', message: /^If-/ },
        path,
      );
  t.match(await reply('GET', 'maps/m/kept'), /"value":1/);
  const create = { method: 'PUT', headers: { 'if-none-match': '*' } };
  t.equal((await ask(server.port, '/v1/stacks/new', create)).status, 201, 'this never replaces anything');
});
