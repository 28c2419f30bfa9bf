// @shares-process
// What Dapr's conformance tests ask of a state store with transactions, ETags, first write wins and a time to live.
import t, { type Test } from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import { TestComponent } from './support/component.ts';
import type { Answer, CallFailure } from './support/sidecar.ts';

const component = await TestComponent.start(t);
const dapr = component.sidecar('statestore');

const FIRST_WRITE = { concurrency: 'CONCURRENCY_FIRST_WRITE', consistency: 'CONSISTENCY_STRONG' };
const MISMATCH = 9;
const INVALID = 3;

const set = (key: string, value: string | Buffer, more: object = {}): Promise<Answer> =>
  dapr.call('StateStore/Set', { key, value: Buffer.from(value as string), ...more });
const get = (key: string): Promise<Answer> => dapr.call('StateStore/Get', { key });
const text = async (key: string): Promise<string | null> => {
  const { data, etag } = await get(key);
  return etag === null ? null : data.toString();
};
const etagOf = async (key: string): Promise<{ value: string }> => (await get(key)).etag;
const failure = (call: Promise<unknown>): Promise<CallFailure> =>
  call.then(
    () => Promise.reject(new Error('it was accepted')),
    (error: unknown) => error as CallFailure,
  );

/** Dapr knows an ETag's error by a single detail, with a single violation, of the field `etag`. */
async function etagFails(t: Test, call: Promise<unknown>, code = MISMATCH): Promise<void> {
  const { code: actual, metadata } = await failure(call);
  t.equal(actual, code);
  const details = metadata.get('grpc-status-details-bin');
  t.equal(details.length, 1);
  const status = details[0] as Buffer;
  t.equal(status[1], code);
  const parts = status.toString('latin1').split('type.googleapis.com/google.rpc.BadRequest');
  t.equal(parts.length, 2);
  t.match(parts[1], /^\x12.{1,4}\x0a.{1,2}\x0a\x04etag\x12/s);
}

t.test('1 values are returned as the same bytes', async (t) => {
  const long = 'é'.repeat(500);
  const values = [
    ...[
      '123',
      'true',
      '\x01',
      '"hello world"',
      '""',
      '',
      '{"a":"b"}',
      '"{\\"a\\":\\"b\\"}"',
      `\ufeff${long}`,
    ],
    ...[Buffer.from([0x08, 0xff, 0xff, 0x01]), Buffer.from([0xef, 0xbb, 0xbf]), Buffer.alloc(300_000, 0xfe)],
  ];
  for (const [i, value] of values.entries()) {
    await set(`app||value-${i}`, value);
    const { data, metadata } = await get(`app||value-${i}`);
    t.ok(Buffer.from(value as string).equals(data), JSON.stringify(value).slice(0, 50));
    t.strictSame(metadata, {});
  }
  t.equal(await component.client.map('dapr:statestore').get('app||value-6'), '{"a":"b"}', 'text stays text');
  await component.client.map('dapr:statestore').put('app||other', { n: 1 });
  t.equal(await text('app||other'), '{"n":1}', 'what others wrote is JSON');
});

t.test('2, 3 a missing key has neither data nor ETag, and can be deleted', async (t) => {
  t.strictSame(await get('missing'), { data: Buffer.alloc(0), etag: null, metadata: {}, contentType: '' });
  await set('there', 'x');
  for (const key of ['there', 'there', 'missing']) {
    await dapr.call('StateStore/Delete', { key });
    t.equal(await text(key), null);
  }
});

t.test('4 many keys can be read and written at once', async (t) => {
  const items = ['a', 'b', 'c'].map((key) => ({ key: `bulk-${key}`, value: Buffer.from(key) }));
  await dapr.call('StateStore/BulkSet', { items });
  const keys = (names: string[]): { key: string }[] => names.map((key) => ({ key: `bulk-${key}` }));
  const found = await dapr.call('StateStore/BulkGet', { items: keys(['a', 'missing', 'c']) });
  t.match(found.items, [
    { key: 'bulk-a', data: Buffer.from('a'), error: '', etag: { value: /^\d+$/ } },
    { key: 'bulk-missing', data: Buffer.alloc(0), error: '', etag: null },
    { key: 'bulk-c', data: Buffer.from('c'), error: '', etag: { value: /^\d+$/ } },
  ]);
  await dapr.call('StateStore/BulkDelete', { items: keys(['a', 'b', 'missing']) });
  const left = await dapr.call('StateStore/BulkGet', { items: keys(['a', 'b', 'c']) });
  t.strictSame(
    left.items.map(({ data }: Answer) => data.toString()),
    ['', '', 'c'],
  );
  const many = Array.from({ length: 500 }, (_, i) => ({ key: `many-${i}`, value: Buffer.from(String(i)) }));
  await dapr.call('StateStore/BulkSet', { items: many });
  t.equal(await text('many-499'), '499');
});

t.test('a bulk read above 4 MiB answers the keys that fit, and names the others', async (t) => {
  const keys = ['large-1', 'large-2', 'large-3', 'small'];
  for (const key of keys) await set(key, key === 'small' ? 'x' : 'x'.repeat(1_500_000));
  const { items } = await dapr.call('StateStore/BulkGet', { items: keys.map((key) => ({ key })) });
  t.strictSame(
    items.map(({ data, error }: Answer) => [data.length, error.split(':')[0]]),
    [
      [1_500_000, ''],
      [1_500_000, ''],
      [0, 'TOO_LARGE'],
      [1, ''],
    ],
  );
});

const transact = (...operations: object[]): Promise<Answer> =>
  dapr.call('TransactionalStateStore/Transact', { operations });
const putting = (key: string, value: string, more: object = {}): object => ({
  set: { key, value: Buffer.from(value), ...more },
});
const deleting = (key: string, more: object = {}): object => ({ delete: { key, ...more } });

t.test('5, 6 transactions are executed in their order', async (t) => {
  await transact(putting('t1', '1'), putting('t2', '2'));
  await transact(deleting('t1'), putting('t2', '22'), deleting('never'), putting('t3', '3'));
  t.strictSame(await Promise.all(['t1', 't2', 't3'].map(text)), [null, '22', '3']);
  await transact(putting('k1', '1'));
  await transact(deleting('k1'), putting('k2', '2'), deleting('k2'), putting('k3', '3'));
  t.strictSame(await Promise.all(['k1', 'k2', 'k3'].map(text)), [null, null, '3']);
  await transact();
  t.equal((await dapr.call('TransactionalStoreMultiMaxSize/MultiMaxSize')).maxSize, 5000);
});

t.test('a transaction is executed completely or not at all', async (t) => {
  await dapr.call('StateStore/BulkSet', {
    items: [1, 2, 3].map((n) => ({ key: `all-${n}`, value: Buffer.of(48) })),
  });
  const wrong = { etag: await etagOf('all-1') };
  const right = { etag: await etagOf('all-3') };
  const five = (etag: object): object[] => [
    putting('all-1', '1'),
    deleting('all-2'),
    putting('all-3', '3', etag),
    putting('all-4', '4'),
    putting('all-5', '5', { metadata: { ttlInSeconds: '3600' } }),
  ];
  await etagFails(t, transact(...five(wrong)));
  const state = (): Promise<(string | null)[]> => Promise.all([1, 2, 3, 4, 5].map((n) => text(`all-${n}`)));
  t.strictSame(await state(), ['0', '0', '0', null, null]);
  await transact(...five(right));
  t.strictSame(await state(), ['1', null, '3', '4', '5']);
  t.match((await get('all-5')).metadata, { ttlExpireTime: String });
});

t.test('conditions in a transaction apply to the state after the preceding operations', async (t) => {
  await set('step', '0');
  const first = { options: FIRST_WRITE };
  const { value } = await etagOf('step');
  await transact(deleting('step', { etag: { value } }), putting('step', '1', first));
  t.equal(await text('step'), '1');
  await etagFails(t, transact(putting('new', '1', first), putting('new', '2', first)));
  await etagFails(t, transact(deleting('step'), putting('step', '2', { etag: await etagOf('step') })));
  t.equal(await text('step'), '1');
  t.equal(await text('new'), null);
});

t.test('7, 9 an entry can be changed and deleted only with its ETag', async (t) => {
  await set('etag', '1');
  const etag = await etagOf('etag');
  await etagFails(t, set('etag', '2', { etag: { value: '999999999' } }));
  await etagFails(t, set('etag', '2', { etag: { value: 'bad-etag' } }), INVALID);
  t.equal(await text('etag'), '1');
  await set('etag', '2', { etag });
  const next = await etagOf('etag');
  t.not(next.value, etag.value);
  await etagFails(t, dapr.call('StateStore/Delete', { key: 'etag', etag }));
  t.equal(await text('etag'), '2');
  await dapr.call('StateStore/Delete', { key: 'etag', etag: next });
  t.equal(await text('etag'), null);
});

t.test('8 of many entries, those with the right ETag are changed', async (t) => {
  for (const key of ['b1', 'b2']) await set(key, '1');
  const bad = { value: '999999999' };
  const item = async (key: string, isRight: boolean): Promise<object> => ({
    key,
    value: Buffer.from('2'),
    etag: isRight ? await etagOf(key) : bad,
  });
  await etagFails(
    t,
    dapr.call('StateStore/BulkSet', { items: [await item('b1', false), await item('b2', true)] }),
  );
  t.strictSame([await text('b1'), await text('b2')], ['1', '2']);
  const items = [await item('b1', true), await item('b2', false)].map((one) => ({
    ...one,
    value: undefined,
  }));
  await etagFails(t, dapr.call('StateStore/BulkDelete', { items }));
  t.strictSame([await text('b1'), await text('b2')], [null, '2']);
});

t.test('10, 11 with first-write, the first write wins', async (t) => {
  for (const [key, etag] of [
    ['first', undefined],
    ['first-empty', { value: '' }],
  ] as const) {
    await set(key, '1', { options: FIRST_WRITE, etag });
    await etagFails(t, set(key, '2', { options: FIRST_WRITE, etag }));
    t.equal(await text(key), '1');
  }
  const etag = await etagOf('first');
  await set('first', '2', { options: FIRST_WRITE, etag });
  await etagFails(t, set('first', '3', { options: FIRST_WRITE, etag }));
  t.equal(await text('first'), '2');
});

t.test('12, 13 entries with a lifetime end automatically, unless they are set again', async (t) => {
  const living = (ttlInSeconds: string): object => ({ metadata: { ttlInSeconds } });
  for (const wrong of ['foo', '1.5', '-2', '99999999999999'])
    t.equal((await failure(set('ttl', 'x', living(wrong)))).code, INVALID, wrong);
  for (const key of ['ends', 'stays', 'stays-too']) await set(key, 'x', living('1'));
  const before = Date.now();
  await set('hour', 'x', living('3600'));
  const { items } = await dapr.call('StateStore/BulkGet', { items: [{ key: 'hour' }, { key: 'etag' }] });
  for (const { metadata } of [await get('hour'), items[0]]) {
    t.match(metadata.ttlExpireTime, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
    const aheadMs = Date.parse(metadata.ttlExpireTime) - before;
    t.ok(aheadMs > 3_000_000 && aheadMs < 4_200_000, `${aheadMs} ms`);
  }
  t.strictSame(items[1].metadata, {});
  await set('stays', 'y', living('-1'));
  await set('stays-too', 'y');
  t.strictSame((await get('stays')).metadata, {});
  await until('the entry ends', async () => (await text('ends')) === null);
  t.strictSame([await text('stays'), await text('stays-too')], ['y', 'y']);
});

t.test('14 the store reports its features', async (t) => {
  await dapr.call('StateStore/Init', { metadata: { properties: { actorStateStore: 'true' } } });
  await dapr.call('StateStore/Ping');
  t.strictSame((await dapr.call('StateStore/Features')).features, ['ETAG', 'TRANSACTIONAL', 'TTL']);
});

t.test('stores on one socket are distinguished by their names', async (t) => {
  await set('mine', '1');
  const other = component.sidecar('other');
  t.equal((await other.call('StateStore/Get', { key: 'mine' })).etag, null);
});

t.test('the sidecar finds the services by reflection', async (t) => {
  const names = ['PubSub', 'StateStore', 'TransactionalStateStore', 'TransactionalStoreMultiMaxSize'];
  t.strictSame(
    (await dapr.services()).sort(),
    names.map((name) => `dapr.proto.components.v1.${name}`),
  );
});

t.test('messages have Dapr’s format', async (t) => {
  // key = 1 "k", value = 2 "v", metadata = 4 {"ttlInSeconds": "60"}, options = 5 {concurrency = 1: 1, consistency = 2: 2}
  const ttl = Buffer.concat([Buffer.from('\x0a\x0cttlInSeconds\x12\x0260')]);
  const request = Buffer.concat([
    Buffer.from('\x0a\x04wire\x12\x01v\x22'),
    Buffer.of(ttl.length),
    ttl,
    Buffer.from([0x2a, 4, 0x08, 1, 0x10, 2]),
  ]);
  t.strictSame(await dapr.callRaw('StateStore/Set', request), Buffer.alloc(0));
  const answer = await dapr.callRaw('StateStore/Get', Buffer.from('\x0a\x04wire'));
  t.match(answer.toString('latin1'), /^\x0a\x01v\x12.\x0a.\d+\x1a.\x0a\x0dttlExpireTime\x12\x18\d{4}-/s);
});

t.test('values that cannot be stored are refused with a reason', async (t) => {
  t.match(await failure(set('', 'x')), { code: INVALID });
  t.match(await failure(set('k'.repeat(600), 'x')), { code: INVALID, details: /512/ });
  t.match(await failure(set('big', Buffer.alloc(20 << 20))), { code: INVALID, details: /TOO_LARGE/ });
});
