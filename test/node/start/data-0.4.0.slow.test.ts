// What has a new format in version 0.4.0 still opens, as that version wrote it.
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { beganEmpty, type Extent, listExtents } from '../../../lib/backup/choose-history.ts';
import { wallTimeOf } from '../../../lib/backup/wall-times.ts';
import { inspectDirectory } from '../../../lib/log/directory/inspect-directory.ts';
import { ownerOf } from '../../../lib/log/directory-layout.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { ageMarkPath, hasJournalMark, readAgeMark } from '../../../lib/log/recovery/age-mark.ts';
import { VoteFile } from '../../../lib/log/recovery/vote-file.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { unpack } from '../support/packed-files.ts';
import { ORDER, orderCode, PLACES, withNode } from '../support/story-0.4.0.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const dir = testDir(t);
unpack('data-0.4.0', dir);

t.test('a directory of a node that was killed', async (t) => {
  const [disk, path] = [new NodeDisk(), `${dir}/killed`];
  const { identity, problems } = inspectDirectory(disk, path);
  t.strictSame(problems, []);
  const votes = VoteFile.open(disk, path, ownerOf(identity!)) as VoteFile;
  t.strictSame(votes.committed, { index: 71, term: 3 });
  t.match(readAgeMark(disk, ageMarkPath(path, false)), votes.committed);
  t.ok(hasJournalMark(disk, path, ownerOf(identity!)));
  votes.close();

  await withNode(path, { hours: 4 }, async (client, node) => {
    // The data has engine and queue level 5, which the leader raises to the baseline.
    for (const level of ['engine-level:8', 'queue.level:6', 'lock.level:3'])
      t.ok(node[INTERNALS].core.config.features!.includes(level), level);
    const effects: string[] = [];
    const order = client.workflow('order', ORDER, orderCode(effects));
    const moved = client.workflow('order', ORDER, async (run) => {
      await run.step('bill', String, { formerly: 'charge' });
      await run.step('ship', String);
      await run.waitFor('packed');
    });
    const mismatch = (await moved.check()).find(({ id }) => id === 'saved');
    t.match(mismatch, { reason: /continues with the step "ship"/ });
    const stop = new AbortController();
    const working = order.work({ signal: stop.signal });
    for (const place of PLACES) {
      t.equal(await client.lock(place).tryAcquire(), null, 'the lock is still held');
      t.equal(await client.merged.counter(place).get(), 7);

      const queue = client.queue(place);
      const taken = await queue.takeMany(9);
      t.strictSame(
        taken.map(({ value, isLastTry }) => [value, isLastTry]),
        [
          ['limited by its queue', true],
          // oxlint-disable-next-line cordwood/words -- the fixture contains this value
          ['limited by itself', false],
        ],
      );
      await taken[1]!.giveBack(0);
      // oxlint-disable-next-line cordwood/words -- the fixture contains this value
      t.match(await queue.take(), { value: 'limited by itself', isLastTry: true });
      const postponed = await client.queue(`${place} postponed`).take();
      t.equal(await postponed!.postpone(new Error('not yet')), 2000, 'the second pause is twice the first');

      t.equal((await order.inspect(place))!.steps[0]!.name, 'bill');
      await order.send(place, 'packed', null);
      t.equal(await order.result(place), 'bill');
      await order.send(`${place} undoing`, 'refunded', null);
      await t.rejects(order.result(`${place} undoing`), { code: 'RUN_CANCELLED' });
    }
    t.strictSame(effects, ['saved: ship', 'logged: ship']);
    stop.abort();
    await working;
  });
});

t.test('a directory that recover has written without an entry, and with its queues paused', async (t) => {
  await withNode(`${dir}/recovered`, { hours: 4 }, async (client) => {
    t.equal(await client.counter('kept').get(), 1);
    const queue = client.queue('q');
    await until(
      'the pause',
      async () => (await client.map('cordwood:restore:notes').get('paused/queue/q')) === true,
    );
    t.strictSame(await queue.takeMany(9), []);
    await queue.resume();
    t.strictSame(
      (await queue.takeMany(9)).map(({ id, value }) => [id, value]),
      [
        [1, 'early'],
        [3127680015101, 'late'],
      ],
    );
  });
});

t.test('a continuous backup with readings of the clocks, and a history that began empty', async (t) => {
  const objects = JSON.parse(fs.readFileSync(`${dir}/store`, 'utf8')) as [string, string][];
  const store = new MemoryStore(new Map(objects.map(([name, text]) => [name, Buffer.from(text, 'base64')])));
  const extents = await listExtents(store.repository());
  t.strictSame(extents.map(beganEmpty), [false, true]);
  const [first] = extents as [Extent];
  t.equal(wallTimeOf(first, first.clocks.at(-1)!.timeMs), 1798509599030);
});
