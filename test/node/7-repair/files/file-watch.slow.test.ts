// @shares-process
// What the simulator's mishaps cannot show: real descriptors, whole folders, and clients over TCP.
import fs from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { startServer } from '../../../../lib/built-in/server.ts';
import { claimAlone } from '../../../../lib/log/directory-lock/lock-claim.ts';
import { journalSnapshotMeta } from '../../../../lib/log/journal-format.ts';
import { RemoteSnapshots } from '../../../../lib/log/snapshots/remote-snapshots.ts';
import { FileWatch } from '../../../../lib/node/7-repair/files/file-watch.ts';
import { silent } from '../../../../lib/util/logger.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { copyAsKilled, fillStock, itemOf, saveInPages } from '../../support/damaged-directory.ts';

const all = ['log', 'snapshots', 'vote', 'identity', 'identity.parity', 'merged'];

async function singleNode(t: Test) {
  const dataDir = `${testDir(t)}/data`;
  const [peerPort, port] = await freePorts(2);
  // The election timeout limits how long a stop waits for the disk.
  const options = {
    id: 1,
    cluster: [`127.0.0.1:${peerPort}`],
    dataDir,
    logger: silent,
    electionTimeoutMs: 10_000,
  };
  const watches = new Set<FileWatch>();
  const { turn } = FileWatch.prototype;
  t.capture(FileWatch.prototype, 'turn', function (this: FileWatch) {
    watches.add(this);
    turn.call(this);
  });
  return {
    /** Checks the files now. No check is under way when this resolves. */
    check: (): Promise<void> => [...watches].at(-1)!.checkNow(false),
    dataDir,
    port: port!,
    remove: (...names: string[]): void => {
      for (const name of names) {
        // The node's threads could add a file to a folder that is being emptied.
        fs.renameSync(`${dataDir}/${name}`, `${dataDir}-deleted`);
        fs.rmSync(`${dataDir}-deleted`, { recursive: true, maxRetries: 5 });
      }
    },
    use: async <T>(action: (client: Client, node: RaftNode) => Promise<T>): Promise<T> => {
      const node = await RaftNode.start(options);
      // The first CRDT write starts a thread, which takes half a second of CPU: longer than the default on a busy host.
      const client = Client.local(node, { timeoutMs: 60_000 });
      return action(client, node).finally(() => client.close().finally(() => node.close()));
    },
  };
}

const add = (client: Client): Promise<unknown[]> =>
  Promise.all([client.counter('c').add(1), client.merged.counter('c').add(1)]);

t.test('a node writes deleted files and folders again: while it runs, and when it stops', async (t) => {
  const { check, dataDir, remove, use } = await singleNode(t);
  const hasSnapshot = (folder: string): boolean =>
    fs.existsSync(folder) && fs.readdirSync(folder).some((name) => name.endsWith('.snap.parity'));
  await use(async (client) => {
    await add(client);
    await check();
    remove(...all);
    await until('new files', () =>
      [`${dataDir}/snapshots`, `${dataDir}/merged/snapshots`].every(hasSnapshot),
    );
    await add(client);
  });
  await use(async (client, node) => {
    await node.ready();
    await check();
    // The journal has not opened its segment yet.
    remove('merged/log');
    t.strictSame(await add(client), [3, 3]);
    await check();
    remove(...all);
    await node.close({ transfer: false });
    t.equal(node.failure, null);
  });
  t.strictSame(await use(add), [4, 4]);

  fs.renameSync(`${dataDir}/merged`, `${dataDir}/aside`);
  await t.rejects(use(add), { code: 'LOG_DAMAGED', message: /merged.*Put the files back/ });
  fs.renameSync(`${dataDir}/aside`, `${dataDir}/merged`);
  await use(async (client, node) => {
    t.strictSame(await add(client), [5, 5]);
    await check();
    fs.renameSync(dataDir, `${dataDir}-moved`);
    await node.close();
    t.match(node.failure, { code: 'LOG_FAILED' });
    t.notOk(fs.existsSync(dataDir));
  });
});

t.test(
  'a node fills its directory again after `rm -r dir/*`, but not another one in its place',
  async (t) => {
    const { check, dataDir, remove, use } = await singleNode(t);
    const empty = (): void => remove(...fs.readdirSync(dataDir));
    await use(async (client, node) => {
      await add(client);
      await check();
      empty();
      await check();
      await until('a new snapshot', () => node.status().snapshotIndex > 0);
      t.strictSame(await add(client), [2, 2]);
      await t.rejects(claimAlone(dataDir), { code: 'DIRECTORY_LOCKED' });
      await node.close();
      t.equal(node.failure, null);
    });
    await use(async (client, node) => {
      await client.counter('c').get();
      await check();
      empty();
      // The journal has not opened its segment yet.
      t.equal(await client.merged.counter('c').add(1), 3);
      await node.close();
      t.equal(node.failure, null);
    });
    await use(async (client, node) => {
      t.strictSame(await add(client), [3, 4]);
      await check();
      fs.renameSync(dataDir, `${dataDir}-moved`);
      fs.mkdirSync(dataDir);
      await node.close();
      t.match(node.failure, { code: 'LOG_FAILED', message: /moved/ });
      t.notOk(fs.existsSync(`${dataDir}/identity`));
    });
  },
);

for (const owner of ['journal', 'main state'])
  for (const moment of ['before', 'after'])
    t.test(
      `a stop saves all if files go just ${moment} the commit of a snapshot of the ${owner}`,
      async (t) => {
        const { check, remove, use } = await singleNode(t);
        const isJournal = owner === 'journal';
        const folders = isJournal ? ['merged'] : ['log', 'snapshots'];
        let isHit = false;
        const { create } = RemoteSnapshots.prototype;
        const createAndHit: typeof create = async function (this: RemoteSnapshots, meta, incoming) {
          const writer = await create.call(this, meta, incoming);
          if (isHit || isDeepStrictEqual(meta, journalSnapshotMeta(meta.index)) !== isJournal) return writer;
          return {
            ...writer,
            commit: async (...args) => {
              isHit = true;
              if (moment === 'before') remove(...folders);
              const snapshot = await writer.commit(...args);
              if (moment === 'after') remove(...folders);
              return snapshot;
            },
          };
        };
        t.capture(RemoteSnapshots.prototype, 'create', createAndHit);
        await use(async (client, node) => {
          await add(client);
          await check();
          remove(...folders);
          await node.close({ transfer: false });
          t.ok(isHit);
          t.equal(node.failure, null);
        });
        t.strictSame(await use(add), [2, 2]);
      },
    );

t.test('a stop writes no snapshot into a directory that has taken the place of its own', async (t) => {
  const { check, dataDir, use } = await singleNode(t);
  await use(async (client, node) => {
    await fillStock(client);
    await saveInPages(node);
    await client.map('stock').put(itemOf(0), 'sold');
    await check();
    fs.renameSync(dataDir, `${dataDir}-moved`);
    fs.cpSync(`${dataDir}-moved/pages`, `${dataDir}/pages`, { recursive: true });
    fs.mkdirSync(`${dataDir}/snapshots`);
    await node.close();
    t.strictSame(fs.readdirSync(`${dataDir}/snapshots`), []);
  });
});

t.test('page files that a copy has left empty are given up only on request', async (t) => {
  const { dataDir, remove, use } = await singleNode(t);
  await use(async (client, node) => {
    await fillStock(client);
    await saveInPages(node);
    await client.admin.vacuum();
    copyAsKilled(dataDir, `${dataDir}-copy`);
  });
  remove('');
  fs.renameSync(`${dataDir}-copy`, dataDir);
  for (const name of fs.readdirSync(`${dataDir}/pages`))
    if (name.endsWith('.pages')) fs.truncateSync(`${dataDir}/pages/${name}`);
  const start = (): Promise<unknown> => use((_, node) => node.ready());
  const refusal = { code: 'LOG_DAMAGED', message: /pages-gone/ };
  await t.rejects(start(), refusal);
  fs.writeFileSync(`${dataDir}/damaged`, 'format 1\n9999\n');
  await t.rejects(start(), refusal, 'known damage in another file is no excuse');
  fs.writeFileSync(`${dataDir}/pages-gone`, '');
  await t.resolves(start());
  await t.resolves(start(), 'one request is enough');
});

t.test('a lone replica warns if its directory is gone, before it starts a new cluster', async (t) => {
  const dataDir = testDir(t);
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_: object, message: string) => void warnings.push(message) };
  const run = async (): Promise<boolean> => {
    const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir, logger });
    await until('the note', () =>
      fs.readFileSync(`${dataDir}/places/1/note`, 'utf8').includes('incarnation'),
    );
    await node.close();
    return warnings.some((message) => message.includes('once held data'));
  };
  t.notOk(await run());
  fs.rmSync(`${dataDir}/1`, { recursive: true });
  t.ok(await run());
});

t.test('a client warns of a cluster that has gone back in time, and not of a restart', async (t) => {
  const { dataDir, port, remove, use } = await singleNode(t);
  const codes: string[] = [];
  t.capture(process, 'emitWarning', (_: string, { code }: { code: string }) => codes.push(code));
  let remote: Client | undefined;
  t.teardown(() => remote?.close());
  const serve = (writes: number): Promise<unknown> =>
    use(async (local, node) => {
      for (let i = 0; i < writes; i++) await local.counter('c').add(1);
      const server = await startServer({ node, listen: { port } });
      remote ??= await Client.connect({ addresses: [`127.0.0.1:${port}`] });
      return remote
        .counter('c')
        .get()
        .finally(() => server.close());
    });
  await serve(1);
  fs.cpSync(dataDir, `${dataDir}-older`, { recursive: true });
  t.equal(await serve(1), 2);
  t.strictSame(codes, []);
  remove('');
  fs.renameSync(`${dataDir}-older`, dataDir);
  // By the time the client is back, the log is longer than it ever was.
  t.equal(await serve(10), 11);
  t.strictSame(codes, ['CORDWOOD_WENT_BACK']);
});
