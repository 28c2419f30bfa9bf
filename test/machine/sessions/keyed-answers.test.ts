// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { ChunkReader } from '../../../lib/bytes/chunk-reader.ts';
import { fingerprintOf } from '../../../lib/machine/sessions/keys/command-digest.ts';
import { ownerOf, withOwner } from '../../../lib/machine/sessions/keys/key-owners.ts';
import {
  KeyedAnswers,
  type KeyLimits,
  type KeysView,
} from '../../../lib/machine/sessions/keys/keyed-answers.ts';
import { readKeys, writeKeys } from '../../../lib/machine/sessions/keys/keys-snapshot.ts';
import {
  numbered,
  readNumberedKeys,
  writeNumberedKeys,
} from '../../../lib/machine/sessions/keys/numbered-keys.ts';
import { NameHash } from '../../../lib/machine/shared/name-hash.ts';
import { ByteWriter, viewOf } from '../../../protocol/byte-writer.ts';
import { Random } from '../../support/random.ts';
import { chunked } from '../support/run-machine.ts';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const FIVE_MINUTES = 300_000;
const LIMITS: KeyLimits = { maxKeys: 100, maxKeyBytes: 50_000, keyTtlMs: 4 * FIVE_MINUTES };

interface Use {
  readonly owner: number;
  readonly key: Buffer;
  readonly body: Buffer;
  readonly timeMs: number;
}

function use(namespace: string, n: number, timeMs = 0, body: Buffer = Buffer.of(n)): Use {
  return { owner: ownerOf(namespace), key: Buffer.from(`${namespace} ${n}`), body, timeMs };
}

function add(keyed: KeyedAnswers, { owner, key, body, timeMs }: Use, ceiling = 0, limits = LIMITS): void {
  const digest = viewOf(numbered(withOwner(Buffer.alloc(32), owner), keyed.nextId));
  const frames = {
    key: viewOf(key),
    keyAt: 0,
    keyBytes: key.length,
    body: viewOf(body),
    bodyAt: 0,
    bodyBytes: body.length,
  };
  keyed.add(
    owner,
    keyed.hashOf(frames.key, 0, key.length),
    { timeMs, status: 0, digest, ...frames },
    limits,
    ceiling,
  );
}

function saved(view: KeysView, write = writeKeys): Buffer {
  const bytes = Buffer.concat(Array.from(write(view), (piece) => Buffer.from(piece)));
  view.release();
  return bytes;
}

const reading = (bytes: Uint8Array): ChunkReader => new ChunkReader(chunked(bytes, 3001));
const sum = (uses: readonly Use[], size: (use: Use) => number): number =>
  uses.reduce((total, each) => total + size(each), 0);
const costOf = ({ key, body }: Use): number => key.length + body.length + 128;
const longBytesOf = ({ body }: Use): number => (body.length > 64 ? body.length : 0);

/** Removes the oldest use of the owner that has the most. */
function evict(uses: Use[], size: (use: Use) => number): Use {
  const totals = new Map<number, number>();
  for (const each of uses) totals.set(each.owner, (totals.get(each.owner) ?? 0) + size(each));
  const [largest] = [...totals].sort((a, b) => b[1] - a[1] || b[0] - a[0])[0]!;
  return uses.splice(
    uses.findIndex(({ owner }) => owner === largest),
    1,
  )[0]!;
}

// `regular` follows the rule of earlier releases, which is the whole rule with a ceiling of 0.
for (const ceiling of [0, 60, Infinity])
  t.test(`with a ceiling of ${ceiling}, keys last as in a list, also on a restored replica`, async (t) => {
    const random = new Random(SEED);
    const write = ceiling === 0 ? writeNumberedKeys : writeKeys;
    const replicas: [KeyedAnswers, KeyedAnswers] = [new KeyedAnswers(), new KeyedAnswers()];
    const [first] = replicas;
    const all: Use[] = [];
    let [regular, displaced]: [Use[], Use[]] = [[], []];
    let open = { view: first.view(), bytes: saved(first.view()) };
    let [nowMs, dropped] = [2 ** 41, 0];
    for (let n = 1; n <= 3000; n++) {
      nowMs += n % 1300 === 0 ? LIMITS.keyTtlMs - 20_000 : n % 490 === 0 ? 250_000 : 500 * random.below(3);
      const gone = n % 700 === 0 ? ownerOf('blog') : -1;
      const bytes = n === 2000 ? 300_000 : random.pick([0, 3, 64, 65, n % 1000 < 500 ? 70 : 4000]);
      const next = use(
        random.pick(['default', 'shop', 'shop', 'blog']),
        n,
        nowMs,
        Buffer.alloc(bytes, `${n}.`),
      );
      const within = (ageMs: number) => (each: Use) => nowMs - each.timeMs < ageMs && each.owner !== gone;
      regular = regular.filter(within(LIMITS.keyTtlMs));
      if (regular.length === LIMITS.maxKeys) displaced.push(evict(regular, () => 1));
      while (regular.length > 0 && sum([...regular, next], costOf) > LIMITS.maxKeyBytes)
        displaced.push(evict(regular, costOf));
      displaced = displaced.filter(within(FIVE_MINUTES));
      while (displaced.length > ceiling) evict(displaced, () => 1);
      for (const uses of [regular, all]) uses.push(next);
      for (const keyed of replicas) {
        keyed.expire(nowMs, LIMITS.keyTtlMs);
        keyed.dropAllOf(gone);
        add(keyed, next, ceiling);
        assert.equal(keyed.count, regular.length + displaced.length);
      }
      if (n % 200 !== 0) continue;

      const answered: Use[] = [];
      for (const each of all.slice(-1000)) {
        const body = replicas[1].get(each.key)?.body;
        assert.equal(body !== undefined, regular.includes(each) || displaced.includes(each));
        if (body === null) {
          assert.ok(displaced.includes(each) && longBytesOf(each) > 0);
          dropped++;
        } else if (body !== undefined) {
          assert.ok(each.body.equals(body));
          answered.push(each);
        }
      }
      assert.ok(sum(answered, longBytesOf) <= Math.max(LIMITS.maxKeyBytes, bytes));
      assert.ok(saved(open.view, write).equals(open.bytes), 'a view never changes');
      open = { view: first.view(), bytes: saved(replicas[1].view(), write) };
      replicas[1] = await (ceiling === 0
        ? readNumberedKeys(reading(open.bytes), first.count, first.nextId, null)
        : readKeys(reading(open.bytes), first.count, null));
      replicas[1].nextId = first.nextId;
    }
    t.equal(dropped > 0, ceiling > 0);
    t.equal(first.forgottenEarly.timeMs > 0, ceiling < Infinity);
    open.view.release();
    first.expire(nowMs + LIMITS.keyTtlMs, LIMITS.keyTtlMs);
    t.strictSame([first.count, first.pool.slabBytes], [0, 0]);
  });

function keysOf(keyed: KeyedAnswers, namespace: string): number[] {
  return Array.from({ length: 1000 }, (_, n) => n).filter(
    (n) => keyed.get(use(namespace, n).key) !== undefined,
  );
}

for (const ceiling of [0, 200])
  t.test(
    `with a ceiling of ${ceiling}, a busy namespace loses its own keys, and not another's`,
    async (t) => {
      const keyed = new KeyedAnswers();
      for (let n = 0; n < 5; n++) for (const namespace of ['blog', 'default']) add(keyed, use(namespace, n));
      for (let n = 0; n < 1000; n++) add(keyed, use('shop', n, 2 * FIVE_MINUTES), ceiling);
      for (const namespace of ['blog', 'default']) t.strictSame(keysOf(keyed, namespace), [0, 1, 2, 3, 4]);
      t.equal(keysOf(keyed, 'shop')[0], 910 - ceiling);
      keyed.dropAllOf(ownerOf('blog'));
      t.strictSame([keysOf(keyed, 'blog'), keyed.count], [[], 95 + ceiling]);
      keyed.expire(LIMITS.keyTtlMs, LIMITS.keyTtlMs);
      t.strictSame([keysOf(keyed, 'default'), keyed.count], [[], 90]);
      keyed.dropAllOf(ownerOf('shop'));
      t.strictSame([keyed.count, keyed.pool.slabBytes], [0, 0]);
    },
  );

t.test(
  'keys with one hash keep their own answers, and are dropped in the order of their numbers',
  async (t) => {
    t.capture(NameHash.prototype, 'of', () => 7);
    const out = new ByteWriter();
    // Snapshots of earlier releases have the answers that were dropped meanwhile at their end.
    for (const n of [1, 4, 3, 2]) {
      const { key } = use('default', n);
      out
        .u32(55 + key.length)
        .u64(n)
        .u64(n)
        .u8(0)
        .bytes(new Uint8Array(32));
      out.u8(key.length).bytes(key).u32(1).u8(n);
    }
    const keyed = await readNumberedKeys(reading(out.take()), 4, 5, null);
    const answers = (): unknown[] => [1, 2, 3, 4].map((n) => keyed.get(use('default', n).key)?.body?.[0]);
    t.strictSame(answers(), [1, 2, 3, 4]);
    add(keyed, use('default', 5, 4), 0, { ...LIMITS, maxKeys: 4 });
    t.strictSame(answers(), [undefined, 2, 3, 4]);
    keyed.expire(13, 10);
    t.strictSame(answers(), [undefined, undefined, undefined, 4]);
    keyed.expire(14, 10);
    t.equal(keyed.count, 0);
  },
);

t.test('a burst of small responses displaces no large one, and gives its memory back', async (t) => {
  const keyed = new KeyedAnswers();
  const large = use('default', 0, 0, Buffer.alloc(30_000, 'large'));
  add(keyed, large, Infinity);
  for (let n = 1; n < 30_000; n++) add(keyed, use('default', n), Infinity);
  t.ok(large.body.equals(keyed.get(large.key)!.body!));
  t.ok(keyed.indexBytes < 11 * keyed.count);
  keyed.expire(FIVE_MINUTES, LIMITS.keyTtlMs);
  t.equal(keyed.count, LIMITS.maxKeys);
  t.ok(keyed.indexBytes + keyed.pool.slabBytes < 64 << 10);
});

t.test('a trim drops responses before keys, and spares the regular keys', async (t) => {
  const keyed = new KeyedAnswers();
  for (let n = 0; n < 110; n++) add(keyed, use('default', n, 0, Buffer.alloc(100)), Infinity);
  const bodies = () => [0, 9, 10].map((n) => keyed.get(use('default', n).key)?.body?.length);
  keyed.trim(keyed.displacedBytes - 900, 0);
  t.strictSame([keyed.count, bodies()], [110, [undefined, 100, 100]]);
  keyed.trim(0, 0);
  t.strictSame([keyed.count, bodies()], [100, [undefined, undefined, 100]]);
});

t.test(
  'a vacuum erases forgotten keys and responses from the slabs that they share with others',
  async (t) => {
    const keyed = new KeyedAnswers();
    const kept = use('default', 2, 5, Buffer.alloc(100, 'kept'));
    for (const each of [use('default', 1, 0, Buffer.alloc(100, 'secret')), kept]) add(keyed, each);
    keyed.expire(10, 10);
    const { pool } = keyed;
    const traces = (): string[] => {
      const { records, responses } = view.logs[0]!;
      const slabs = [...records, ...responses].map(({ buffer, byteOffset }) =>
        Buffer.from(buffer, byteOffset & ~511, 512),
      );
      return ['default 1', 'secret'].filter((text) => Buffer.concat(slabs).includes(text));
    };
    let view = keyed.view();
    t.strictSame(traces(), ['default 1', 'secret']);
    Array.from(pool.survey!(pool.wiper!));
    view = keyed.view();
    t.strictSame(traces(), []);
    t.ok(kept.body.equals(keyed.get(kept.key)!.body!));
  },
);

t.test('fingerprints never change, and depend on every bit and on the length', async (t) => {
  const of = (bytes: Uint8Array): string =>
    fingerprintOf(viewOf(bytes), 0, bytes.length).getBigUint64(0).toString(16);
  t.equal(of(Buffer.from('push woodpile hello')), '9186a78d3b302448');
  const inputs = Array.from({ length: 300 }, (_, bytes) => Buffer.alloc(bytes));
  for (let bit = 0; bit < 8 * 23; bit++)
    inputs.push(Buffer.alloc(23).fill(1 << (bit & 7), bit >> 3, (bit >> 3) + 1));
  t.equal(new Set(inputs.map(of)).size, inputs.length);
});
