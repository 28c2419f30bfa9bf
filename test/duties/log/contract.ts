import assert from 'node:assert/strict';
import type { SnapshotMeta } from '../../../lib/core/types.ts';
import { PARITY_SUFFIX } from '../../../lib/log/parity/parity-file.ts';
import { snapshotName } from '../../../lib/log/snapshots/snapshot-format.ts';
import { pageFilePath } from '../../../lib/log/pages/page-directory.ts';
import type { Disk } from '../../../lib/log/disk/disk.ts';
import { type OpenedLogFiles, openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import type { LogStore } from '../../../lib/log/log-store.ts';
import { SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import {
  configOf,
  copiesOf,
  destroyRecord,
  entryOf,
  history,
  type History,
  times,
} from '../support/history.ts';
import { describeVote } from './auditor.ts';
import { SIZES, type StoreUser, type WriteSpec } from './store-user.ts';

const LOG = history(...times(6, 1));
const OTHER = history(1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2);
/** Three of these entries fill a segment. */
const LARGE = history(...times(16, { term: 1, bytes: 4500 }));
const TERM_1: WriteSpec = { hardState: { term: 1, vote: 0 } };
const NO_ENTRIES = { first: 1, last: 0 };

const each = (log: History, first = 1, last = log.length): WriteSpec[] =>
  log.slice(first - 1, last).map((_, i) => ({ entries: [log, first + i, first + i] }));

/** Every kind of write, except for resets. */
const WRITES: readonly WriteSpec[] = [
  TERM_1,
  { hardState: { term: 1, vote: 2 } },
  { entries: [LOG, 1, 1] },
  { entries: [LOG, 2, 6] },
  { hardState: { term: 2, vote: 3 }, entries: [OTHER, 4, 4] },
  { entries: [OTHER, 5, 7] },
  { hardState: { term: 3, vote: 1 } },
];

const metaOf = (log: History, index: number): SnapshotMeta => ({
  ...entryOf(log, index),
  config: configOf([1, 2, 3]),
  configIndex: 0,
});

async function storeSnapshot(user: StoreUser, log: History, index: number): Promise<void> {
  const writer = await user.store.snapshots.create(metaOf(log, index));
  await writer.write(Buffer.from(`the state at ${index}`));
  const committing = writer.commit();
  assert.notEqual(user.store.snapshots.latest?.meta.index, index);
  await committing;
  user.claim('snapshot', index);
}

async function assertEntries(store: LogStore, log: History, first: number, last: number): Promise<void> {
  while (first <= last) {
    const slice = await store.read(first, last, 1 << 20);
    assert.ok(Buffer.concat(log.slice(first - 1, slice.last)).equals(slice.bytes), `entry ${first} differs`);
    first = slice.last + 1;
  }
}

async function assertEnd(store: LogStore, end: object | null, isExact: boolean): Promise<void> {
  const offer = await store.offer(NO_ENTRIES);
  assert.deepEqual([offer.end, offer.isExact], [end, isExact]);
}

/** Writes `LOG`, and opens it again with its third entry destroyed. */
async function damage(user: StoreUser, mark: string | null = null): Promise<void> {
  for (const write of [TERM_1, ...each(LOG)]) await user.write(write);
  await user.store.setQuarantine(mark);
  await user.store.close();
  destroyRecord(user.host.disk, user.host.path, LOG[2]!);
  await user.open();
  assert.notEqual(user.store.recovery.damage, null);
}

/** Lets another process do `work` and be killed in its `nth` sync of this kind. Then opens the store again. */
async function killedIn(
  user: StoreUser,
  [kind, nth]: ['datasync' | 'syncDirectory', number],
  work: (files: OpenedLogFiles, disk: Disk) => void,
): Promise<void> {
  await user.store.close();
  let left = Infinity;
  const disk = new Proxy(user.host.disk, {
    get: (real, name: keyof Disk) => {
      if (name === kind && --left === 0) throw new Error('killed');
      return real[name === 'openDirect' ? 'open' : name].bind(real);
    },
  });
  const files = openLogFiles(disk, user.host.path, { sizes: SIZES, owner: 0 }, false);
  left = nth;
  assert.throws(() => work(files, disk), /killed/);
  await user.open();
}

/** What both implementations of `LogStore` must do. `StoreUser` checks every report and every ack against a power cut. */
export const logContract: readonly DutyCase<StoreUser>[] = [
  ...duty<StoreUser>('sync', {
    async 'each kind of write is durable when it is reported'(user) {
      for (const write of WRITES) await user.write(write);
      await storeSnapshot(user, OTHER, 8);
      await user.write({ resetTo: entryOf(OTHER, 8) });
      await assertEnd(user.store, entryOf(OTHER, 8), true);
      await storeSnapshot(user, OTHER, 10);
      await user.write({
        hardState: { term: 4, vote: 2 },
        resetTo: entryOf(OTHER, 10),
        entries: [OTHER, 11, 11],
      });
      await user.store.close();
      await user.open();
      await user.write({ entries: [OTHER, 12, 12] });
    },
    async 'writes are durable in files that grow, are new or are reused'(user) {
      await user.write(TERM_1, ...each(LARGE, 1, 5));
      await user.write(...each(LARGE, 6, 7));
      for (const write of each(LARGE, 8, 10)) await user.write(write);
      await storeSnapshot(user, LARGE, 9);
      user.store.compact(9);
      for (const write of each(LARGE, 11)) await user.write(write);
      // The store has no idle time here, in which it would extend the new file in advance.
      const longer = history(...times(19, { term: 1, bytes: 4500 }));
      const rolled = user.store.vacuum(true);
      await user.write({ entries: [longer, 17, 19] });
      await rolled;
    },
    async 'a poll reports only durable writes'(user) {
      user.store.announce(false);
      for (const [i, write] of WRITES.entries()) {
        user.append(write);
        await user.host.until('the poll', () => (user.store.poll(), user.durable > i));
      }
    },
    async 'nothing is reported or acknowledged after a failure'(user) {
      await user.write(TERM_1, { entries: [LOG, 1, 2] });
      user.append({ entries: [LOG, 5, 5], ack: 'lent' }, { entries: [LOG, 3, 3], ack: 'lent' });
      await assert.rejects(user.store.setQuarantine('lost'));
      await user.host.until('the failure', () => user.failure !== null);
      await user.store.close();
      assert.deepEqual([user.durable, user.acked], [2, 0]);
    },
  }),
  ...duty<StoreUser>('order', {
    async 'queued writes keep their order, and a close completes them'(user) {
      user.append(...WRITES);
      await assertEntries(user.store, OTHER, 1, 7);
      await user.reported();
      user.append(...each(OTHER, 8));
      await user.store.close();
      user.claimAll();
    },
    async 'a reset follows the writes that were queued before it'(user) {
      await user.write(...WRITES);
      await storeSnapshot(user, OTHER, 5);
      const busy = user.store.setQuarantine(null);
      await user.write(...each(OTHER, 8, 9), { resetTo: entryOf(OTHER, 5) }, ...each(OTHER, 6, 6));
      await assertEntries(user.store, OTHER, 6, 6);
      await busy;
    },
    async 'no request overtakes a write'(user) {
      const { store } = user;
      await user.write(TERM_1);
      const requests = [
        (end: object) => assertEnd(store, end, true),
        () => store.setQuarantine(null),
        () => store.checkFiles(0, false),
        () => store.rebuild({}),
        () => store.vacuum(true),
      ];
      const log = history(...times(2 * requests.length, 1));
      for (const [i, request] of requests.entries()) {
        // The store is busy with the mark while the others arrive.
        const busy = store.setQuarantine(null);
        user.append(...each(log, 2 * i + 1, 2 * i + 2));
        await request(entryOf(log, 2 * i + 2));
        user.claimAll();
        await busy;
      }
    },
    async 'the order holds for more writes than the queue between the threads takes'(user) {
      const log = history(...times(1000, 1));
      user.append(TERM_1, ...each(log));
      await assertEnd(user.store, entryOf(log), true);
      user.claimAll();
    },
  }),
  ...duty<StoreUser>('ack', {
    async 'an ack leaves after its write, with its own term and index'(user) {
      await user.write({ hardState: { term: 7, vote: 0 } });
      for (const write of each(LARGE, 1, 5)) await user.write({ ...write, ack: 'lent' });
      assert.equal(user.acked, user.durable);
      await user.write(...each(LARGE, 6, 9).map((write) => ({ ...write, ack: 'lent' as const })));
    },
    async 'an ack does not leave after a later write has replaced its entry'(user) {
      await user.write(TERM_1);
      const busy = user.store.setQuarantine(null);
      await user.write(
        { entries: [LOG, 1, 6], ack: 'lent' },
        { hardState: { term: 2, vote: 0 }, entries: [OTHER, 4, 4] },
      );
      await user.write({ entries: [OTHER, 5, 5] });
      await busy;
    },
    async 'an ack that cannot be sent is left to the node'(user) {
      await user.write(TERM_1);
      user.store.announce(false);
      await user.write({ entries: [LOG, 1, 1], ack: 'reclaimed' });
      await user.write({ entries: [LOG, 2, 2], ack: 'none' });
      assert.equal(user.acked, 0);
    },
  }),
  ...duty<StoreUser>('recovery', {
    async 'a start syncs what a killed process has left in the kernel'(user) {
      const write = {
        ticket: 1,
        hardState: null,
        resetTo: null,
        first: 1,
        last: 2,
        records: LOG.slice(0, 2),
      };
      await user.write(TERM_1);
      await killedIn(user, ['datasync', 1], ({ engine }) => (engine.write([write]), engine.sync()));
      assert.equal(user.store.recovery.lastIndex, 2);
      await killedIn(user, ['syncDirectory', 1], ({ engine }) =>
        engine.write([{ ...write, first: 3, last: 6, records: LOG.slice(2) }]),
      );
      assert.equal(user.store.recovery.lastIndex, 6);
      const hardState = { term: 2, vote: 3 };
      await killedIn(user, ['datasync', 2], ({ engine }) => {
        engine.write([{ ...write, hardState, first: 0, last: 0, records: [] }]);
        engine.sync();
      });
      user.claim('votes', describeVote(hardState));
      await killedIn(user, ['syncDirectory', 1], (_, disk) => {
        const files = new SnapshotFiles(disk, `${user.host.path}/snapshots`, 0, null);
        files.commit(files.create(metaOf(OTHER, 5)));
      });
      // The snapshot contradicts the log, so the start completes its installation.
      await assertEnd(user.store, entryOf(OTHER, 5), true);
    },
  }),
  ...duty<StoreUser>('mark', {
    async 'the mark is durable when it is confirmed, and hides the end of the log'(user) {
      await user.write(TERM_1, { entries: [LOG, 1, 6] });
      await user.store.setQuarantine('entries are lost');
      user.claim('loss', 'entries');
      await user.write({ hardState: { term: 2, vote: 0 } });
      user.claim('loss', 'entries');
      await assertEnd(user.store, null, false);
      await user.store.setQuarantine(null);
      user.claim('loss', 'none');
    },
    async 'a damaged log stores votes, and is marked before it is replaced'(user) {
      await damage(user);
      await user.write({ hardState: { term: 2, vote: 3 } });
      await user.write({ resetTo: { index: 0, term: 0 }, entries: [LOG, 1, 1] });
      user.claim('loss', 'entries');
      await assertEnd(user.store, null, false);
    },
    async 'the loss of the vote file is remembered, and makes the end uncertain'(user) {
      for (const write of [TERM_1, ...each(LOG)]) await user.write(write);
      await user.store.close();
      user.host.disk.unlink(`${user.host.path}/vote`);
      await user.open();
      user.claim('loss', 'votes');
      await assertEnd(user.store, entryOf(LOG), false);
      await user.store.close();
      destroyRecord(user.host.disk, user.host.path, LOG[2]!);
      await user.open();
      await user.write({ resetTo: { index: 0, term: 0 } });
      user.claim('loss', 'entries');
    },
    async 'a log that is damaged during a quarantine has no known end'(user) {
      await damage(user, 'entries are lost');
      assert.equal(user.store.recovery.ending, undefined);
      await assertEnd(user.store, null, false);
    },
  }),
  ...duty<StoreUser>('repair', {
    async 'a log is rebuilt from its own entries, and is then durable'(user) {
      await damage(user);
      await assertEnd(user.store, entryOf(LOG), true);
      assert.equal(
        (await user.store.rebuild({ from: 3, copies: copiesOf(history(1, 2, 2)) })).recovery,
        null,
      );
      assert.equal(
        (await user.store.rebuild({ from: 2, copies: copiesOf(LOG, 3, 3) })).recovery?.lastIndex,
        6,
      );
      user.rebuilt();
      user.claim('loss', 'none');
      await assertEntries(user.store, LOG, 1, 6);
      await user.write({ hardState: { term: 2, vote: 0 }, entries: [OTHER, 4, 5] });
    },
    async 'a log is rebuilt up to the latest bound, and not before its term is stored'(user) {
      await damage(user);
      await user.store.rebuild({ end: entryOf(LOG) });
      const help = { from: 2, copies: copiesOf(OTHER), end: entryOf(OTHER, 6) };
      assert.equal((await user.store.rebuild(help)).recovery, null);
      await user.write({ hardState: { term: 2, vote: 0 } });
      assert.equal((await user.store.rebuild(help)).recovery?.lastIndex, 6);
      user.rebuilt();
      await assertEntries(user.store, OTHER, 1, 6);
    },
  }),
  ...duty<StoreUser>('snapshot file', {
    async 'a snapshot is durable also if its parity cannot be written'(user) {
      user.host.disk.mkdir(`${user.host.path}/snapshots/${snapshotName(3, 1)}${PARITY_SUFFIX}.tmp`);
      await storeSnapshot(user, LOG, 3);
      assert.notEqual(user.store.snapshots.parityFault, null);
    },
    async 'the page files of a received snapshot are durable with it'(user) {
      const { disk, path } = user.host;
      disk.mkdir(`${path}/pages`);
      // A file that is declared damaged is stored as it comes, so any content will do.
      const incoming = {
        afterBytes: 5,
        pages: [{ number: 1, slot: 1, seed: 1, bytes: 4096 }],
        damagedSlots: [1],
      };
      const writer = await user.store.snapshots.create(metaOf(LOG, 3), incoming);
      await writer.write(Buffer.from(`state${'pages'.padEnd(4096)}`));
      await writer.commit();
      user.host.claim([{ file: pageFilePath(path, 1), beginsWith: 'pages' }]);
    },
    async 'a snapshot counts when it is durable and verified, and compaction keeps what follows it'(user) {
      await user.write(TERM_1, ...each(LARGE, 1, 12));
      const wrong = await user.store.snapshots.create(metaOf(LARGE, 12));
      await assert.rejects(wrong.commit('0'.repeat(64)), { code: 'SNAPSHOT_DAMAGED' });
      user.claim('snapshot', 0);
      const older = await user.store.snapshots.create(metaOf(LARGE, 2));
      for (const index of [5, 6, 7]) {
        await storeSnapshot(user, LARGE, index);
        user.store.compact(index);
        await user.write(...each(LARGE, index + 8, index + 8));
        await assertEntries(user.store, LARGE, index + 1, index + 8);
      }
      await older.commit();
      assert.equal(user.store.snapshots.latest?.meta.index, 7);
      await user.store.close();
      user.claimAll();
      user.claim('snapshot', 7);
    },
  }),
];
