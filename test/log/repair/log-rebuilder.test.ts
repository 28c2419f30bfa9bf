// @shares-process
import t from '../../support/tap.ts';
import type { EntryId } from '../../../lib/core/types.ts';
import { replaceSmallFile } from '../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { OpenedLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import type { RebuildProgress } from '../../../lib/log/log-store.ts';
import { ageMarkPath, writeAgeMark } from '../../../lib/log/recovery/age-mark.ts';
import { copyOfOffer, EntryCopies } from '../../../lib/log/repair/entry-copies.ts';
import { salvageEntries } from '../../../lib/log/repair/salvage-entries.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { entry, type ModelEntry, open, show, tinySizes, writeOf } from '../support/log-model.ts';

const roomy = { ...tinySizes, minSegmentBytes: 8192, maxSegmentBytes: 8192 };
const SEGMENT = '/d/log/0000000000000001.log';

const run = (term: number, first: number, last: number): ModelEntry[] =>
  Array.from({ length: last + 1 - first }, (_, i) => entry(first + i, term, 10 * term + i));

/** A log with a block for each of `writes`. Those with the numbers in `lost` are wiped. */
function logOf(writes: readonly ModelEntry[][], lost: readonly number[] = []): OpenedLogFiles {
  const disk = new MemoryDisk();
  const { engine } = open(disk, 1, roomy);
  const places = writes.map((entries, i) => {
    const start = engine.image.current.writeOffset;
    engine.write([writeOf(i, entries, i === 0 ? { term: 3, vote: 0 } : null)]);
    engine.sync();
    return [start, engine.image.current.writeOffset] as const;
  });
  disk.kill();
  const bytes = disk.content(SEGMENT);
  for (const [start, end] of lost.map((i) => places[i]!))
    for (let at = start; at < end; at++) disk.corrupt(SEGMENT, at, bytes[at]!);
  return open(disk, 2, roomy);
}

/** Asks a peer for as long as that helps. */
function ask(
  { rebuilder }: OpenedLogFiles,
  peer: OpenedLogFiles,
  from: number,
  end?: EntryId,
): RebuildProgress {
  let progress = rebuilder.rebuild({ end });
  for (let rounds = 0; progress.wanted !== null && rounds < 5; rounds++)
    progress = rebuilder.rebuild({ from, end, copies: peer.rebuilder.offer(progress.wanted).copies });
  return progress;
}

t.test('entries that a lost block had replaced do not come back', async (t) => {
  const writes = [run(1, 1, 5), run(2, 3, 6), run(3, 7, 8)];
  const hurt = logOf(writes, [1]);
  t.match(hurt.recovery.ending, { index: 8, term: 3, isExact: true });
  t.equal(ask(hurt, logOf([run(1, 1, 8)]), 2).recovery, null, 'from a peer that still has them');
  const peer = logOf(writes);
  const { recovery, entries } = ask(hurt, peer, 3);
  t.equal(entries, 4);
  t.equal(show({ ...hurt, recovery: recovery! }), show(peer));
});

t.test('after a power cut, a damaged log is not taken for an older copy', async (t) => {
  const disk = new MemoryDisk();
  const { engine } = open(disk, 1, roomy);
  const writes = [run(1, 1, 2), run(1, 3, 4), run(1, 5, 6), run(1, 7, 8)];
  const votes = writes.map((entries, i) => {
    engine.write([writeOf(i, entries, i === 0 ? { term: 3, vote: 0 } : null)]);
    engine.sync();
    return disk.content('/d/vote');
  });
  disk.kill();
  // Neither the mark nor the vote file's note is synced, so only the mark may have survived.
  replaceSmallFile(disk, '/d', 'vote', votes[0]!);
  disk.mkdir('/d/pages');
  writeAgeMark(disk, ageMarkPath('/d'), { owner: 7, term: 3, index: 8 });
  disk.corrupt(SEGMENT, engine.image.current.offsetOf(3) + 16, 0xff);
  const hurt = open(disk, 2, roomy);
  t.notOk(hurt.recovery.isOutdated);
  t.equal(ask(hurt, logOf(writes), 2, { index: 8, term: 1 }).recovery?.lastIndex, 8);
});

t.test('a record inside a value is not taken for an entry', async (t) => {
  const disk = new MemoryDisk();
  const { engine } = open(disk, 1, roomy);
  const carrier = { ...entry(2, 1, 0), bytes: encodeRecord(1, 1, 2, 0, entry(2, 1, 66).bytes) };
  for (const one of [entry(1, 1, 1), carrier, entry(3, 1, 3)]) {
    engine.write([writeOf(one.index, [one], { term: 1, vote: 0 })]);
    engine.sync();
  }
  disk.corrupt(SEGMENT, engine.image.current.offsetOf(2) + 16, 0xff);
  t.strictSame(open(disk, 2, roomy).rebuilder.rebuild({ lastResortFrom: 0 }).wanted, { first: 2, last: 2 });
});

t.test('a lost last block is known from its note, but only as a lower bound', async (t) => {
  const writes = [run(1, 1, 2), run(1, 3, 4)];
  const hurt = logOf(writes, [1]);
  t.match(hurt.recovery.ending, { index: 4, term: 1, isExact: false });
  t.match(hurt.rebuilder.rebuild({}), { wanted: null, recovery: null });
  const peer = logOf([...writes, run(2, 5, 5)]);
  t.equal(show({ ...hurt, recovery: ask(hurt, peer, 2, { index: 5, term: 2 }).recovery! }), show(peer));
});

t.test('after a clean stop, the note says exactly where the log ended', async (t) => {
  const disk = new MemoryDisk();
  const { engine } = open(disk, 1, roomy);
  engine.write([writeOf(1, run(1, 1, 2), { term: 1, vote: 0 })]);
  engine.sync();
  engine.close();
  const cut = (from: MemoryDisk): MemoryDisk => {
    const copy = from.clone();
    copy.truncate(copy.open(SEGMENT, 'write'), 200);
    return copy;
  };
  t.match(open(cut(disk), 2, roomy).recovery.ending, { index: 2, isExact: true });
  open(disk, 2, roomy);
  t.match(open(cut(disk), 2, roomy).recovery.ending, { index: 2, isExact: false }, 'until the next start');
});

t.test('a salvage does not fill a gap with the entries of a deposed leader', async (t) => {
  const copies = new EntryCopies();
  copies.lastResortFrom = 0;
  const logs = [
    logOf([run(1, 1, 9)]),
    logOf([run(1, 1, 4), run(2, 5, 8), run(2, 9, 9), run(2, 10, 12)], [2]),
  ];
  for (const [i, { rebuilder }] of logs.entries())
    for (const copy of rebuilder.offer({ first: 1, last: 12 }).copies) copies.add(copyOfOffer(copy, i));
  const { entries, lost } = salvageEntries(copies, { index: 0, term: 0 }, { index: 12, term: 2 });
  t.strictSame([entries.map(({ term }) => term).join(''), lost], ['111122222222', [{ first: 9, last: 9 }]]);
});

t.test(
  'a last block without a note that may have a flipped bit is neither guessed nor cut off at once',
  async (t) => {
    const disk = new MemoryDisk();
    const { engine } = open(disk, 1, roomy);
    engine.write([writeOf(1, run(1, 1, 1), { term: 1, vote: 0 })]);
    engine.sync();
    engine.write([writeOf(2, [entry(2, 1, 7, 2000)])]);
    disk.kill();
    disk.corrupt(SEGMENT, engine.image.current.offsetOf(2) + 900, 1);
    const { rebuilder, recovery } = open(disk, 2, roomy);
    t.match(recovery.ending, { index: 1, isExact: false, isSeen: true });
    t.match(rebuilder.rebuild({ end: recovery.ending, lastResortFrom: 0 }), { recovery: { lastIndex: 1 } });
  },
);
