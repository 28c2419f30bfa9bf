// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../../support/tap.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import { hashSnapshot } from '../../../../lib/machine/shared/snapshot-stream.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { MapOp, MAX_MAP_KEY_BYTES, MAX_MAP_NAME_BYTES } from '../../../../lib/data/maps/operations.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { randomFrom } from '../../../support/random.ts';
import { PartRun } from '../../../machine/support/part-run.ts';

class Maps extends PartRun<MapPart> {
  constructor() {
    super(new MapPart());
  }
}

t.test('entries can be put, read and deleted, and have revisions', async (t) => {
  const maps = new Maps();
  t.strictSame(maps.run(MapOp.put, 'users', 'ann', { age: 5 }), [Status.ok, 1]);
  t.strictSame(maps.run(MapOp.put, 'users', 'ann', [1, null]), [Status.ok, 2]);
  t.strictSame(maps.run(MapOp.put, 'user', 's\0ann', 'of another map'), [Status.ok, 3]);
  t.strictSame(maps.ask(MapOp.get, 'users', 'ann'), [Status.ok, [2, null, [1, null]]]);
  t.strictSame(maps.ask(MapOp.get, 'users', 'bob'), [Status.notFound, null]);
  t.strictSame(maps.ask(MapOp.maps), [
    Status.ok,
    [
      ['user', 1],
      ['users', 1],
    ],
  ]);
  t.strictSame(maps.run(MapOp.delete, 'users', 'ann'), [Status.ok, 4]);
  t.strictSame(maps.run(MapOp.delete, 'users', 'ann'), [Status.notFound, null]);
  t.strictSame(maps.ask(MapOp.maps), [Status.ok, [['user', 1]]], 'a map ends with its last key');
});

t.test('a change with ifRevision succeeds only if the entry has not changed', async (t) => {
  const maps = new Maps();
  t.strictSame(maps.run(MapOp.put, 'm', 'k', 'a', 0), [Status.ok, 1]);
  t.strictSame(maps.run(MapOp.put, 'm', 'k', 'b', 0), [
    Status.conflict,
    'the key has revision 1, and it was to be new',
  ]);
  t.strictSame(maps.run(MapOp.put, 'm', 'k', 'b', 1), [Status.ok, 3]);
  t.equal(maps.run(MapOp.put, 'm', 'k', 'c', 1)[0], Status.conflict);
  t.equal(maps.run(MapOp.delete, 'm', 'k', 1)[0], Status.conflict);
  t.strictSame(maps.run(MapOp.delete, 'm', 'k', 3), [Status.ok, 6]);
  t.strictSame(maps.run(MapOp.delete, 'm', 'k', 3), [
    Status.conflict,
    'there is no such key, and revision 3 was expected',
  ]);
});

t.test('a transaction makes all of its changes or none, in several maps', async (t) => {
  const maps = new Maps();
  maps.run(MapOp.put, 'stock', 'apple', 2);
  const order = (revision: number): unknown[] => [
    MapOp.transact,
    [
      ['stock', 'apple', revision],
      ['orders', '1', 0],
    ],
    [
      ['stock', 'apple', 1],
      ['orders', '1', 'apple', 1000],
      ['orders', 'missing'],
    ],
  ];
  t.strictSame(maps.run(...order(1)), [Status.ok, 2]);
  t.strictSame(maps.ask(MapOp.get, 'stock', 'apple'), [Status.ok, [2, null, 1]]);
  t.strictSame(maps.ask(MapOp.get, 'orders', '1'), [Status.ok, [2, maps.timeMs + 1000, 'apple']]);
  t.strictSame(maps.run(...order(2)), [
    Status.conflict,
    'Condition 2 does not hold: the key has revision 2, and it was to be new',
  ]);
  t.strictSame(maps.ask(MapOp.get, 'stock', 'apple'), [Status.ok, [2, null, 1]]);
  t.equal(maps.run(MapOp.transact, [], Array(10_001).fill(['m', 'k']))[0], Status.badCommand);
});

t.test('lists have pages and a prefix, and tell whether there is more', async (t) => {
  const maps = new Maps();
  for (const key of ['b', 'a/1', 'a/2', 'a/ü', 'a']) maps.run(MapOp.put, 'm', key, key);
  maps.run(MapOp.put, 'ma', 'a/3', 0);
  t.strictSame(maps.ask(MapOp.list, 'm', 'a/', null, 2), [
    Status.ok,
    [
      6,
      true,
      [
        ['a/1', 2, null, 'a/1'],
        ['a/2', 3, null, 'a/2'],
      ],
    ],
  ]);
  t.strictSame(maps.ask(MapOp.list, 'm', 'a/', 'a/2', null, false), [
    Status.ok,
    [6, false, [['a/ü', 4, null]]],
  ]);
  t.strictSame(maps.ask(MapOp.list, 'm', 'a/', 'a', 1)[1], [6, true, [['a/1', 2, null, 'a/1']]]);
  t.strictSame(maps.ask(MapOp.count, 'm'), [Status.ok, [5, null]]);
  t.strictSame(maps.ask(MapOp.count, 'm', 'a/'), [Status.ok, [3, null]]);
  t.strictSame(maps.ask(MapOp.count, 'm', 'a/', 'a/1'), [Status.ok, [2, null]]);
  t.strictSame(maps.ask(MapOp.count, 'none'), [Status.ok, [0, null]]);
  for (let i = 0; i < 20_001; i++) maps.run(MapOp.put, 'large', `k${100_000 + i}`, i);
  t.strictSame(maps.ask(MapOp.count, 'large', 'k'), [Status.ok, [20_000, 'k119999']]);
  t.strictSame(maps.ask(MapOp.count, 'large', 'k', 'k119999'), [Status.ok, [1, null]]);
  t.strictSame(maps.ask(MapOp.maps, 'm', 'm'), [Status.ok, [['ma', 1]]]);
  t.strictSame(maps.ask(MapOp.maps, null, null, 1), [Status.ok, [['large', 20_001]]]);
});

t.test('entries expire, a limited number at a time', async (t) => {
  const maps = new Maps();
  for (let i = 0; i < 1200; i++) maps.run(MapOp.put, 'm', `${i}`, i, null, 100 + i);
  maps.run(MapOp.put, 'm', 'forever', 0);
  maps.run(MapOp.put, 'm', '0', 'renewed', null, 5000);
  maps.run(MapOp.put, 'm', '1', 'kept');
  t.equal(maps.part.dueMs(), maps.timeMs + 102);
  t.equal(maps.pass(101), 0);
  t.equal(maps.pass(1), 1);
  t.strictSame(maps.ask(MapOp.get, 'm', '2'), [Status.notFound, null]);
  t.equal(maps.pass(2000), 3, '1197 entries');
  t.strictSame(maps.ask(MapOp.count, 'm'), [Status.ok, [3, null]]);
  maps.pass(5000);
  t.strictSame(maps.ask(MapOp.count, 'm'), [Status.ok, [2, null]]);
  t.equal(maps.part.dueMs(), null);
});

t.test('no entry expires shortly after a change of leader', async (t) => {
  const maps = new Maps();
  maps.run(MapOp.put, 'm', 'k', 0, null, 100);
  maps.pass(3_600_000, true);
  t.equal(maps.ask(MapOp.get, 'm', 'k')[0], Status.ok, 'an hour without a leader');
  t.equal(maps.part.dueMs(), maps.timeMs + 5000);
  maps.pass(5000);
  t.equal(maps.ask(MapOp.get, 'm', 'k')[0], Status.notFound);
});

t.test('input beyond the limits is refused and changes nothing', async (t) => {
  const maps = new Maps();
  const before = hashSnapshot(maps.part.snapshot());
  const refused: unknown[][] = [
    [MapOp.put, '', 'k', 1],
    [MapOp.put, 'a\0b', 'k', 1],
    [MapOp.put, 'm', '', 1],
    [MapOp.put, 'm', 5, 1],
    [MapOp.put, 'm', 'k'],
    [MapOp.put, 'm', 'x'.repeat(MAX_MAP_KEY_BYTES + 1), 1],
    [MapOp.put, 'ü'.repeat(MAX_MAP_NAME_BYTES / 2 + 1), 'k', 1],
    [MapOp.put, 'm', 'k', 1, -1],
    [MapOp.put, 'm', 'k', 1, null, 0],
    [MapOp.put, 'm', 'k', 1, null, 2 ** 41],
    [MapOp.put, 'm', 'k', 1, null, 5, 5],
    [MapOp.delete, 'm'],
    [MapOp.transact, [['m', 'k', null]], []],
    [MapOp.transact, [['m', 'k']], []],
    [MapOp.transact, [], [['m', 'k', 1], ['m']]],
    [MapOp.get, 'm', 'k'],
    [39, 'm', 'k'],
  ];
  for (const command of refused) t.equal(maps.run(...command)[0], Status.badCommand, JSON.stringify(command));
  for (const query of [[MapOp.get, 'm'], [MapOp.list], [MapOp.list, 'm', 1], [MapOp.put, 'm', 'k', 1]])
    t.equal(maps.ask(...query)[0], Status.badCommand, JSON.stringify(query));
  t.equal(hashSnapshot(maps.part.snapshot()), before);
  t.equal(maps.run(MapOp.put, 'x'.repeat(255), 'y'.repeat(512), 1, null, 9)[0], Status.ok, 'the longest');
});

t.test('a step of a transaction with the wrong shape is refused in the words of version 0.1.0', async (t) => {
  const maps = new Maps();
  for (const step of [5, ['m'], ['m', 'k', 1, 2, 3]]) {
    t.strictSame(maps.run(MapOp.transact, [step], []), [
      Status.badCommand,
      'A condition is [map, key, revision].',
    ]);
    t.strictSame(maps.run(MapOp.transact, [], [step]), [
      Status.badCommand,
      'A change is [map, key, value, ttlMs], or [map, key] to delete.',
    ]);
  }
});

t.test('every input gets an answer', async (t) => {
  const maps = new Maps();
  const random = randomFrom(7);
  const whole = [
    [MapOp.put, 'map', 'key', [1, 2], 3, 4],
    [
      MapOp.transact,
      [['m', 'k', 0]],
      [
        ['m', 'k', 1, 2],
        ['m', 'k'],
      ],
    ],
    [MapOp.list, 'map', 'key', 'key', 5, true],
  ].map((command) => encode(command));
  for (const bytes of whole) {
    for (let end = 0; end < bytes.length; end++) {
      // What lies behind the command must not matter.
      const out = new ByteWriter(16);
      const meta = { index: 1, timeMs: 1, revision: 1 };
      t.equal(maps.part.apply(bytes, 0, end, out, meta), Status.badCommand);
      t.equal(maps.part.query(bytes, 0, end, out, meta), Status.badCommand);
    }
    for (let i = 0; i < 3000; i++) {
      const changed = bytes.slice();
      for (let n = random(3); n >= 0; n--) changed[random(bytes.length)] = random(256);
      maps.raw(changed);
      const out = new ByteWriter(16);
      maps.part.query(changed, 0, changed.length, out, { index: 1, timeMs: 1, revision: 1 });
    }
  }
});

t.test(
  'after many random commands, the maps match a plain Map and a replica restored from a snapshot',
  async (t) => {
    const maps = new Maps();
    const random = randomFrom(1);
    const plain = new Map<string, { value: unknown; revision: number; endMs: number }>();
    let copy: MapPart | null = null;
    for (let step = 0; step < 6000; step++) {
      const key = `${random(300)}`.repeat(1 + random(30));
      const found = plain.get(key);
      const ttl = random(3) === 0 ? 1 + random(500) : null;
      const ifRevision = random(3) === 0 ? (random(2) === 0 ? 0 : (found?.revision ?? 5)) : null;
      const value = random(40) === 0 ? 'x'.repeat(random(5000)) : step;
      const isPut = random(4) > 0;
      const command = isPut
        ? [MapOp.put, 'm', key, value, ifRevision, ttl]
        : [MapOp.delete, 'm', key, ifRevision];
      const bytes = encode(command);
      const [status] = maps.raw(bytes);
      const fits = ifRevision === null || ifRevision === (found?.revision ?? 0);
      const expected = !fits ? Status.conflict : isPut || found ? Status.ok : Status.notFound;
      if (status !== expected) t.fail(`step ${step}: ${status}, not ${expected}`);
      if (status === Status.ok && isPut)
        plain.set(key, {
          value,
          revision: maps.revision,
          endMs: ttl === null ? Infinity : maps.timeMs + ttl,
        });
      else if (status === Status.ok) plain.delete(key);
      copy?.apply(bytes, 0, bytes.length, new ByteWriter(64), {
        index: 1,
        timeMs: maps.timeMs,
        revision: maps.revision,
      });
      if (step % 10 === 0) {
        const from = maps.revision;
        const ticks = maps.pass(random(20));
        for (let i = 1; i <= ticks; i++)
          copy?.tick({ index: 1, timeMs: maps.timeMs, revision: from + i, newLeader: false });
        for (const [one, { endMs }] of plain) if (endMs <= maps.timeMs) plain.delete(one);
      }
      if (step === 3000) {
        copy = new MapPart();
        await copy.restore(chunked(collect(maps.part.snapshot()), 1000));
      }
    }
    const [, [, , entries]] = maps.ask(MapOp.list, 'm', '', null, 10_000) as [
      number,
      [number, boolean, unknown[]],
    ];
    const sorted = [...plain].sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
    t.strictSame(
      entries,
      sorted.map(([key, { value, revision, endMs }]) => [
        key,
        revision,
        endMs === Infinity ? null : endMs,
        value,
      ]),
    );
    t.equal(hashSnapshot(copy!.snapshot()), hashSnapshot(maps.part.snapshot()));
  },
);

t.test('recent changes are kept while there is room, and then reported as compacted', async (t) => {
  const maps = new Maps();
  maps.part = new MapPart({ recentBytes: 100_000 });
  const text = 'x'.repeat(100);
  for (let i = 0; i < 50; i++) maps.run(MapOp.put, i % 2 === 0 ? 'm' : 'other', `k${i}`, text);
  t.strictSame(maps.ask(MapOp.changes, 'm', null, 46), [
    Status.ok,
    [
      50,
      [
        ['k46', 47, null, text],
        ['k48', 49, null, text],
      ],
    ],
  ]);
  t.strictSame(maps.ask(MapOp.changes, 'm', 'k4', 46), maps.ask(MapOp.changes, 'm', '', 46));
  t.strictSame(maps.ask(MapOp.changes, 'm', 'j', 0), [Status.ok, [50, []]]);
  t.strictSame(maps.ask(MapOp.changes, 'm'), [Status.ok, [50, []]], 'from now on');

  const waits = (after: number, checked = 0): number => {
    const bytes = encode([MapOp.changes, 'm', 'k', after, 500]);
    return maps.part.waitMs(bytes, 0, bytes.length, checked);
  };
  t.equal(waits(48), 0);
  t.equal(waits(49), 500, 'the last change is of another map');
  t.equal(waits(0, 49), 500, 'checked before');
  t.equal(waits(1000), 500, 'a node that is behind');

  for (let i = 0; i < 2000; i++) maps.run(MapOp.put, 'other', 'k', text);
  t.equal(waits(50), 0);
  t.match(maps.ask(MapOp.changes, 'm', '', 50), [Status.compacted, /no longer kept.*2050 by now/]);
  t.equal(waits(2049), 500);
  t.equal(waits(1500), 0, 'a watcher is told how far it is before it is too late');

  const copy = new Maps();
  copy.revision = maps.revision;
  await copy.part.restore(chunked(collect(maps.part.snapshot()), 1000));
  t.strictSame(copy.ask(MapOp.changes, 'm', '', 2050), [Status.ok, [2050, []]]);
  t.equal(copy.ask(MapOp.changes, 'm', '', 2049)[0], Status.compacted, 'a snapshot has no changes');
});

t.test('large answers end between two revisions', async (t) => {
  const maps = new Maps();
  const text = 'x'.repeat(300_000);
  for (let i = 0; i < 4; i++)
    maps.run(
      MapOp.transact,
      [],
      [
        ['m', 'a', text],
        ['m', 'b', text],
      ],
    );
  const [, [position, changes]] = maps.ask(MapOp.changes, 'm', '', 0) as [number, [number, unknown[]]];
  t.strictSame([position, changes.length], [2, 4]);
  const [, [last, others]] = maps.ask(MapOp.changes, 'm', '', position) as [number, [number, unknown[]]];
  t.strictSame([last, others.length], [4, 4]);
});
