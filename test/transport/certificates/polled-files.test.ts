// @shares-process
import { chmodSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { PolledFiles } from '../../../lib/transport/certificates/polled-files.ts';
import { testDir } from '../../support/test-dir.ts';
import { withoutLoadTime } from './support/load-time.ts';

const QUICK = { everyMs: 60_000, settleMs: 5 };

function parseNumber({ file }: { readonly file?: { readonly bytes: Buffer } }): number {
  const number = Number(file!.bytes);
  if (Number.isNaN(number)) throw new Error('the file must contain a number: write one');
  return number;
}

t.test('a changed file is loaded, and an invalid one is not', async (t) => {
  const file = path.join(testDir(t, { file: '1' }), 'file');
  const told: unknown[] = [];
  const polled = await PolledFiles.open({
    files: { file },
    parse: parseNumber,
    onChange: (value) => told.push(value),
    onFault: (fault) => told.push(fault),
    ...QUICK,
  });
  t.teardown(() => polled.close());
  t.equal(polled.value, 1);
  t.strictSame(withoutLoadTime(await polled.poll()), { changed: false, fault: null });
  writeFileSync(file, '2');
  t.strictSame(withoutLoadTime(await polled.poll()), { changed: true, fault: null });
  t.equal(polled.value, 2);
  writeFileSync(file, 'two');
  const fault = 'the file must contain a number: write one';
  t.strictSame(withoutLoadTime(await polled.poll()), { changed: false, fault });
  t.strictSame([polled.value, polled.fault], [2, fault]);
  await polled.poll();
  writeFileSync(file, '2');
  t.strictSame(withoutLoadTime(await polled.poll()), { changed: false, fault: null });
  rmSync(file);
  t.match((await polled.poll()).fault, /^\S+ does not exist: create it/);
  writeFileSync(file, '3');
  await polled.poll();
  t.match(told, [2, fault, null, /does not exist/, 3, null], 'each change and fault is told once');
});

t.test(
  'a file that is no longer readable by all users counts as changed',
  { skip: process.platform === 'win32' },
  async (t) => {
    const file = path.join(testDir(t, { file: '1' }), 'file');
    chmodSync(file, 0o644);
    const polled = await PolledFiles.open({ files: { file }, parse: ({ file }) => file!.isPublic, ...QUICK });
    t.teardown(() => polled.close());
    t.equal(polled.value, true);
    chmodSync(file, 0o600);
    await polled.poll();
    t.equal(polled.value, false, 'so the warning ends when its advice is followed');
  },
);

t.test('on Windows, where every file has the mode 666, none counts as readable by all users', async (t) => {
  const file = path.join(testDir(t, { file: '1' }), 'file');
  chmodSync(file, 0o666);
  t.intercept(process, 'platform', { value: 'win32' });
  const polled = await PolledFiles.open({ files: { file }, parse: ({ file }) => file!.isPublic, ...QUICK });
  t.teardown(() => polled.close());
  t.equal(polled.value, false);
});

// Windows cannot rename one link to a directory over another.
t.test(
  'files behind a replaced symbolic link are reloaded automatically',
  { skip: process.platform === 'win32' },
  async (t) => {
    const dir = testDir(t, { first: { file: '1' }, second: { file: '2' } });
    symlinkSync('first', path.join(dir, 'data'));
    const file = path.join(dir, 'data', 'file');
    const polled = await PolledFiles.open({ files: { file }, parse: parseNumber, everyMs: 5, settleMs: 5 });
    t.teardown(() => polled.close());
    symlinkSync('second', path.join(dir, 'next'));
    renameSync(path.join(dir, 'next'), path.join(dir, 'data'));
    while (polled.value !== 2) await delay(5);
    t.equal(polled.fault, null);
  },
);

t.test('a file that is still being written is not loaded', async (t) => {
  const file = path.join(testDir(t, { file: '1' }), 'file');
  let parsed = 0;
  const polled = await PolledFiles.open({
    files: { file },
    parse: (readings) => {
      parsed++;
      return parseNumber(readings);
    },
    ...QUICK,
  });
  t.teardown(() => polled.close());
  let length = 0;
  writeFileSync(file, '2');
  const poll = polled.poll();
  // Each reading finds another file, because the writer is faster than the time between two readings.
  const writer = setInterval(() => writeFileSync(file, '2'.repeat((++length % 100) + 2)), 1);
  const outcome = await poll;
  clearInterval(writer);
  if (outcome.fault !== null) t.match(outcome.fault, /keep changing/);
  writeFileSync(file, '7');
  t.equal((await polled.poll()).fault, null);
  t.equal(polled.value, 7);
  t.ok(parsed <= 3);
});

t.test('anything but a file of reasonable size is refused at once', async (t) => {
  const dir = testDir(t, { large: 'x'.repeat(100) });
  mkdirSync(path.join(dir, 'directory'));
  const open = (file: string): Promise<unknown> =>
    PolledFiles.open({ files: { file }, parse: parseNumber, maxBytes: 10, ...QUICK });
  await t.rejects(open(path.join(dir, 'large')), {
    code: 'BAD_OPTION',
    message: /100 bytes, but the limit is 10/,
  });
  await t.rejects(open(path.join(dir, 'directory')), { code: 'BAD_OPTION', message: /is not a file/ });
  if (process.platform !== 'win32')
    await t.rejects(open('/dev/zero'), { code: 'BAD_OPTION', message: /is not a file/ });
  await t.rejects(open(path.join(dir, 'missing')), { code: 'BAD_OPTION', message: /does not exist/ });
});
