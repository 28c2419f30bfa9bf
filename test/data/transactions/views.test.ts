// @shares-process
// What a node does for the reads of transactions, without a client: in memory, and with nearly everything on disk.
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { decode, encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { FrozenMap } from '../../../lib/bytes/keyed/frozen-map.ts';
import { poolsOf } from '../../../lib/bytes/slab-pool.ts';
import { CounterOp } from '../../../lib/data/counters/operations.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { MAX_VIEW_AGE_MS } from '../../../lib/machine/read-views.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../protocol/constants.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import { keyOf, Twins, valueOf } from '../../bytes/paging/twins.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';

class Connection {
  readonly out = new ByteWriter();
  readonly #state: ReplicatedState;

  constructor(state: ReplicatedState) {
    this.#state = state;
  }

  ask(query: unknown, namespace?: string): unknown {
    const frame = new ByteWriter();
    const body = Buffer.concat([
      ...(namespace === undefined ? [] : [namespacePrefix(namespace)]),
      encode(query),
    ]);
    encodeQuery(frame, 1, ReadLevel.local, body);
    this.out.clear();
    this.#state.query(frame.buffer, 0, frame.position, this.out);
    return decode(Uint8Array.from(this.out.buffer.subarray(FRAME_HEADER_BYTES, this.out.position)));
  }

  /** Returns `[index, term, status, body]`, or a refusal. */
  read(reader: number, query: unknown, index?: number, namespace?: string): unknown[] {
    return this.ask([TransactionOp.read, reader, [query], index ?? null], namespace) as unknown[];
  }
}

const NAMES = ['a', 'b', 'c'];
const QUERIES = [
  [MapOp.get, 'm', keyOf(7)],
  [MapOp.list, 'm', '', null, 12],
  [MapOp.listBack, 'm', '', null, keyOf(30), 12],
  ...NAMES.flatMap((name) => [
    [CounterOp.get, name],
    [StackOp.peek, name, 9],
    [QueueOp.info, name],
  ]),
];

function commandOf(random: Random): unknown[] {
  const [name, key] = [random.pick(NAMES), keyOf(random.below(40))];
  const value = 'x'.repeat(random.pick([1, 200, 3000]));
  return random.pick([
    [MapOp.put, 'm', key, value],
    [MapOp.put, 'm', key, value],
    [MapOp.delete, 'm', key],
    [CounterOp.add, name, 1],
    [StackOp.push, name, value],
    [StackOp.pushMany, name, [value, random.below(1000), value]],
    [StackOp.pop, name],
    [random.pick([StackOp.pop, StackOp.drop, CounterOp.delete, QueueOp.drop]), name],
    [StackOp.rename, name, random.pick(NAMES)],
    [QueueOp.push, name, value],
    [QueueOp.take, name, 60_000],
  ]);
}

const twins = new Twins((n) => [MapOp.put, 'm', keyOf(n), valueOf(n)]);

t.test('a view keeps its answers through changes, paging and the installation of a snapshot', async (t) => {
  const { paged: state, disk } = twins;
  state.pager.budgetBytes = 32 << 10;
  const random = new Random(1);
  const connection = new Connection(state);
  const open = new Map<number, { index: number; answers: unknown[] }>();
  let compared = 0;
  for (let reader = 1; reader <= 150; reader++) {
    applyAll(
      state,
      Array.from({ length: random.below(6) }, () => ({ body: commandOf(random) })),
    );
    disk.settle(state.pager);
    if (reader % 50 === 25) {
      const snapshot = state.snapshot();
      const chunks = Array.from(snapshot.chunks(), (chunk) => Buffer.from(chunk));
      snapshot.release();
      await disk.during(state.restore(Readable.from(chunks)));
    }
    const answers = QUERIES.map((query) => connection.ask(query));
    open.set(reader, { index: connection.read(reader, QUERIES[0])[0] as number, answers });
    while (open.size > (reader === 150 ? 0 : 12)) {
      const [id, { index, answers: expected }] = random.pick([...open]);
      const found = QUERIES.map((query) => connection.read(id, query, index)[3]);
      assert.deepEqual(found, expected);
      compared++;
      connection.ask([TransactionOp.release, [id]]);
      open.delete(id);
    }
  }
  t.equal(compared, 150);
  t.ok(state.pager.status.misses > 100, 'pages were read from the disk');
  t.equal(state.views.count, 0);
});

t.test('views end at their limits and with their connection, and give their memory back', async (t) => {
  const { plain: state } = twins;
  const [first, second] = [new Connection(state), new Connection(state)];
  const get = [MapOp.get, 'm', keyOf(0)];
  const rewrite = (timeMs = 0): unknown =>
    applyAll(
      state,
      Array.from({ length: 1000 }, (_, n) => ({ body: [MapOp.put, 'm', keyOf(n), valueOf(n)] })),
      timeMs,
    );
  const allocated = (): number => poolsOf(state.machine).reduce((sum, pool) => sum + pool.allocatedBytes, 0);

  let [index] = first.read(1, get) as [number];
  t.strictSame(second.read(1, get, index), ['viewLost'], 'no other connection can use it');
  t.strictSame(first.read(1, get, index, 'shop'), ['viewLost'], 'nor another namespace');
  second.read(1, get);
  t.equal(state.views.count, 1, 'readers at one index share a view');
  rewrite();
  const [held, before] = [state.views.heldBytes, allocated()];
  t.ok(held > 600_000);
  rewrite();
  t.equal(state.views.heldBytes, held, 'it holds one version');
  state.views.leave(first.out);
  t.equal(state.views.count, 1);
  state.views.leave(second.out);
  t.equal(state.views.count, 0);

  state.views.maxHeldBytes = 500_000;
  const [quiet] = second.read(1, get, undefined, 'quiet') as [number];
  [index] = first.read(2, get) as [number];
  rewrite();
  t.strictSame(first.read(2, get, index), ['viewTooLarge', 500_000]);
  t.strictSame(
    second.read(1, get, quiet, 'quiet'),
    [quiet, 0, Status.notFound, null],
    'that of a quiet namespace stays',
  );
  rewrite(MAX_VIEW_AGE_MS + 1);
  t.strictSame(second.read(1, get, quiet, 'quiet'), ['viewTooOld', MAX_VIEW_AGE_MS]);
  t.equal(state.views.count, 0);
  t.ok(allocated() <= before + (64 << 10), 'the pages of closed views were used again');
});

t.test('the age of a view counts without entries, too, and from its own beginning', async (t) => {
  const state = new ReplicatedState(builtInMachine());
  const connection = new Connection(state);
  const get = [MapOp.get, 'm', 'k'];
  let nowMs = 0;
  state.clock = { read: () => nowMs };
  const [index] = connection.read(1, get) as [number];
  nowMs += MAX_VIEW_AGE_MS;
  connection.read(2, get);
  nowMs++;
  t.strictSame(connection.read(1, get, index), ['viewTooOld', MAX_VIEW_AGE_MS]);
  t.strictSame(connection.read(2, get, index), [index, 0, Status.notFound, null]);
});

t.test('a view that a leader has opened unconfirmed stays so if its first query runs again', async (t) => {
  const { plain: state } = twins;
  const connection = new Connection(state);
  state.views.provisional.term = 7;
  connection.read(1, QUERIES[0]);
  state.views.provisional.term = 0;
  t.strictSame([connection.read(1, QUERIES[0])[1], connection.read(2, QUERIES[0])[1]], [7, 0]);
  state.views.leave(connection.out);
});

t.test('a query for a view cannot reach into a namespace, or into transactions', async (t) => {
  const connection = new Connection(twins.plain);
  const wrapped = decode(Buffer.concat([namespacePrefix('shop'), encode([MapOp.get, 'm', 'k'])]));
  for (const query of [wrapped, [TransactionOp.release, [1]]])
    t.strictSame(connection.read(1, query), ['notInView']);
});

t.test('pages are shared correctly after more views than their stamps can count', async (t) => {
  const map = new KeyedStore().map();
  map.memory.views.lastId = 2 ** 32 - 4;
  const key = Buffer.from('key');
  const views = Array.from({ length: 8 }, (_, n) => {
    for (const value of [99, n]) map.set(key, 0, 3, Uint8Array.of(value), 0, 1);
    return new FrozenMap(map);
  });
  const valueIn = (view: FrozenMap): number | false =>
    view.find(key) && view.entry.page.getUint8(view.entry.headAt);
  t.strictSame(views.map(valueIn), [0, 1, 2, 3, 4, 5, 6, 7]);
  t.strictSame(
    views.map(({ heldBytes }) => heldBytes),
    [...Array<number>(7).fill(4096), 0],
  );
});
