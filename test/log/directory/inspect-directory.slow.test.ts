// @shares-process
import fs from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { lockDirectory } from '../../../lib/log/directory-lock/directory-lock.ts';
import { inspectDirectory, type RecordReport } from '../../../lib/log/directory/inspect-directory.ts';
import { NodeDisk } from '../../../lib/log/disk/node-disk.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { config, tinySizes } from '../support/log-model.ts';
import { randomFrom } from '../../support/random.ts';
import { makeDirectory } from '../support/made-directory.ts';
import { testDir } from '../../support/test-dir.ts';
import { ownerOf } from '../../../lib/log/directory-layout.ts';

const disk = new NodeDisk();

/** Every file below `directory`, with its bytes. */
function filesOf(directory: string): Map<string, Buffer> {
  const names = fs.readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort();
  const files = names.map((name) => path.join(directory, name)).filter((file) => fs.statSync(file).isFile());
  return new Map(files.map((file) => [file, fs.readFileSync(file)]));
}

t.test('an inspection reports the content of a whole directory and changes nothing', async (t) => {
  const dir = path.join(testDir(t), '1');
  makeDirectory(dir);
  new PeerFile(disk, dir).remember(2, 'two');
  const before = filesOf(dir);
  const records: RecordReport[] = [];
  const report = inspectDirectory(disk, dir, (record) => records.push(record));
  t.strictSame(report.problems, []);
  t.match(report.identity, { clusterId: 'wood', nodeId: 1, members: config.members });
  t.strictSame(report.hardState, { term: 3, vote: 2 });
  t.match(report.log, { prevIndex: 10, lastIndex: 30, lastTerm: 3, lastTimeMs: 1030, clean: true });
  t.match(report.snapshots, [{ snapshot: { meta: { index: 10, term: 2 } }, problem: null }]);
  t.strictSame(report.peers, [[2, 'two']]);
  t.strictSame(
    records
      .filter(({ kind }) => kind === 'batch')
      .map(({ index, term, timeMs, bodyBytes }) => [index, term, timeMs, bodyBytes]),
    Array.from({ length: 20 }, (_, i) => [11 + i, 3, 1011 + i, 50]),
  );
  t.match(
    records.find(({ kind }) => kind === 'hardState'),
    { term: 3, vote: 2 },
  );
  for (const { file, offset, index, kind } of records) {
    if (kind !== 'batch') continue;
    t.equal(
      Number(before.get(file)!.readBigUInt64LE(offset + 24)),
      index,
      'the offset is that of the record',
    );
  }
  const blocks = report.log.segments.reduce((sum, segment) => sum + segment.batches, 0);
  t.equal(blocks, 20);
  t.strictSame(filesOf(dir), before);
});

t.test('a single flipped bit in any file is found and reported with the file’s name', async (t) => {
  const dir = path.join(testDir(t), '1');
  makeDirectory(dir);
  new PeerFile(disk, dir).remember(2, 'two');
  const whole = filesOf(dir);
  const used = new Map(inspectDirectory(disk, dir).log.segments.map((s) => [s.file, s.usedBytes]));
  const choose = randomFrom(1);
  let silent = 0;
  for (const [file, bytes] of whole) {
    if (file.endsWith('.spare') || file.endsWith('reserve')) continue;
    const end = used.get(file) ?? bytes.length;
    const offsets =
      end < 600 ? Array.from({ length: end }, (_, i) => i) : Array.from({ length: 150 }, () => choose(end));
    for (const offset of offsets) {
      const rotten = Buffer.from(bytes);
      rotten[offset]! ^= 1 << choose(8);
      fs.writeFileSync(file, rotten);
      const { problems } = inspectDirectory(disk, dir);
      const named = problems.some((problem) => problem.file === file || problem.reason.includes(file));
      // A copy of the votes is followed by bytes that nobody reads.
      if (problems.length === 0 && file.endsWith('/vote')) silent++;
      else if (!named) t.match(problems, [{ file }], `${file} at ${offset}`);
    }
    fs.writeFileSync(file, bytes);
  }
  t.ok(silent < 150, 'most of the vote file counts');
  t.strictSame(inspectDirectory(disk, dir).problems, []);
});

t.test('a missing file and a missing end of the log are reported', async (t) => {
  const dir = path.join(testDir(t), '1');
  makeDirectory(dir);
  const whole = filesOf(dir);
  for (const [file, bytes] of whole) {
    if (file.endsWith('.spare') || file.endsWith('reserve') || file.endsWith('.parity')) continue;
    fs.rmSync(file);
    t.ok(inspectDirectory(disk, dir).problems.length > 0, `without ${path.relative(dir, file)}`);
    fs.writeFileSync(file, bytes);
  }
  const { segments } = inspectDirectory(disk, dir).log;
  const last = segments.at(-1)!;
  fs.truncateSync(last.file, last.usedBytes - 200);
  t.match(inspectDirectory(disk, dir).problems, [{ file: last.file, reason: /was durable once/ }]);
});

t.test('an inspection and a start come to the same result', async (t) => {
  const dir = path.join(testDir(t), '1');
  makeDirectory(dir);
  // Snapshots that are cut short would be repaired.
  const whole = [...filesOf(dir)].filter(([name]) => !name.endsWith('.parity'));
  const { identity } = inspectDirectory(disk, dir);
  const owner = ownerOf(identity!);
  const choose = randomFrom(2);
  const seen = { whole: 0, damaged: 0 };
  for (let round = 0; round < 60; round++) {
    fs.rmSync(dir, { recursive: true });
    for (const [file, bytes] of whole) {
      fs.mkdirSync(path.dirname(file), { recursive: true });
      fs.writeFileSync(file, bytes);
    }
    const [file, bytes] = whole.filter(([name]) => /\.log$|\.snap$|vote$/.test(name))[choose(3)]!;
    fs.truncateSync(file, Math.max(0, bytes.length - choose(2) * choose(bytes.length)));
    const { problems } = inspectDirectory(disk, dir);
    const random = (into: Uint8Array): void => void into.fill(5);
    const { engine, recovery } = openLogFiles(disk, dir, { sizes: tinySizes, owner, random }, false);
    engine.close();
    const refused = recovery.damage ?? recovery.doubt;
    if (refused !== null) t.match(problems, [{ reason: refused.reason }], refused.reason);
    seen[refused === null ? 'whole' : 'damaged']++;
  }
  t.ok(seen.damaged > 5 && seen.whole > 5, JSON.stringify(seen));
});

t.test('an inspection locks the directory and leaves no trace of the lock', async (t) => {
  const dir = path.join(testDir(t), '1');
  makeDirectory(dir);
  fs.writeFileSync(path.join(dir, 'LOCK'), '1\n');
  const lock = await lockDirectory(dir, true);
  await t.rejects(lockDirectory(dir), { code: 'DIRECTORY_LOCKED' });
  await lock.release();
  t.equal(fs.readFileSync(path.join(dir, 'LOCK'), 'utf8'), '1\n', 'what another left there is still there');
});

t.test('a directory with other content is refused', async (t) => {
  t.throws(() => inspectDirectory(disk, testDir(t, { a: 'b' })), { code: 'BAD_OPTION' });
});
