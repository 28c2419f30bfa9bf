// @shares-process
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs';
import { inspect } from 'node:util';
import t, { type Test } from '../../../support/tap.ts';
import type { BackupSettings } from '../../../../lib/backup/backup-settings.ts';
import { listExtents } from '../../../../lib/backup/choose-history.ts';
import { Claims } from '../../../../lib/backup/claims.ts';
import { findRestorePoint } from '../../../../lib/backup/restore-point.ts';
import type { BackupStore } from '../../../../lib/backup/stores/backup-store.ts';
import { Client, type Logger, RaftNode } from '../../../../lib/index.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { KEY, MemoryStore, OTHER_KEY } from '../../../backup/support/memory-store.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { startOnFiles } from '../../../support/cluster/one-node.ts';

interface Running {
  readonly node: RaftNode;
  readonly client: Client;
  readonly close: () => Promise<void>;
}

async function start(t: Test, dataDir: string, backupTo: BackupSettings, logger?: Logger): Promise<Running> {
  const node = await startOnFiles(t, { dataDir, logger, backupTo: { intervalMs: 10, ...backupTo } });
  const client = Client.local(node);
  const close = (): Promise<void> => client.close().then(() => node.close());
  t.teardown(close);
  await node.ready();
  return { node, client, close };
}

function shipped({ node }: Running): Promise<unknown> {
  const index = node.status().commitIndex;
  return until('the backup', () => node.metrics().backup!.shippedIndex >= index);
}

await t.test('a node without a lasting disk', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  const settings = (): BackupSettings => ({
    store: new MemoryStore(store.objects),
    key: KEY,
    restoreIfEmpty: true,
  });
  const first = await start(t, `${dir}/1`, settings());
  await first.client.map('orders').put('a', 1);
  await first.client.merged.counter('views').add(5);
  const firstId = await first.client.queue('mails').push('hello');
  await first.close();

  const second = await start(t, `${dir}/2`, settings());
  t.equal(second.node.clusterId, first.node.clusterId);
  t.equal(await second.client.map('orders').get('a'), 1, 'close has shipped the rest');
  t.equal(await second.client.merged.counter('views').get(), 5);
  t.ok((await second.client.queue('mails').push('again')) > firstId + 1e9, 'ids skip ahead');
  await shipped(second);
  t.equal(store.namesIn('bases').length, 1, 'it continues the history');

  await t.rejects(start(t, `${dir}/3`, { ...settings(), key: OTHER_KEY }), { code: 'WRONG_KEY' });
  t.equal(second.node.failure, null, 'a node that cannot restore does not take over');

  let acknowledged = 0;
  const writing = (async () => {
    for (;;)
      await second.client
        .map('orders')
        .put('last', acknowledged + 1)
        .then(() => acknowledged++);
  })().catch(() => undefined);
  await until('the first write of the overlap', () => acknowledged > 0);
  const third = await start(t, `${dir}/3`, settings());
  t.equal(second.node.failure?.code, 'SUPERSEDED');
  await second.close();
  await writing;
  t.ok(
    ((await third.client.map('orders').get('last')) as number) >= acknowledged,
    'an overlap loses nothing',
  );
  await t.rejects(
    start(t, `${dir}/2`, settings()),
    { code: 'SUPERSEDED' },
    'and the old one does not come back',
  );
  await third.close();
  t.equal(
    await (await start(t, `${dir}/3`, settings())).client.map('orders').get('a'),
    1,
    'its own directory serves',
  );
});

await t.test(
  'a store that does not answer is not an empty one, and one that ignores conditions is refused',
  async (t) => {
    const dir = testDir(t);
    const down = new MemoryStore();
    down.before = () => Promise.reject(Object.assign(new Error('refused'), { request: 'secret' }));
    const mounted = { url: `${dir}/mount`, restoreIfEmpty: true };
    mkdirSync(`${dir}/mount/histories`, { recursive: true });
    const first = await start(t, `${dir}/first`, mounted);
    await first.client.map('orders').put('a', 1);
    await first.close();
    renameSync(`${dir}/mount`, `${dir}/volume`);
    mkdirSync(`${dir}/mount`);
    const [failure, unmounted] = await Promise.all(
      [{ store: down, restoreIfEmpty: true }, mounted].map((settings, i) =>
        start(t, `${dir}/${i + 1}`, settings).catch((error: unknown) => error),
      ),
    );
    t.match(unmounted, { code: 'BACKUP_UNAVAILABLE', message: /may not be mounted.* create .*histories/ });
    t.strictSame([readdirSync(`${dir}/mount`), existsSync(`${dir}/2/identity`)], [[], false]);
    renameSync(`${dir}/volume/histories`, `${dir}/mount/histories`);
    t.equal(await (await start(t, `${dir}/2`, mounted)).client.map('orders').get('a'), 1);
    t.match(failure, { code: 'BACKUP_UNAVAILABLE' });
    t.notMatch(inspect(failure), /secret/);
    const store = new MemoryStore();
    const careless: BackupStore = Object.assign(store, {
      create: (name: string, bytes: Uint8Array) => store.put(name, bytes).then(() => true),
    });
    await t.rejects(start(t, `${dir}/1`, { store: careless, restoreIfEmpty: true }), { code: 'UNSUPPORTED' });
  },
);

await t.test(
  'objects that are deleted neither make a node begin empty, nor stop the one with the data',
  async (t) => {
    const dir = testDir(t);
    const store = new MemoryStore();
    const settings = { store, restoreIfEmpty: true };
    const remove = (names: string[]): void => names.forEach((name) => store.objects.delete(name));
    const first = await start(t, `${dir}/1`, settings);
    await shipped(first);
    for (const value of [1, 2, 3]) {
      await first.client.map('orders').put('a', value);
      await shipped(first);
    }
    remove([store.namesIn('log').at(-2)!]);
    await t.rejects(start(t, `${dir}/2`, settings), {
      code: 'BACKUP_DAMAGED',
      message: /are missing.*cordwood restore --id/,
    });
    remove(store.namesIn('bases'));
    await t.rejects(start(t, `${dir}/2`, settings), { code: 'BACKUP_DAMAGED', message: /no base/ });
    t.equal(first.node.failure, null);
    await first.close();
    const second = await start(t, `${dir}/2`, settings);
    t.equal(await second.client.map('orders').get('a'), 3, 'close has shipped a new base');
    for (const value of [4, 5]) {
      await second.client.map('orders').put('a', value);
      await shipped(second);
    }
    remove([store.namesIn('log').at(-2)!]);
    await second.close();
    t.ok(await findRestorePoint(store.repository(), {}), 'also for a hole in the log');
    remove([...store.namesIn('bases'), ...store.namesIn('log')]);
    await t.rejects(start(t, `${dir}/3`, settings), { code: 'BACKUP_DAMAGED', message: /no base/ });
  },
);

await t.test('a node that continues serving ships a base when another has reported damage', async (t) => {
  const store = new MemoryStore();
  const reasons: unknown[] = [];
  const note = ({ why }: { why?: unknown }): void => void reasons.push(why);
  const logger = { debug: note, info: note, warn: note, error: note };
  const running = await start(t, testDir(t), { store, restoreIfEmpty: true, keepMs: 1000 }, logger);
  await shipped(running);
  const claims = new Claims(store.repository());
  for (const count of [1, 2]) {
    await until(`base ${count} for a report`, async () => {
      // A base that is due anyway settles a report, too.
      const [extent] = await listExtents(store.repository());
      await claims.reportDamage((await claims.latest())!, extent!.bases.at(-1)!);
      return reasons.filter((why) => why === 'another node could not read the backup').length >= count;
    });
  }
  t.equal(running.node.failure, null);
});

await t.test('an altered object does not stop the node with the data, which replaces it', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  const settings = { store, restoreIfEmpty: true };
  const first = await start(t, `${dir}/1`, settings);
  await shipped(first);
  const indexes: number[] = [];
  for (const value of [1, 2, 3]) {
    await first.client.map('orders').put('a', value);
    await shipped(first);
    indexes.push(first.node.metrics().backup!.shippedIndex);
  }
  const name = store.namesIn('log').at(-2)!;
  store.objects.set(name, store.objects.get(name)!.subarray(0, -1));
  const { end } = await findRestorePoint(store.repository(), { index: indexes[0]! });
  t.equal(end.index, indexes[0], 'the state right before it can be restored');
  await t.rejects(start(t, `${dir}/2`, settings), {
    code: 'BACKUP_DAMAGED',
    message: /modified.*shut it down cleanly/,
  });
  await first.client.map('orders').put('a', 4);
  t.equal(first.node.failure, null);
  await first.close();
  t.equal(await (await start(t, `${dir}/2`, settings)).client.map('orders').get('a'), 4);
});

await t.test('a copy of the directory that starts first does not take over the history', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  const original = await start(t, `${dir}/original`, { store });
  await original.client.map('orders').put('a', 1);
  await original.close();
  cpSync(`${dir}/original`, `${dir}/copy`, { recursive: true });
  const copy = await start(t, `${dir}/copy`, { store });
  for (let i = 0; i < 5; i++) await copy.client.map('orders').put('a', 'staging');
  await copy.close();
  const again = await start(t, `${dir}/original`, { store });
  await again.client.map('orders').put('a', 2);
  await shipped(again);
  const point = await findRestorePoint(store.repository(), {});
  t.equal(point.history.name, again.node.metrics().backup!.history);
  t.equal(point.passedOver.length, 1);
  await again.close();
  const diskless = { store, restoreIfEmpty: true };
  await t.rejects(start(t, `${dir}/empty`, diskless), { code: 'CONFLICT', message: /move the folders/ });
  for (const name of store.objects.keys())
    if (name.startsWith(point.passedOver[0]!.history.folder)) store.objects.delete(name);
  t.equal(await (await start(t, `${dir}/empty`, diskless)).client.map('orders').get('a'), 2);
});

await t.test('a history is not chosen because it has run for days after another', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  const original = await start(t, `${dir}/original`, { store });
  await original.client.map('orders').put('a', 1);
  await shipped(original);
  await original.close();
  const runtime = { ...systemRuntime, wallNow: () => Date.now() + 5 * 86_400_000 };
  const backupTo = { store, waitForRestore: false, intervalMs: 10 };
  const empty = await startOnFiles(t, { dataDir: `${dir}/empty`, backupTo, runtime });
  await until('the second history', async () => (await listExtents(store.repository())).length === 2);
  await empty.close();
  await t.rejects(start(t, `${dir}/diskless`, { store, restoreIfEmpty: true }), {
    code: 'CONFLICT',
    message: /began without the earlier data.*move the folders/,
  });
  t.equal(await new Claims(store.repository()).latest(), null, 'it has not taken over the backup');
});

await t.test('wrong settings are refused, and repeat no secret', async (t) => {
  const dataDir = testDir(t);
  const store = new MemoryStore();
  const wrong: [unknown, RegExp][] = [
    ['s3://id:hunter2@bucket/path', /a URL with a user or password.*AWS variables/],
    ['s3://bucket/path?secret=hunter2', /a query parameter other than/],
    ['ftp://hunter2/path', /s3:\/\/bucket\/path or a directory/],
    [`${dataDir}/backup`, /outside the data directory/],
    [{ store, key: 'hunter2' }, /line 1 of backupTo.key/],
    [{ store, keyFile: 'hunter2' }, /key file/],
    [{ store, keep: 5 }, /did you mean backupTo.keepMs/],
    [{}, /either url or store/],
  ];
  for (const [backupTo, message] of wrong) {
    const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir, backupTo: backupTo as string };
    const error: unknown = await RaftNode.start(options).catch((thrown: unknown) => thrown);
    t.match(error, { code: 'BAD_OPTION', message });
    t.notMatch(inspect(error), /hunter2/);
  }
  const backupTo = { store, restoreIfEmpty: true };
  await t.rejects(
    RaftNode.start({ id: 1, cluster: ['127.0.0.1:1', '127.0.0.1:2'], dataDir, backupTo }),
    /single node/,
  );
});
