// @shares-process
import { existsSync, readdirSync } from 'node:fs';
import t from '../../support/tap.ts';
import { isWorthPaging, writePagedBase } from '../../../lib/restore/cluster/paged-base.ts';
import { findRestorePoint } from '../../../lib/backup/restore-point.ts';
import { SERVICES } from '../../../lib/built-in/services.ts';
import { builtInMachine, Client, collection, defineMachine, RaftNode } from '../../../lib/index.ts';
import { streamNewDirectory } from '../../../lib/log/directory/new-directory.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { Restoration } from '../../../lib/machine/sessions/restoration.ts';
import { beginningAt } from '../../../lib/node/optional/backup/restored-log.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const members = [{ id: 1, peerAddress: '127.0.0.1:0' }];
const valueOf = (n: number): Buffer => Buffer.alloc(100_000, n);
/** More than the cache holds. */
const NUMBERS = Array.from({ length: 400 }, (_, n) => n);

async function run(
  options: Partial<NodeOptions>,
  work: (client: Client, node: RaftNode) => Promise<unknown>,
) {
  await using node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: '', ...options });
  await using client = Client.local(node);
  await node.ready();
  await work(client, node);
}

const shipped = (node: RaftNode): Promise<unknown> =>
  until('a base', () => node.metrics().backup!.shippedIndex > 0);

await t.test('a base that is restored as page files has everything, and the log follows it', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  await run({ dataDir: `${dir}/old` }, async (client) => {
    await Promise.all(NUMBERS.map((n) => client.map('m').put(`${n}`, valueOf(n))));
    await Promise.all([client.stack('s').push(1), client.queue('q').push('job'), client.counter('c').add(3)]);
  });
  await run({ dataDir: `${dir}/old`, backupTo: { store } }, async (client, node) => {
    await shipped(node);
    await client.counter('c').add(4);
  });
  const owner = SERVICES.find(({ journal }) => journal !== undefined)?.journal ?? null;
  const restore = async (directory: string): Promise<unknown> => {
    const point = await findRestorePoint(store.repository(), {});
    t.strictSame([isWorthPaging(point, 1), isWorthPaging(point)], [true, false]);
    const about = { ...point.base.about, memoryBytes: 1 << 30 };
    t.notOk(
      isWorthPaging({ ...point, base: { ...point.base, about } }, 1),
      'unless much must stay in memory',
    );
    const successor = { members, restoration: Restoration.skipsIds };
    const beginning = beginningAt(point, successor, { owner, writeBase: writePagedBase });
    return streamNewDirectory(
      new NodeDisk(),
      directory,
      { clusterId: 'new', origin: 'a backup', nodeId: 1, members },
      beginning,
    );
  };
  await restore(`${dir}/new`);
  t.ok(readdirSync(`${dir}/new/pages`).length > 0);
  await run({ dataDir: `${dir}/new` }, async (client) => {
    const values = await Promise.all(NUMBERS.map((n) => client.map('m').get(`${n}`)));
    t.ok(values.every((value, n) => valueOf(n).equals(value as Buffer)));
    const others = [client.stack('s').pop(), client.counter('c').get(), client.queue('q').take()];
    t.match(await Promise.all(others), [1, 7, { value: 'job' }]);
  });

  store.objects.delete(store.namesIn('parts').at(-1)!);
  await t.rejects(restore(`${dir}/cut`), { code: 'BACKUP_DAMAGED', message: /is missing/ });
  t.notOk(existsSync(`${dir}/cut`));
});

await t.test("a base with a user's part is left to the node", async (t) => {
  const store = new MemoryStore();
  const part = defineMachine({
    name: 'own',
    collections: { all: collection() },
    commands: { no: () => null },
  });
  const machine = builtInMachine({ parts: [part] });
  await run({ dataDir: testDir(t), machine, backupTo: { store } }, (_, node) => shipped(node));
  t.notOk(isWorthPaging(await findRestorePoint(store.repository(), {}), 0));
});
