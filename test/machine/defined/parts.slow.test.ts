// @shares-process
import t from '../../support/tap.ts';
import {
  Client,
  collection,
  combine,
  defineMachine,
  definePart,
  type EntryRange,
} from '../../../lib/index.ts';
import { ReplicatedState, type StateMachine } from '../../../lib/machine/index.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { simulate } from '../../../lib/testing.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { applyOne, chunked, collect, responses } from '../support/run-machine.ts';
import { sampleSize } from '../../support/sampled-seeds.ts';
import { startOnFiles } from '../../support/cluster/one-node.ts';

interface Reading {
  readonly place: string;
  readonly celsius: number;
}

const orders = () =>
  defineMachine({
    name: 'orders',
    collections: { orders: collection<string>() },
    commands: {
      place: ({ orders }, { id, item }: { id: string; item: string }) => void orders.set(id, item),
    },
    queries: { order: ({ orders }, id: string) => orders.get(id) ?? null },
  });

const log = (op = 500, name = 'log') =>
  definePart({
    name,
    op,
    collections: { readings: collection<Reading>(), ends: collection<number>() },
    commands: {
      add({ readings }, reading: Reading) {
        readings.set(String(readings.size).padStart(8, '0'), reading);
        return readings.size;
      },
      keep: ({ ends }, { key, forMs }: { key: string; forMs: number }, { timeMs }) =>
        void ends.set(key, timeMs + forMs),
      forget: ({ readings }, key: string) => readings.delete(key),
    },
    makesRoom: ['forget'],
    queries: {
      after: ({ readings }, { after }: { after: string }) => [...readings.entries({ after })],
      isKept: ({ ends }, key: string, { timeMs }) => (ends.get(key) ?? 0) > timeMs,
    },
    waits: { after: ({ readings }, { after }) => (readings.count({ after }) > 0 ? 0 : 60_000) },
  });

const both = () => combine({ name: 'orders', base: orders(), parts: [log(), log(501, 'other')] });

t.test('several defined machines share a cluster, and queries wait for something new', async (t) => {
  const node = await startOnFiles(t, { machine: both() });
  await using client = Client.local(node);
  const readings = client.for(log, { op: 500 });
  const others = client.for(log, { op: 501 });
  await client.for(both).send('place', { id: '17', item: 'birch' });
  t.equal(await client.for(both).ask('order', '17'), 'birch');

  const count: number = await readings.send('add', { place: 'roof', celsius: 4 });
  t.equal(count, 1);
  t.strictSame(await others.ask('after', { after: '' }), [], 'other levels do not wait');
  const news = readings.ask('after', { after: '00000000' }, { level: 'local' });
  await others.send('add', { place: 'cellar', celsius: 9 });
  await readings.send('add', { place: 'roof', celsius: 5 });
  t.strictSame(await news, [['00000001', { place: 'roof', celsius: 5 }]]);

  await t.rejects(client.send([502, 'add', {}]), { code: 'BAD_COMMAND' });
  await t.rejects(client.send([500]), { code: 'BAD_COMMAND', message: /these names: add, keep, forget/ });
});

t.test('the first entry of a range is the one that a visit begins with', async (t) => {
  const words = () =>
    defineMachine({
      name: 'words',
      collections: { words: collection<number>() },
      commands: {
        fill({ words }) {
          for (let n = 0; n < 3000; n++) words.set(`${['a', 'é', 'c'][n % 3]}${n}`, n);
        },
      },
      queries: {
        first: ({ words }, range: EntryRange) => [words.first(range), [...words.entries(range)][0]],
      },
    });
  const machine = words();
  const node = await startOnFiles(t, { machine });
  await using client = Client.local(node);
  t.strictSame(await client.for(words).ask('first', {}), [null, null]);
  await client.for(words).send('fill');
  t.strictSame((await client.for(words).ask('first', { prefix: 'é' }))[0], ['é1', 1]);
  const prefixes = ['', 'a', 'b', 'c29', 'é2998', 'ü'];
  for (const range of prefixes.flatMap((prefix) => [
    { prefix },
    { prefix, reverse: true },
    { after: prefix },
  ])) {
    const [first, visited] = await client.for(words).ask('first', range);
    t.strictSame(first, visited, JSON.stringify(range));
  }
});

t.test('a definition that cannot work is refused', async (t) => {
  const parts = { name: 'part', collections: {}, commands: {} };
  t.throws(() => definePart({ ...parts, op: 1.5 }), /must be an integer/);
  t.throws(() => combine({ name: 'all', parts: [definePart({ ...parts, op: 1024 })] }), /between 0 and 1023/);
  t.throws(() => combine({ name: 'all', parts: [log(), log(500, 'same')] }), /op 500 belongs to/);
  const features = { refunds: ['refund'] } as never;
  t.throws(() => definePart({ ...parts, op: 500, features }), /there is no command "refund"/);
  t.throws(() => definePart({ ...parts, op: 500, features: { 'v1.2': [] } }), /has a dot/);
  for (const name of ['x'.repeat(1025), '\ud800'])
    t.throws(
      () => defineMachine({ ...parts, collections: { [name]: collection() } }),
      /name of a collection/,
    );
  const waits = { later: () => 5 } as object;
  t.throws(() => defineMachine({ ...parts, waits }), /there is no query "later"/);
  t.throws(
    () =>
      defineMachine({ ...parts, queries: { one: () => 1 }, waits: { one: 5 as unknown as () => number } }),
    /needs one\(\)/,
  );
});

t.test('parts agree on all replicas through faults', async (t) => {
  const { seeds } = await simulate({
    machine: both,
    seeds: sampleSize(5),
    expectedErrors: faultErrors,
    step: ({ client, rng }) => client.send([500, 'add', { place: 'roof', celsius: rng.next() }]),
  });
  t.equal(seeds, sampleSize(5));
});

t.test('a part that runs without combine keeps its features after a restore', async (t) => {
  const refunds = () =>
    definePart({
      name: 'shop',
      op: 500,
      collections: {},
      commands: { refund: () => 'done' },
      features: { refunds: ['refund'] },
    }) as unknown as StateMachine;
  const state = new ReplicatedState(refunds());
  state.applyConfig({ index: 1, timeMs: 0 }, ['revisions', 'refunds']);
  const restored = new ReplicatedState(refunds());
  await restored.restore(chunked(collect(state.snapshot())));
  for (const replica of [state, restored])
    t.equal(applyOne(replica, { body: [500, 'refund'] }).value, 'done');
});

t.test('a command or query may throw anything, and only its caller is affected', async (t) => {
  const rethrow = (_state: unknown, input: Error): never => {
    throw input;
  };
  const state = new ReplicatedState(
    defineMachine({ name: 'm', collections: {}, commands: { rethrow }, queries: { rethrow } }),
  );
  const body = ['rethrow', { toString: 1, valueOf: 1 }];
  t.equal(applyOne(state, { body }).status, Status.badCommand);
  const [frame, out] = [new ByteWriter(), new ByteWriter()];
  encodeQuery(frame, 1, ReadLevel.local, encodeValue(body));
  state.query(frame.buffer, 0, frame.position, out);
  t.match(responses(out.take()), [{ status: Status.badCommand }]);
});
