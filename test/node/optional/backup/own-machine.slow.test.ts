// @shares-process
// A restore replays old commands with today's code.
import { rmSync } from 'node:fs';
import t, { type Test } from '../../../support/tap.ts';
import { findRestorePoint } from '../../../../lib/backup/restore-point.ts';
import { Client, collection, defineMachine, type StateMachine } from '../../../../lib/index.ts';
import { streamNewDirectory } from '../../../../lib/log/directory/new-directory.ts';
import { NodeDisk } from '../../../../lib/log/disk/node-disk.ts';
import { Restoration } from '../../../../lib/machine/sessions/restoration.ts';
import { beginningAt } from '../../../../lib/node/optional/backup/restored-log.ts';
import type { NodeOptions } from '../../../../lib/node/0-base/options/node-options.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { MemoryStore } from '../../../backup/support/memory-store.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';
import { startOnFiles } from '../../../support/cluster/one-node.ts';

/** Only what it writes depends on `fee`, and not what it answers. */
const shop = (fee: (version: number) => number, version = 1): StateMachine =>
  defineMachine({
    name: 'shop',
    version,
    oldestVersion: 1,
    collections: { orders: collection<number>() },
    commands: {
      order: ({ orders }, id: string, meta) => void orders.set(id, 100 + fee(meta.version)),
    },
    queries: { cents: ({ orders }, id: string) => orders.get(id) },
  });

async function start(t: Test, dataDir: string, machine: StateMachine, more: Partial<NodeOptions> = {}) {
  const node = await startOnFiles(t, { dataDir, machine, ...more });
  const client = Client.local(node);
  const close = (): Promise<void> => client.close().then(() => node.close());
  t.teardown(close);
  await node.ready();
  const shipped = async (): Promise<number> => {
    const index = node.status().commitIndex;
    await until('the backup', () => node.metrics().backup!.shippedIndex >= index);
    return index;
  };
  const order = (id: string): Promise<unknown> => client.send(['order', id]);
  const cents = (id: string): Promise<unknown> => client.ask(['cents', id]);
  return { node, close, shipped, order, cents };
}

/** Resolves to the warnings. */
async function restore(store: MemoryStore, directory: string, index?: number): Promise<string[]> {
  const point = await findRestorePoint(store.repository(), { index });
  const members = [{ id: 1, peerAddress: '127.0.0.1:0' }];
  const warnings: string[] = [];
  const steps = { owner: null, warn: (text: string) => void warnings.push(text) };
  const beginning = beginningAt(point, { members, restoration: Restoration.skipsIds }, steps);
  await streamNewDirectory(
    new NodeDisk(),
    directory,
    { clusterId: 'new', nodeId: 1, members, origin: 'a backup' },
    beginning,
  );
  return warnings;
}

function places(t: Test) {
  const store = new MemoryStore();
  return { dir: testDir(t), store, ships: { backupTo: { store, intervalMs: 10 } } };
}

await t.test(
  'code that replays differently does not start, at whichever entry the restore ends',
  async (t) => {
    const { dir, ships, store } = places(t);
    const old = await start(
      t,
      `${dir}/old`,
      shop(() => 1),
      ships,
    );
    await old.shipped();
    store.before = () => Promise.reject(new Error('it answers 503'));
    await old.order('a');
    await old.order('b');
    const index = old.node.status().commitIndex;
    await old.order('c');
    old.node.snapshot();
    await until('a snapshot', () => old.node.status().snapshotIndex > index);
    store.before = () => undefined;
    await old.close();

    t.strictSame(await restore(store, `${dir}/new`, index), []);
    for (let i = 0; i < 2; i++)
      await t.rejects(
        start(
          t,
          `${dir}/new`,
          shop(() => 2),
        ),
        {
          code: 'INCOMPATIBLE_VERSION',
          message:
            /"order" \(change 1 of entry \d+\).*key "a" of "orders".*code that ran at the restored point in time/,
        },
      );
    await (
      await start(
        t,
        `${dir}/new`,
        shop(() => 1),
      )
    ).close();
    const { cents } = await start(
      t,
      `${dir}/new`,
      shop(() => 2),
    );
    t.strictSame([await cents('b'), await cents('c')], [101, null], 'the advice leads to the old state');
  },
);

await t.test('a version begins with a base, so the next release needs no old behaviour', async (t) => {
  const { dir, ships, store } = places(t);
  const first = await start(
    t,
    `${dir}/old`,
    shop(() => 1),
    ships,
  );
  await first.shipped();
  await first.order('a');
  await first.close();
  const second = await start(
    t,
    `${dir}/old`,
    shop((version) => version, 2),
    { ...ships, holdVersion: true },
  );
  await until('a base for code that may have changed', () => store.namesIn('bases').length === 2);
  await second.order('b');
  await using admin = Client.local(second.node);
  await admin.admin.activateFeatures();
  await until('a base for the version', () => store.namesIn('bases').length === 3);
  await second.order('c');
  await second.shipped();

  await restore(store, `${dir}/new`);
  const { cents } = await start(
    t,
    `${dir}/new`,
    shop(() => 2, 2),
  );
  t.strictSame(await Promise.all(['a', 'b', 'c'].map(cents)), [101, 101, 102]);
  t.equal(store.namesIn('bases').length, 3);
});

await t.test('a node without a lasting disk can be replaced by one with other code', async (t) => {
  const { dir, store } = places(t);
  const ships = { backupTo: { store, intervalMs: 10, restoreIfEmpty: true } };
  const first = await start(
    t,
    `${dir}/1`,
    shop(() => 1),
    ships,
  );
  await first.shipped();
  await first.order('a');
  const second = await start(
    t,
    `${dir}/2`,
    shop(() => 2),
    ships,
  );
  await second.order('b');
  await second.close();
  const { cents } = await start(
    t,
    `${dir}/3`,
    shop(() => 3),
    ships,
  );
  t.strictSame([await cents('a'), await cents('b')], [101, 102]);
});

await t.test('one whose predecessor has left no last base says how to continue', async (t) => {
  const { dir, store } = places(t);
  const backupTo = { store, intervalMs: 10, restoreIfEmpty: true };
  const first = await start(
    t,
    `${dir}/1`,
    shop(() => 1),
    { backupTo },
  );
  await first.shipped();
  await first.order('a');
  await first.close();
  for (const name of store.namesIn('bases').slice(1)) store.objects.delete(name);
  const objects = new Map(store.objects);
  await t.rejects(
    start(
      t,
      `${dir}/2`,
      shop(() => 2),
      { backupTo },
    ),
    {
      code: 'INCOMPATIBLE_VERSION',
      message: /Deploy the code that ran before.*acceptOtherReplay/,
    },
  );
  const accepting = { ...backupTo, store: new MemoryStore(objects), acceptOtherReplay: true };
  t.equal(
    await (
      await start(
        t,
        `${dir}/3`,
        shop(() => 2),
        { backupTo: accepting },
      )
    ).cents('a'),
    102,
  );
});

await t.test('a restore says so if the answers were lost before they were shipped', async (t) => {
  const { dir, ships, store } = places(t);
  const old = await start(
    t,
    `${dir}/old`,
    shop(() => 1),
    ships,
  );
  await old.shipped();
  rmSync(`${dir}/old/answers`, { recursive: true });
  await old.order('a');
  await old.shipped();
  t.match(await restore(store, `${dir}/new`), [/lacks the answers to \d+ of its entries/]);
});

await t.test(
  'frequent snapshots ship no further base, and an entry before them can still be restored',
  async (t) => {
    const { dir, ships, store } = places(t);
    let workMs = 0;
    const slowFee = (): number => {
      workMs += 400;
      return 1;
    };
    const runtime = { ...systemRuntime, now: () => systemRuntime.now() + workMs, waitedMs: () => 0 };
    const old = await start(t, `${dir}/old`, shop(slowFee), { ...ships, runtime });
    await old.shipped();
    const { baseMs, history } = old.node.metrics().backup!;
    await old.order('before');
    const index = old.node.status().commitIndex;
    await until('three snapshots', async () => {
      await old.order('after');
      return old.node.metrics().snapshots.taken >= 3;
    });
    await old.shipped();
    t.hasStrict(old.node.metrics().backup, { baseMs, history });
    await old.close();

    t.strictSame(await restore(store, `${dir}/new`, index), []);
    const restored = await start(
      t,
      `${dir}/new`,
      shop(() => 1),
    );
    t.strictSame([await restored.cents('before'), (await restored.cents('after')) ?? null], [101, null]);
  },
);
