// @shares-process
import { renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { SharedFiles } from '../../../lib/client/security/shared-files.ts';
import { readFile } from '../../../lib/transport/certificates/polled-files.ts';
import { until } from '../../support/until.ts';
import { testDir } from '../../support/test-dir.ts';

function filesOf(): { files: SharedFiles; readings: string[]; textOf: (path: string) => Promise<string> } {
  const readings: string[] = [];
  const files = new SharedFiles((path) => {
    readings.push(path);
    return readFile(path);
  });
  return { files, readings, textOf: async (path) => (await files.read(path)).bytes.toString() };
}

/** Waits until a file is old enough that its timestamps tell every change. */
async function untilSettled(t: Test, { readings, textOf }: ReturnType<typeof filesOf>, file: string) {
  await until('the file to be remembered', async () => {
    const before = readings.length;
    await textOf(file);
    return readings.length === before;
  });
  t.ok(readings.length > 0);
}

t.test('clients that ask at the same time share a reading', async (t) => {
  const { textOf, readings } = filesOf();
  const file = path.join(testDir(t, { token: 'one' }), 'token');
  t.strictSame(
    new Set(await Promise.all(Array.from({ length: 1000 }, () => textOf(file)))),
    new Set(['one']),
  );
  t.equal(readings.length, 1);
});

t.test('a file is read again only if it has changed', async (t) => {
  const shared = filesOf();
  const { textOf, readings } = shared;
  const dir = testDir(t, { token: 'one', next: 'two' });
  const file = path.join(dir, 'token');
  await untilSettled(t, shared, file);
  const before = readings.length;
  for (let i = 0; i < 10; i++) t.equal(await textOf(file), 'one');
  t.equal(readings.length, before);
  // Of the same length, with the same modification time, and in place.
  writeFileSync(file, 'six');
  utimesSync(file, 1, 1);
  t.equal(await textOf(file), 'six');
  writeFileSync(file, 'ten');
  utimesSync(file, 1, 1);
  t.equal(await textOf(file), 'ten');
  await untilSettled(t, shared, file);
  renameSync(path.join(dir, 'next'), file);
  t.equal(await textOf(file), 'two');
  rmSync(file);
  await t.rejects(textOf(file), { code: 'BAD_OPTION', message: /does not exist: create it/ });
  writeFileSync(file, 'back');
  t.equal(await textOf(file), 'back');
});

t.test('a change during a reading reaches whoever asks after it', async (t) => {
  const file = path.join(testDir(t, { token: 'old' }), 'token');
  let release = (): void => {};
  let calls = 0;
  const files = new SharedFiles(async (path) => {
    const reading = await readFile(path);
    if (++calls === 1) await new Promise<void>((resolve) => (release = resolve));
    return reading;
  });
  const first = files.read(file);
  await until('the first reading', () => calls === 1);
  writeFileSync(file, 'new');
  const second = files.read(file);
  release();
  t.strictSame([(await first).bytes.toString(), (await second).bytes.toString()], ['old', 'new']);
});

t.test('only the latest used files are remembered', async (t) => {
  const { files } = filesOf();
  const dir = testDir(t);
  for (let i = 0; i < 300; i++) {
    const file = path.join(dir, String(i));
    writeFileSync(file, 'token');
    await files.read(file);
  }
  t.equal(files.size, 256);
});
