// @shares-process
import assert from 'node:assert/strict';
import fs from 'node:fs';
import t from '../../support/tap.ts';
import { MAX_READS, type PageJob } from '../../../lib/bytes/paging/page-device.ts';
import { PageThread } from '../../../lib/log/thread/page-thread.ts';
import { testDir } from '../../support/test-dir.ts';

const perform = (thread: PageThread, job: PageJob): Promise<void> =>
  new Promise((end) => thread.start(job, end));
const bytes = Buffer.from('a page');

t.test('page files can be read at the next start, unless they were not to be kept', async (t) => {
  const path = testDir(t);
  fs.mkdirSync(`${path}/pages`);
  fs.writeFileSync(`${path}/pages/1.pages`, 'of a process that was killed');
  const thread = new PageThread(path, 60_000);
  t.equal(thread.lastFile, 1);
  await thread.open();
  t.equal(Buffer.from(thread.read(1, 5, 7)).toString(), 'process');
  for (const file of [2, 2 ** 40]) await perform(thread, { file, position: 0, bytes });
  t.equal(thread.state(false), 'done');
  t.equal(Buffer.from(thread.read(2 ** 40, 2, 100)).toString(), 'page');
  thread.start({ file: 1, position: 0, bytes: null }, () => undefined);
  t.equal(thread.state(true), 'done');
  t.strictSame(fs.readdirSync(`${path}/pages`), [`${2 ** 40}.pages`, '2.pages']);
  await thread.close((file) => file === 2);
  t.strictSame(fs.readdirSync(`${path}/pages`), ['2.pages']);
});

t.test(
  'a read that a command needs is repeated, so that a transient error does not stop the node',
  async (t) => {
    const path = testDir(t);
    fs.mkdirSync(`${path}/pages`);
    const thread = new PageThread(path, 60_000);
    t.teardown(() => thread.close());
    await thread.open();
    const readMany = thread.readMany.bind(thread);
    let reads = 0;
    thread.readMany = (ranges) => {
      if (++reads === 5) fs.writeFileSync(`${path}/pages/1.pages`, bytes);
      return readMany(ranges);
    };
    t.equal(thread.read(1, 0, bytes.length).length, 0);
    t.strictSame(Buffer.from(thread.read(1, 0, bytes.length, true)), bytes);
    t.equal(reads, 5);
  },
);

t.test('ranges of more files than stay open are read at once, and a lost one comes back empty', async (t) => {
  const path = testDir(t);
  fs.mkdirSync(`${path}/pages`);
  const files = 2 * MAX_READS;
  for (let file = 2; file <= files; file++)
    fs.writeFileSync(`${path}/pages/${file}.pages`, `-${file}`.repeat(4000));
  const thread = new PageThread(path, 60_000);
  t.teardown(() => thread.close());
  await thread.open();
  // The thread leaves out what it has no time for.
  let missing = Array.from({ length: files }, (_, i) => ({ file: i + 1, position: 1, length: 7000 + i }));
  while (missing.length > 1) {
    const found = thread.readMany(missing.slice(0, MAX_READS));
    missing = missing.filter(({ file, length }, i) => {
      if (found[i] === undefined || found[i].length === 0) return true;
      assert.equal(Buffer.from(found[i]).toString(), `-${file}`.repeat(4000).slice(1, 1 + length));
      return false;
    });
  }
  t.match(missing, [{ file: 1 }]);
});

t.test('the second copies of a record come back, newest first, in the format of version 1', async (t) => {
  const path = testDir(t);
  const entryOf = (version: number, position: number, fill: string): Buffer =>
    Buffer.concat([Buffer.from('CWIN'), Buffer.of(version, 0, 0, 0, position)], 4128).fill(fill, 16);
  fs.mkdirSync(`${path}/pages`);
  const entries = [entryOf(1, 32, 'a'), entryOf(1, 64, 'b'), entryOf(2, 32, 'c'), entryOf(1, 32, 'd')];
  fs.writeFileSync(`${path}/pages/1.inner`, Buffer.concat(entries));
  const thread = new PageThread(path, 60_000);
  t.teardown(() => thread.close());
  await thread.open();
  t.equal(Buffer.from(thread.readCopies(1, 32)).toString(), 'd'.repeat(4112) + 'a'.repeat(4112));
  t.strictSame([thread.readCopies(1, 0).length, thread.readCopies(2, 32).length], [0, 0]);
});

t.test('an error of the disk reaches the command that waits', async (t) => {
  const path = testDir(t);
  const thread = new PageThread(path, 60_000);
  t.teardown(() => thread.close());
  await perform(thread, { file: 1, position: 0, bytes });
  t.equal(thread.read(8, 0, 10).length, 0, 'a missing file is damage, which a peer can repair');
  fs.mkdirSync(`${path}/pages/7.pages`);
  t.equal(thread.read(7, 0, 10).length, 0, 'so is one that cannot be opened');
  // An error that says nothing about one file.
  t.throws(() => thread.read(1, -2, 10), { code: 'LOG_FAILED', message: /position/ });
  t.throws(() => thread.read(1, 0, 1), { code: 'LOG_FAILED' });
});

t.test('the wait for a disk that hangs is bounded', async (t) => {
  const thread = new PageThread(testDir(t), 1);
  // A thread that is still starting answers no more than one whose disk hangs.
  t.throws(() => thread.read(1, 0, 10), { code: 'LOG_FAILED', message: /has not responded for 1 ms/ });
  await thread.close();
});
