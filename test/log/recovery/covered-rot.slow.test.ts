// @shares-process
// Rot in a part of the log that the newest snapshot covers: compaction might have removed that part at any time.
import t, { type Test } from '../../support/tap.ts';
import { inspectDirectory } from '../../../lib/log/directory/inspect-directory.ts';
import { writeIdentity } from '../../../lib/log/directory/identity.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { openLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import type { OpenedLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import { SnapshotFiles } from '../../../lib/log/snapshots/snapshot-files.ts';
import { SalvagedLog, salvageJournal } from '../../../lib/log/directory/salvage-log.ts';
import { LogModel, config, entry, show, tinySizes, writeOf } from '../support/log-model.ts';
import { randomFrom } from '../../support/random.ts';
import { ownerOf } from '../../../lib/log/directory-layout.ts';

const ENTRIES = 24;
const SNAPSHOT = 15;
const OWNER = ownerOf({ clusterId: 'wood', nodeId: 1, incarnation: 'x' });

function open(disk: MemoryDisk): OpenedLogFiles {
  const choose = randomFrom(9);
  const random = (bytes: Uint8Array): void => bytes.forEach((_, i) => (bytes[i] = choose(256)));
  return openLogFiles(disk, '/d', { sizes: tinySizes, owner: OWNER, random }, true);
}

function takeSnapshot(disk: MemoryDisk, index: number, term = 1): void {
  const files = new SnapshotFiles(disk, '/d/snapshots', OWNER, null);
  const handle = files.create({ index, term, config, configIndex: 0 });
  files.write(handle, new Uint8Array(700).fill(3));
  files.commit(handle);
}

/** A log of several segments with a snapshot in its middle, stopped in an orderly way or killed. */
function filled(stop: 'clean' | 'killed' = 'clean'): { disk: MemoryDisk; model: LogModel } {
  const disk = new MemoryDisk();
  const { engine } = open(disk);
  const model = new LogModel();
  for (let i = 1; i <= ENTRIES; i++) {
    const entries = [entry(i, 1, i, 60)];
    const write = writeOf(i, entries, i === 1 ? { term: 1, vote: 2 } : null);
    model.apply(write, entries);
    engine.write([write]);
    engine.sync();
  }
  takeSnapshot(disk, SNAPSHOT);
  if (stop === 'clean') engine.close();
  else disk.kill();
  const members = config.members;
  const identity = { clusterId: 'wood', nodeId: 1, incarnation: 'x', members, createdMs: 5 };
  writeIdentity(disk, '/d', identity);
  return { disk, model };
}

interface Place {
  readonly path: string;
  readonly prevIndex: number;
  readonly end: number;
}

function segments(disk: MemoryDisk): Place[] {
  return inspectDirectory(disk, '/d').log.segments.map(({ file, prevIndex, usedBytes }) => ({
    path: file,
    prevIndex,
    end: usedBytes,
  }));
}

/** Those that the snapshot makes superfluous. */
function coveredOf(disk: MemoryDisk): Place[] {
  const all = segments(disk);
  return all.slice(
    0,
    all.findLastIndex(({ prevIndex }) => prevIndex <= SNAPSHOT),
  );
}

for (const stop of ['clean', 'killed'] as const) {
  t.test(`a start continues without rotten segments that are not needed (${stop})`, async (t) => {
    const { disk: whole, model } = filled(stop);
    const covered = coveredOf(whole);
    t.ok(covered.length >= 2 && covered.length < segments(whole).length - 1, `${covered.length} segments`);
    for (const { path, end } of covered) {
      for (let offset = 0; offset < end; offset += 37) {
        const disk = whole.clone();
        disk.corrupt(path, offset, 1 << (offset % 8));
        const opened = open(disk);
        const { recovery } = opened;
        if (recovery.damage !== null)
          t.fail(`${path} at ${offset}: ${recovery.damage.file} ${recovery.damage.reason}`);
        t.equal(recovery.doubt, null);
        t.not(recovery.covered, null, 'it is said');
        t.equal(show(opened), model.show(recovery.prevIndex));
        t.ok(recovery.prevIndex <= SNAPSHOT);
        t.notOk(disk.exists(path), 'what has rotted is gone');
        opened.engine.write([writeOf(1, [entry(ENTRIES + 1, 1, 200)])]);
        opened.engine.sync();
        disk.crash(() => 0);
        t.match(open(disk).recovery, { damage: null, covered: null, lastIndex: ENTRIES + 1 });
      }
    }
  });
}

t.test('a start continues without unneeded segments that are missing or unreadable', async (t) => {
  const { disk, model } = filled();
  const [, second] = coveredOf(disk);
  const unreadable = disk.clone();
  disk.unlink(second!.path);
  disk.syncDirectory('/d/log');
  const opened = open(disk);
  t.match(opened.recovery, { damage: null, covered: { reason: /is missing/ } });
  t.equal(show(opened), model.show(opened.recovery.prevIndex));
  unreadable.onCall = ({ operation, path }) => {
    if (operation === 'read' && path === second!.path) throw Object.assign(new Error('EIO'), { code: 'EIO' });
    return undefined;
  };
  t.match(open(unreadable).recovery, { damage: null, covered: { file: second!.path } });
});

/** What a start must leave as it is: it is damage, and every file stays. */
function refuses(t: Test, disk: MemoryDisk, why: string): void {
  const before = disk.files();
  const { recovery } = open(disk);
  t.not(recovery.damage, null, why);
  t.equal(recovery.covered, null, why);
  t.strictSame(
    before.filter((path) => !disk.exists(path)),
    [],
    why,
  );
}

t.test('if it is not certain that a segment is superfluous, a start changes nothing', async (t) => {
  const { disk: whole } = filled();
  const [first] = coveredOf(whole);
  const last = segments(whole).at(-1)!;
  const rotten = (): MemoryDisk => {
    const disk = whole.clone();
    disk.corrupt(first!.path, 100, 3);
    return disk;
  };
  t.equal(open(rotten()).recovery.damage, null, 'it would start');

  const voteless = rotten();
  for (const offset of [20, 4096 + 20]) voteless.corrupt('/d/vote', offset, 3);
  refuses(t, voteless, 'nobody can say how far the log reached, and in which terms it voted');
  t.equal(open(voteless).recovery.hardStateKnown, false);

  const short = rotten();
  short.unlink(last.path);
  short.syncDirectory('/d/log');
  refuses(t, short, 'the end of the log is gone as well');

  const twice = rotten();
  const snapshot = twice.files().find((path) => path.endsWith('.snap'))!;
  twice.unlink(`${snapshot}.parity`);
  twice.corrupt(snapshot, 500, 1);
  twice.corrupt(first!.path, 200, 3);
  refuses(t, twice, 'the snapshot has rotted as well');

  const needed = rotten();
  needed.corrupt(last.path, 230, 3);
  refuses(t, needed, 'a part that is needed has rotted as well');
});

t.test('a start rewrites the log if nothing that counts is missing', async (t) => {
  const { disk: whole } = filled();
  const [first] = coveredOf(whole);
  const rotten = (): MemoryDisk => {
    const disk = whole.clone();
    disk.corrupt(first!.path, 100, 3);
    return disk;
  };
  const received = rotten();
  takeSnapshot(received, ENTRIES + 20, 3);
  t.match(
    open(received).recovery,
    { damage: null, prevIndex: ENTRIES + 20, lastIndex: ENTRIES + 20 },
    'not installed yet',
  );

  const other = rotten();
  takeSnapshot(other, SNAPSHOT + 1, 2);
  t.match(
    open(other).recovery,
    { damage: null, prevTerm: 2, lastIndex: SNAPSHOT + 1 },
    'it overrules the log',
  );

  // As in a damaged log that takes nothing but votes.
  const voted = whole.clone();
  const { engine } = open(voted);
  engine.markDamaged({ file: first!.path, offset: 0, reason: 'for the test' });
  engine.write([writeOf(1, [], { term: 8, vote: 1 })]);
  engine.sync();
  voted.corrupt(first!.path, 100, 1);
  for (let starts = 0; starts < 2; starts++)
    t.match(open(voted).recovery, { damage: null, lastIndex: ENTRIES, hardState: { term: 8, vote: 1 } });
});

t.test('recovering a cluster keeps the entries after rot that a snapshot covers', async (t) => {
  const { disk: whole } = filled();
  const covered = coveredOf(whole);
  for (const { path, end } of covered) {
    for (let offset = 0; offset < end; offset += 91) {
      const disk = whole.clone();
      disk.corrupt(path, offset, 1);
      const before = disk.files();
      const survivor = new SalvagedLog(disk, '/d');
      t.match(survivor, { lastIndex: ENTRIES, committedIndex: SNAPSHOT });
      t.match(survivor.report.problems, [{ reason: /a snapshot covers it/ }]);
      t.match(survivor.report.log, { lastIndex: ENTRIES });
      t.strictSame(disk.files(), before, 'nothing is changed');
    }
  }
  // Also where a start would not continue: what is there is there.
  const hurt = whole.clone();
  hurt.corrupt(covered[0]!.path, 100, 1);
  const { path, end } = segments(whole).at(-1)!;
  hurt.corrupt(path, end - 200, 3);
  const { lastIndex, lost, report } = new SalvagedLog(hurt, '/d');
  t.equal(lastIndex, ENTRIES);
  t.match(lost, { length: 1, 0: { first: ENTRIES - 1, last: ENTRIES - 1 } });
  t.notMatch(report.problems.map(({ reason }) => reason).join('\n'), /removes the file at the next start/);
  const survivor = new SalvagedLog(hurt, '/d');
  const kept = [
    ...survivor.beginning({ term: 9, vote: 0 }, { first: 99, last: 99, bytes: new Uint8Array() }).entries(),
  ];
  t.equal(kept[0]!.first, SNAPSHOT + 1);
  t.equal(kept.at(-2)!.last, lastIndex);
});

t.test('the journal of merged data is salvaged beyond rot that its snapshot covers', async (t) => {
  const { disk } = filled();
  const [first] = coveredOf(disk);
  disk.corrupt(first!.path, first!.end - 8, 1);
  for (const folder of ['', '/log', '/snapshots']) disk.mkdir(`/d/merged${folder}`);
  for (const file of disk.files()) disk.rename(file, file.replace('/d', '/d/merged'));
  const slices = [...salvageJournal(disk, '/d', OWNER)!.records()];
  t.strictSame([slices[0]?.first, slices.at(-1)?.last], [SNAPSHOT + 1, ENTRIES]);
});
