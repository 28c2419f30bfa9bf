// @shares-process
import t, { type Test } from '../support/tap.ts';
import { Client, CordwoodError } from '../../lib/client.ts';
import { FakeCluster } from './support/fake-cluster.ts';

/** A map with the key nil, which no object can have. */
const UNREADABLE = Uint8Array.of(0x81, 0xc0, 0x01);

async function connect(t: Test): Promise<Client> {
  const cluster = await FakeCluster.start();
  const client = await Client.connect({ addresses: cluster.addresses });
  t.teardown(async () => {
    await client.close();
    await cluster.close();
  });
  return client;
}

async function failureOf(call: Promise<unknown>): Promise<CordwoodError> {
  const error: unknown = await call.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (CordwoodError.is(error)) return error;
  throw new Error('it did not fail as expected', { cause: error });
}

t.test('a value with a key __proto__ is returned unchanged', async (t) => {
  const client = await connect(t);
  const text = '{"__proto__":{"a":1},"b":2}';
  t.equal(await client.stack('pq').push(JSON.parse(text)), 1);
  t.equal(JSON.stringify(await client.stack('pq').top()), text);
  t.equal(JSON.stringify(await client.stack('pq').pop()), text);
  await client.stack('pq').pushMany([1, JSON.parse(text)]);
  t.equal(JSON.stringify(await client.stack('pq').popMany(2)), `[${text},1]`);
});

t.test('a few bytes of an answer do not keep the whole answer in memory', async (t) => {
  const client = await connect(t);
  await client.stack('a').push({ digest: new Uint8Array(32).fill(1), text: 'x'.repeat(100_000) });
  const { digest } = (await client.stack('a').pop()) as { digest: Uint8Array };
  t.strictSame(digest, Buffer.alloc(32, 1));
  t.equal(digest.buffer.byteLength, 32);
  await client.stack('a').pushMany(Array.from({ length: 100 }, (_, i) => new Uint8Array(1000).fill(i)));
  const [top] = (await client.stack('a').popMany(100)) as Uint8Array[];
  t.strictSame(top, Buffer.alloc(1000, 99));
  t.equal(top!.buffer.byteLength, 1000);
});

t.test('values with the maximum depth are accepted, and deeper ones are never sent', async (t) => {
  const client = await connect(t);
  const nested = (levels: number): unknown => {
    let value: unknown = 1;
    for (let i = 0; i < levels; i++) value = [value];
    return value;
  };
  const deepest = nested(64);
  t.equal(await client.stack('deep').push(deepest), 1);
  t.equal(await client.stack('deep').pushMany([deepest, deepest]), 3);
  t.strictSame(await client.stack('deep').top(), deepest);
  t.strictSame(await client.stack('deep').pop(), deepest);
  t.strictSame(await client.stack('deep').popMany(2), [deepest, deepest]);
  await t.rejects(client.stack('deep').push(nested(65)), RangeError);
  await t.rejects(client.stack('deep').pushMany([1, nested(65)]), RangeError);
  // Past the client's own check: the machine says the same.
  const encoded = (levels: number): Uint8Array =>
    Uint8Array.of(...new Array<number>(levels).fill(0x91), 0x01);
  t.equal(await client.stack('deep').pushEncoded(encoded(64)), 1);
  await t.rejects(client.stack('deep').pushEncoded(encoded(65)), {
    code: 'BAD_COMMAND',
    outcome: 'not_applied',
  });
});

t.test('if a popped value cannot be decoded, the error says so and has the bytes', async (t) => {
  const client = await connect(t);
  await client.stack('odd').pushEncoded(UNREADABLE);
  await client.stack('odd').pushEncoded(UNREADABLE);
  await client.stack('odd').pushEncoded(UNREADABLE);

  const looked = await failureOf(client.stack('odd').top());
  t.match(looked, { code: 'PROTOCOL_ERROR', outcome: 'not_applied' });
  t.strictSame(looked.encoded, UNREADABLE);
  t.equal(await client.stack('odd').size(), 3);

  const popped = await failureOf(client.stack('odd').pop());
  t.match(popped, { code: 'PROTOCOL_ERROR', outcome: 'unknown', message: /^the command ran, but .*key/ });
  t.strictSame(popped.encoded, UNREADABLE);
  t.equal(await client.stack('odd').size(), 2);

  const taken = await failureOf(client.stack('odd').popMany(5));
  t.match(taken, { code: 'PROTOCOL_ERROR', outcome: 'unknown', message: /^the command ran, but / });
  t.equal(Buffer.from(taken.encoded!.slice(-6)).toString('hex'), '81c00181c001');
  t.equal(await client.stack('odd').size(), 0);
  t.equal(Object.hasOwn(await failureOf(client.stack('none').pop()), 'encoded'), false);
});

t.test('a request that cannot be encoded fails alone', async (t) => {
  const client = await connect(t);
  const tooLarge = 2n ** 70n;
  const half = '\ud800';
  await t.rejects(client.stack('a').push(tooLarge), RangeError);
  await t.rejects(client.stack('a').push(tooLarge, { idempotencyKey: 'k' }), RangeError);
  await t.rejects(client.ask(tooLarge), RangeError);
  await t.rejects(client.stack('a').push(`${'x'.repeat(300)}${half}`), RangeError);
  await t.rejects(client.stack(half).push(1), RangeError, 'it would be the name of another stack');
  await t.rejects(client.admin.add({ id: tooLarge as never, address: '127.0.0.1:1' }), RangeError);
  await t.rejects(client.admin.transferLeadershipTo(tooLarge as never), RangeError);
  t.equal(await client.stack('a').push(1), 1);
});
