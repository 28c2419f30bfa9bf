// @shares-process
import { randomBytes } from 'node:crypto';
import t from '../support/tap.ts';
import { parseKeys } from '../../lib/backup/backup-keys.ts';
import { checkOthers, listExtents } from '../../lib/backup/choose-history.ts';
import { Envelope } from '../../lib/backup/envelope.ts';
import { PART_BYTES, partsOfJournal, readBase, writeBase } from '../../lib/backup/images.ts';
import {
  clusterTagOf,
  type History,
  Journals,
  listHistories,
  markAt,
  newHistory,
  Parts,
  Pieces,
  writeSign,
} from '../../lib/backup/object-names.ts';
import { drain, Repository } from '../../lib/backup/repository.ts';
import { findRestorePoint, lineageOf } from '../../lib/backup/restore-point.ts';
import { deleteExpired } from '../../lib/backup/retention.ts';
import { Problems, surveyHistory } from '../../lib/backup/survey.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { EntryKind } from '../../lib/core/types.ts';
import { encodeRecord } from '../../lib/log/segments/log-record.ts';
import { ReplicatedState } from '../../lib/machine/sessions/replicated-state.ts';
import { bootstrapOf } from '../../lib/node/0-base/options/options.ts';
import { backupsOfV1, checkBackupOfV1 } from './support/backup-v1.ts';
import { KEY, MemoryStore, OTHER_KEY } from './support/memory-store.ts';
import { recordOrigins } from '../../lib/node/optional/backup/lineage.ts';

const START_MS = Date.UTC(2030, 0, 1);
const DAY_MS = 86_400_000;

/** Writes a history by hand. Entry `n` is made `n` seconds after `startMs`, and `text` tells branches apart. */
class Author {
  readonly history: History;
  readonly #repository: Repository;
  readonly #startMs: number;

  constructor(
    repository: Repository,
    { startMs = START_MS, after = null as Author | null, cluster = 'shop' } = {},
  ) {
    const whose = { cluster: clusterTagOf(cluster), isEncrypted: repository.keyId !== null };
    this.history = newHistory(whose, after?.history ?? null, startMs, startMs / 1000);
    this.#repository = repository;
    this.#startMs = startMs;
  }

  #record(index: number, text: string): Uint8Array {
    return encodeRecord(EntryKind.batch, 1, index, this.#startMs + 1000 * index, Buffer.from(text));
  }

  async base(index: number, { text = '', claim = 0, content = Buffer.from('state') } = {}): Promise<void> {
    const mark = markAt(this.#record(index, text), 0);
    const meta = { index, term: 1, configIndex: 0, config: bootstrapOf([{ id: 1, peerAddress: 'a:1' }]) };
    const about = {
      clusterId: 'shop',
      machine: 'stack',
      meta,
      keyId: this.#repository.keyId,
      hasJournal: false,
    };
    await writeBase(
      this.#repository,
      this.history,
      { ...mark, takenMs: mark.timeMs, claim, writer: 1 },
      about,
      [content],
    );
  }

  async piece(
    first: number,
    last: number,
    { text = '', before = '', claim = 0, writer = 1 } = {},
  ): Promise<string> {
    const records = Array.from({ length: last - first + 1 }, (_, i) => this.#record(first + i, text));
    const bytes = Buffer.concat(records);
    const crcBefore = markAt(this.#record(first - 1, before), 0).crc;
    const piece = { ...markAt(records.at(-1)!, 0), first, crcBefore, bytes: bytes.length, claim, writer };
    const name = Pieces.nameOf(this.history, piece);
    await this.#repository.put(name, bytes);
    return name;
  }
}

async function endOf(repository: Repository, target = {}): Promise<number> {
  const point = await findRestorePoint(repository, target);
  let next = point.base.about.meta.index + 1;
  await drain(point.base.content());
  for await (const { first, last } of point.entries()) next = first === next ? last + 1 : NaN;
  return next - 1 === point.end.index ? point.end.index : NaN;
}

for (const key of ['', KEY])
  await t.test(`no change of an object goes unnoticed, ${key === '' ? 'plain' : 'encrypted'}`, async (t) => {
    const keys = key === '' ? [] : parseKeys(key, 'the key');
    const [inline, pooled] = [new Envelope(keys, Infinity), new Envelope(keys, -1)];
    for (const content of [Buffer.alloc(0), Buffer.from('order '.repeat(50)), randomBytes(60)]) {
      const object = Buffer.from(await inline.seal('a', content));
      t.ok(
        content.equals(await pooled.open('a', object)) &&
          content.equals(await inline.open('a', await pooled.seal('a', content))),
      );
      const changed = [...object.keys()].flatMap((at) => [
        object.subarray(0, at),
        object.map((byte, i) => (i === at ? byte ^ 1 : byte)),
      ]);
      const attempts = [
        inline.open('b', object),
        pooled.open('b', object),
        ...changed.map((bytes) => inline.open('a', bytes)),
      ];
      const codes = await Promise.all(
        attempts.map((attempt) => attempt.then(String, (error: unknown) => (error as { code: string }).code)),
      );
      t.strictSame([...new Set(codes)], ['BACKUP_DAMAGED']);
      if (key !== '') t.notOk(object.includes('order'));
    }
  });

await t.test('only what shrinks by much is compressed', async (t) => {
  const envelope = new Envelope([], Infinity);
  const shareOf = async (zeros: number): Promise<number> => {
    const records = Array.from({ length: 600 }, () => randomBytes(1024).fill(0, 0, zeros));
    return (await envelope.seal('a', Buffer.concat(records))).length / (600 * 1024);
  };
  t.ok((await shareOf(60)) > 1);
  t.ok((await shareOf(500)) < 0.7);
});

await t.test('keys', async (t) => {
  const store = new MemoryStore();
  const author = new Author(store.repository(KEY));
  await author.base(1);
  await author.piece(2, 3);
  await t.rejects(endOf(store.repository()), { code: 'WRONG_KEY', message: /is encrypted/ });
  await t.rejects(endOf(store.repository(OTHER_KEY)), { code: 'WRONG_KEY', message: /Add that key/ });
  t.equal(
    await endOf(store.repository(`# new\n${OTHER_KEY}\r\n${Buffer.from(KEY, 'hex').toString('base64')}\n`)),
    3,
  );
  await store.repository().put(store.namesIn('log')[0]!, Buffer.from('forged'));
  await t.rejects(endOf(store.repository(KEY)), { code: 'BACKUP_DAMAGED', message: /not encrypted/ });
  for (const text of ['\n', 'hunter2'])
    t.throws(() => parseKeys(text, 'the file'), { code: 'BAD_OPTION', message: /^(?!.*hunter2)/ });
});

await t.test('a large base is in parts, and needs each of them', async (t) => {
  const store = new MemoryStore();
  const repository = store.repository();
  const author = new Author(repository);
  const content = Buffer.alloc(2 * PART_BYTES + 5, 'abcdefg');
  await author.base(1, { content });
  const base = {
    ...(await findRestorePoint(repository, {})).end,
    takenMs: START_MS + 1000,
    claim: 0,
    writer: 1,
    bytes: content.length,
  };
  const chunks: Uint8Array[] = [];
  for await (const chunk of (await readBase(repository, author.history, base)).content()) chunks.push(chunk);
  t.ok(Buffer.concat(chunks).equals(content));
  store.objects.delete(store.namesIn('parts')[1]!);
  await t.rejects(endOf(repository), { code: 'BACKUP_DAMAGED', message: /is missing/ });
});

await t.test('pieces may overlap, but none may be missing', async (t) => {
  const store = new MemoryStore();
  const repository = store.repository();
  const author = new Author(repository);
  await author.base(2);
  const first = await author.piece(3, 5);
  await author.piece(6, 7);
  const second = await author.piece(6, 9, { writer: 2 });
  await author.piece(10, 12, { writer: 2 });
  t.equal(await endOf(repository), 12);
  for (let index = 2; index <= 12; index++) {
    t.equal(await endOf(repository, { index }), index);
    t.equal(await endOf(repository, { timeMs: START_MS + 1000 * index + 999 }), index);
  }
  for (const target of [{ index: 1 }, { index: 13 }, { timeMs: START_MS }, { history: 'other' }])
    await t.rejects(endOf(repository, target), {
      code: 'NOT_FOUND',
      message: /Available histories: .* entries 2 to 12/,
    });

  store.objects.delete(second);
  t.equal(await endOf(repository, { index: 7 }), 7);
  for (const target of [{}, { index: 8 }, { index: 11 }, { timeMs: START_MS + 8000 }])
    await t.rejects(endOf(repository, target), {
      code: 'BACKUP_DAMAGED',
      message: /entries 8 to \d are missing/,
    });
  store.objects.delete(first);
  await t.rejects(endOf(repository), { code: 'BACKUP_DAMAGED', message: /entries 3 to 5 are missing/ });
  await author.base(11);
  t.equal(await endOf(repository), 12, 'a later base needs none of them');
});

await t.test('two copies that wrote to one history are never mixed', async (t) => {
  const repository = new MemoryStore().repository();
  const author = new Author(repository);
  await author.base(1);
  await author.piece(2, 3);
  await author.piece(4, 5, { text: 'a', writer: 7 });
  await author.piece(4, 5, { text: 'b', writer: 8 });
  await author.piece(6, 9, { text: 'b', before: 'b', writer: 8 });
  t.equal(await endOf(repository, { index: 3 }), 3);
  for (const target of [{}, { index: 4 }]) await t.rejects(endOf(repository, target), { code: 'CONFLICT' });
  t.equal(await endOf(repository, { history: `${author.history.name}/7` }), 5);
  t.equal(await endOf(repository, { history: `${author.history.name}/8` }), 9);

  await author.base(8, { text: 'b' });
  await author.piece(6, 6, { text: 'c', before: 'a', claim: 1, writer: 9 });
  t.equal(await endOf(repository), 6, 'a later claim voids what its predecessor shipped late');
});

await t.test('which history is meant', async (t) => {
  const store = new MemoryStore();
  const repository = store.repository();
  const old = new Author(repository);
  await old.base(1);
  await old.piece(2, 10);
  const restored = new Author(repository, { startMs: START_MS + 60_000, after: old, cluster: 'restored' });
  await restored.base(5);
  t.equal(await endOf(repository), 5, 'the restored cluster has taken the place of the old one');
  t.equal(await endOf(repository, { timeMs: START_MS + 30_000 }), 10);
  await t.rejects(endOf(repository, { index: 5 }), { code: 'CONFLICT' });
  await old.piece(11, 100);
  await t.rejects(endOf(repository), { code: 'CONFLICT', message: /--history/ }, 'both are running');

  const stranger = new Author(repository, { startMs: START_MS + 3 * DAY_MS });
  await stranger.base(77);
  t.match(
    await findRestorePoint(repository, {}),
    { end: { index: 77 }, outlived: [{ history: old.history }, { history: restored.history }] },
    'the others have been silent for days, which is a guess, and is reported',
  );
  const copy = new Author(repository, { startMs: START_MS + 3 * DAY_MS + 5000 });
  await copy.base(99);
  t.match(await findRestorePoint(repository, {}), {
    end: { index: 77 },
    passedOver: [{ history: copy.history }],
  });

  store.objects.set('histories/.DS_Store', new Uint8Array(0));
  t.equal((await listHistories(repository)).length, 4);
  store.objects.set('histories/later.v2/x', new Uint8Array(0));
  await t.rejects(endOf(repository), { code: 'INCOMPATIBLE_VERSION' });
});

await t.test('recorded descent decides, whatever ids and times say', async (t) => {
  const repository = new MemoryStore().repository();
  const begin = async (days: number, after: Author | null, index: number): Promise<Author> => {
    const author = new Author(repository, { startMs: START_MS + days * DAY_MS, after });
    await recordOrigins(repository, author.history, {
      parent: after?.history ?? null,
      isChosen: after !== null,
    });
    await author.base(index);
    return author;
  };
  const real = await begin(0, null, 50);
  const empty = await begin(5, null, 2);
  t.match(await findRestorePoint(repository, {}), {
    history: real.history,
    passedOver: [{ history: empty.history }],
  });
  const latest = await findRestorePoint(repository, {});
  t.throws(() => checkOthers(latest, 'backup'), { code: 'CONFLICT', message: /Choose with --history/ });
  const restored = await begin(-3, real, 52);
  t.match(await findRestorePoint(repository, {}), {
    history: restored.history,
    passedOver: { length: 0 },
    outlived: { length: 0 },
  });
  const early = await begin(-4, null, 2);
  t.match(
    await findRestorePoint(repository, {}),
    { history: restored.history, passedOver: [{ history: early.history }] },
    'an empty cluster whose clock is behind has not begun first',
  );
  await writeSign(repository, restored.history, { timeMs: START_MS - 3 * DAY_MS + 60_000, rests: 1 });
  await begin(-3.5, restored, 53);
  await t.rejects(
    findRestorePoint(repository, {}),
    { code: 'CONFLICT' },
    'nor does such a clock let a silent history pass over its descendant',
  );
});

await t.test('a later first base does not prove that a cluster has inherited a state', async (t) => {
  const repository = new MemoryStore().repository();
  const old = new Author(repository);
  await old.base(50);
  const heir = new Author(repository, { startMs: START_MS + DAY_MS, after: old, cluster: 'heir' });
  await heir.base(52);
  const point = await findRestorePoint(repository, { history: old.history.name });
  t.strictSame(await lineageOf(repository, point, heir.history.cluster), []);
});

await t.test('what version 0.3.0 has written can be restored', async (t) => {
  for (const [kind, objects] of backupsOfV1())
    await checkBackupOfV1(t, new MemoryStore(objects).repository(kind === 'plain' ? '' : KEY));
});

await t.test('a copy that keeps little leaves the history of an idle cluster alone', async (t) => {
  const repository = new MemoryStore().repository();
  const original = new Author(repository);
  await original.base(2);
  const copy = new Author(repository, { startMs: START_MS + 60_000, after: original });
  await copy.base(2);
  const leftAfter = async (elapsedMs: number): Promise<string[]> => {
    await deleteExpired(repository, copy.history, START_MS + elapsedMs, 3_600_000);
    return (await listHistories(repository)).map(({ name }) => name);
  };
  t.strictSame(await leftAfter(DAY_MS), [original.history.name, copy.history.name]);
  t.strictSame(await leftAfter(3 * DAY_MS), [copy.history.name], 'until that has ended');
});

await t.test('a drill does not take the place of a cluster that is idle', async (t) => {
  const repository = new MemoryStore().repository();
  const original = new Author(repository);
  await original.base(10);
  await writeSign(repository, original.history, { timeMs: START_MS + 25_000, rests: 1 });
  const drill = new Author(repository, { startMs: START_MS + 60_000, after: original, cluster: 'drill' });
  await drill.base(5);
  await t.rejects(endOf(repository), { code: 'CONFLICT', message: /may still be running/ });
  t.equal(await endOf(repository, { timeMs: START_MS + 50_000 }), 10, 'before the drill');
  t.equal(await endOf(repository, { cluster: clusterTagOf('shop') }), 10, 'a running cluster gets its own');
  t.equal(await endOf(repository, { cluster: clusterTagOf('drill') }), 5);

  await writeSign(repository, drill.history, { timeMs: START_MS + 3 * DAY_MS, rests: 1 });
  t.equal(
    await endOf(repository, { timeMs: START_MS + 70_000 }),
    5,
    'the original has missed its daily sign',
  );
  await writeSign(repository, original.history, { timeMs: START_MS + 2 * DAY_MS, rests: 0 });
  await t.rejects(endOf(repository), { code: 'CONFLICT' }, 'it has stopped, but ran beside the drill');
  await drill.piece(6, 6, { claim: 1 });
  t.equal(await endOf(repository), 6, 'a claim decides');
});

await t.test('what expires while it is read is no damage', async (t) => {
  const store = new MemoryStore();
  const repository = store.repository();
  const author = new Author(repository);
  const view = new ReplicatedState(builtInMachine()).snapshot();
  const content = Buffer.concat(Array.from(view.chunks(), (chunk) => Buffer.from(chunk)));
  for (const index of [2, 4, 6, 8]) {
    await author.base(index, { content });
    await author.piece(index + 1, index + 2);
  }
  const expire = (): Promise<void> => deleteExpired(repository, author.history, START_MS + DAY_MS, 1000);
  const [extent] = await listExtents(repository);
  const point = await findRestorePoint(repository, { index: 3 });
  await expire();
  await t.resolves(drain(point.entries()), 'a restore that has begun has until the next round');

  store.before = (method, name) => (method === 'get' && name.includes('/log/') ? expire() : undefined);
  const racing = new Repository({ store, shown: 'memory', keys: [] });
  const survey = async (): Promise<unknown> => {
    const problems = new Problems(racing, author.history);
    const events = { onVerified: () => undefined, onPiece: () => undefined };
    const ranges = await surveyHistory(racing, extent!, problems, events);
    return [ranges.map(({ firstIndex, lastIndex }) => [firstIndex, lastIndex]), problems.all.length];
  };
  t.strictSame(await survey(), [[[6, 10]], 0]);
  await t.rejects(drain(point.entries()), { code: 'NOT_FOUND', message: /expired while it was being read/ });
  store.objects.set(store.namesIn('log').at(-1)!, new Uint8Array(3));
  t.strictSame(await survey(), [[[6, 8]], 2], 'damage still is');
});

await t.test('a restore of an early time does not list the log of all later days', async (t) => {
  const store = new MemoryStore();
  const author = new Author(store.repository());
  for (let index = 1; index < 160; index++) {
    if (index % 20 === 1) await author.base(index);
    await author.piece(index + 1, index + 1);
  }
  let lists = 0;
  store.before = (method, name) => void (lists += Number(method === 'list' && name.endsWith('/log/')));
  t.equal(await endOf(new Repository({ store, shown: 'memory', keys: [] }), { index: 10 }), 10);
  t.equal(lists, 2);
});

await t.test('of old copies of large CRDTs, one an hour stays, and the one before a drop', async (t) => {
  const store = new MemoryStore();
  const repository = store.repository();
  const author = new Author(repository);
  const { history } = author;
  await author.base(1);
  const partsByMinute = { 10: 2, 20: 2, 30: 3, 40: 0, 45: 0, 50: 1, 55: 1, 70: 1, 80: 1, 600: 1, 610: 1 };
  for (const [minute, parts] of Object.entries(partsByMinute)) {
    const copy = { takenMs: START_MS + 60_000 * Number(minute), claim: 0, writer: 1 };
    for (let number = 0; number < parts; number++)
      store.objects.set(Parts.nameOf(history, { ...partsOfJournal(copy), number }), new Uint8Array(0));
    store.objects.set(Journals.nameOf(history, copy), new Uint8Array(0));
  }
  for (let round = 0; round < 2; round++)
    await deleteExpired(repository, history, START_MS + 60_000 * 620, DAY_MS);
  const minutesOf = (objects: { takenMs: number }[]): number[] =>
    objects.map(({ takenMs }) => (takenMs - START_MS) / 60_000);
  t.strictSame(minutesOf(await Journals.all(repository, history)), [30, 40, 45, 55, 80, 600, 610]);
  t.strictSame(minutesOf(await Parts.all(repository, history)), [30, 30, 30, 55, 80, 600, 610]);
});
