// @shares-process
import { connect } from 'node:net';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { until } from '../../support/until.ts';
import { ask, errorOf, type HttpAsk } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';

const { node, server } = await serveOneNode(t);
const client = Client.local(node);
const { port } = server;

interface Claim {
  readonly owner: string;
  readonly token: number;
  readonly endMs: number;
}
const acquire = async (name: string, body = '', headers: HttpAsk['headers'] = {}): Promise<Claim> => {
  const { status, text } = await ask(port, `/v1/locks/${name}`, { method: 'POST', body, headers });
  if (status !== 200) throw new Error(`${status} ${text}`);
  return JSON.parse(text) as Claim;
};
const waiting = async (name: string): Promise<number> => (await client.lock(name).state()).waiting;

t.test('locks work over HTTP', async (t) => {
  const held = await acquire('a%2Fb');
  t.match(held, { owner: /^\w{20,}$/, token: Number });
  const refused = await ask(port, '/v1/locks/a%2Fb', { method: 'POST', body: '{"waitMs":20}' });
  t.equal(refused.status, 409);
  t.match(errorOf(refused), { code: 'CONFLICT', outcome: 'not_applied' });
  t.equal(await waiting('a/b'), 0, 'nothing is left of it');

  const path = `/v1/locks/a%2Fb/${held.owner}`;
  const renewed = await ask(port, path, { method: 'PUT', body: '{"ttlMs":3600000}' });
  t.match(JSON.parse(renewed.text), { token: held.token });
  t.ok((JSON.parse(renewed.text) as Claim).endMs > held.endMs + 3_000_000);
  t.match(JSON.parse((await ask(port, '/v1/locks/a%2Fb')).text), {
    waiting: 0,
    holders: [{ owner: held.owner, token: held.token, value: null }],
  });
  t.equal(
    (await ask(port, '/v1/locks')).text,
    '{"locks":[{"name":"a/b","holders":1,"waiting":0}],"next":null}\n',
  );
  t.equal((await ask(port, path, { method: 'DELETE' })).text, '{"released":true}\n');
  t.equal((await ask(port, path, { method: 'DELETE' })).status, 404);
  t.equal((await ask(port, path, { method: 'PUT' })).status, 404);
});

t.test('a request waits for the lock up to its timeout', async (t) => {
  const first = await acquire('queue');
  const next = acquire('queue', '{"waitMs":60000,"ttlMs":600000}', { 'x-timeout-ms': '30000' });
  await until('it waits', async () => (await waiting('queue')) === 1);
  await ask(port, `/v1/locks/queue/${first.owner}`, { method: 'DELETE' });
  const { token, endMs } = await next;
  t.ok(token > first.token);
  t.ok(endMs > first.endMs + 500_000, 'and gets it for the whole time');
  const late = await ask(port, '/v1/locks/queue', {
    body: '{"waitMs":60000}',
    headers: { 'x-timeout-ms': '50' },
  });
  t.equal(late.status, 409);
});

t.test('a caller that disconnects while it waits leaves no claim behind', async () => {
  await acquire('gone');
  const socket = connect(port, '127.0.0.1');
  socket.write(
    'POST /v1/locks/gone HTTP/1.1\r\nhost: 127.0.0.1\r\nx-timeout-ms: 60000\r\ncontent-length: 16\r\n\r\n{"waitMs":60000}',
  );
  await until('it waits', async () => (await waiting('gone')) === 1);
  socket.destroy();
  await until('it has left', async () => (await waiting('gone')) === 0);
});

t.test('a repeated request has the same claim', async (t) => {
  const headers = { 'idempotency-key': 'once' };
  const held = await acquire('again', '', headers);
  t.equal((await acquire('again', '', headers)).token, held.token);
  t.equal((await acquire('again', '{"owner":"once"}')).token, held.token);

  const other = await ask(port, '/v1/locks/another', { method: 'POST', body: '', headers });
  t.equal(other.status, 422, 'the key belongs to a request for another lock');
  await ask(port, '/v1/locks/again/once', { method: 'DELETE' });
  t.strictSame(await acquire('again', '', headers), held, 'it gets the first answer');
  t.match(await client.lock('again').state(), { holders: [] }, 'and the lock was not acquired again');
  t.match(await acquire('long', '', { 'idempotency-key': 'k'.repeat(255) }), { owner: /^\w{64}$/ });
});

t.test('a request that waited in vain is not granted when it is repeated', async (t) => {
  await acquire('vain', '{"owner":"first"}');
  const wait = { body: '{"waitMs":20}', headers: { 'idempotency-key': 'vain' } };
  t.equal((await ask(port, '/v1/locks/vain', wait)).status, 409);
  await ask(port, '/v1/locks/vain/first', { method: 'DELETE' });
  t.equal((await ask(port, '/v1/locks/vain', wait)).status, 409);
});

t.test('an election shows the leader and the next candidates', async (t) => {
  const first = await acquire('leader', '{"owner":"a","value":{"port":1}}');
  const next = ask(port, `/v1/locks/leader?token=${first.token}`, { headers: { 'x-timeout-ms': '30000' } });
  await ask(port, '/v1/locks/leader/a', { method: 'DELETE' });
  t.match(JSON.parse((await next).text), { holders: [] });
  const same = ask(port, '/v1/locks/leader?token=0', { headers: { 'x-timeout-ms': '300' } });
  t.match(JSON.parse((await same).text), { holders: [] }, 'nothing has changed in time');
});

t.test('waiting clients and published values are shown with all digits', async (t) => {
  const large = '{"port":1152921504606846977,"key":{"$bin":"AAE="}}';
  await acquire('who', `{"owner":"a","value":${large}}`);
  const next = ask(port, '/v1/locks/who', { body: `{"owner":"b","value":${large},"waitMs":60000}` });
  await until('it waits', async () => (await waiting('who')) === 1);
  t.ok((await ask(port, '/v1/locks/who')).text.includes(`"value":${large}`));
  const { text } = await ask(port, '/v1/locks/who/waiting');
  t.match(text, /^\{"waiting":\[\{"owner":"b","endMs":\d+,"value":/);
  t.ok(text.includes(large));
  t.match(await client.lock('who').waiting(), [{ owner: 'b', value: { port: 1152921504606846977n } }]);
  await ask(port, '/v1/locks/who/a', { method: 'DELETE' });
  t.equal((await next).status, 200);
  t.equal((await ask(port, '/v1/locks/who/waiting')).text, '{"waiting":[],"next":null}\n');
});

t.test('wrong requests are refused', async (t) => {
  for (const body of ['{"ttlMs":0}', '{"ttlMs":"5"}', '{"ttl":5}', '{"permits":0}', '5'])
    t.equal((await ask(port, '/v1/locks/wrong', { body })).status, 400, body);
  t.equal((await ask(port, '/v1/locks/wrong?token=x')).status, 400);
  t.equal((await ask(port, '/v1/locks/wrong/a', { method: 'PUT', body: '{}x' })).status, 400);
});

t.test('the lists of a lock continue where an answer ends', async (t) => {
  // 300 claims with such values are more than one answer holds.
  const value = 'v'.repeat(4000);
  const owners = Array.from({ length: 600 }, (_, i) => `owner-${i}`);
  const claims = owners.map((owner) => [LockOp.acquire, 'crowd', owner, 600_000, true, 300, null, value]);
  const waiters = owners.slice(300);
  const claimAll = (): Promise<unknown> => Promise.all(claims.map((claim) => client.send(claim)));
  const follow = async (path: string, list: string): Promise<string[]> => {
    // A claim that waits lasts only 15 s.
    await claimAll();
    const { text, headers } = await ask(port, path);
    const page = (JSON.parse(text) as Record<string, Claim[]>)[list]!.map(({ owner }) => owner);
    const next = /^<(.*)>; rel="next"$/.exec(String(headers['link']))?.[1];
    t.ok(page.length < 300, `a page of ${list}`);
    return next === undefined ? page : [...page, ...(await follow(next, list))];
  };
  t.strictSame(await follow('/v1/locks/crowd', 'holders'), owners.slice(0, 300));
  t.strictSame(await follow('/v1/locks/crowd/waiting?limit=1000', 'waiting'), waiters);

  const lock = client.lock('crowd');
  t.strictSame((await lock.state()).holders.length, 300, 'the client fetches all pages');
  t.strictSame(
    (await lock.waiting()).map(({ owner }) => owner),
    waiters,
  );

  const { next } = JSON.parse((await ask(port, '/v1/locks/crowd/waiting?limit=2')).text) as { next: number };
  await ask(port, `/v1/locks/crowd/${waiters[1]}`, { method: 'DELETE' });
  const after = await ask(port, `/v1/locks/crowd/waiting?limit=1&after=${next}&format=text`);
  t.equal(after.text, `${waiters[2]}\n`, 'also if the last claim of the page has ended');
});
