import t from 'tap';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { OpenedLogFiles } from '../../../lib/log/engine/open-log-files.ts';
import type { MendingProgress } from '../../../lib/log/log-store.ts';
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
function ask({ mender }: OpenedLogFiles, peer: OpenedLogFiles, from: number): MendingProgress {
  let progress = mender.mend({});
  for (let rounds = 0; progress.wanted !== null && rounds < 5; rounds++)
    progress = mender.mend({ from, copies: peer.mender.offer(progress.wanted).copies });
  return progress;
}

t.test('entries that a lost block had replaced do not come back', async (t) => {
  const writes = [run(1, 1, 5), run(2, 3, 6), run(3, 7, 8)];
  const hurt = logOf(writes, [1]);
  t.strictSame(hurt.recovery.ending, { index: 8, term: 3, isExact: true });
  t.equal(ask(hurt, logOf([run(1, 1, 8)]), 2).recovery, null, 'from a peer that still has them');
  const peer = logOf(writes);
  const { recovery, entries } = ask(hurt, peer, 3);
  t.equal(entries, 4);
  t.equal(show({ ...hurt, recovery: recovery! }), show(peer));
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
  t.strictSame(open(disk, 2, roomy).mender.mend({}).wanted, { first: 2, last: 2 });
});

t.test('a lost last block is known from its note, but only as a lower bound', async (t) => {
  const writes = [run(1, 1, 2), run(1, 3, 4)];
  const hurt = logOf(writes, [1]);
  t.strictSame(hurt.recovery.ending, { index: 4, term: 1, isExact: false });
  t.match(hurt.mender.mend({}), { wanted: null, recovery: null });
  const peer = logOf([...writes, run(2, 5, 5)]);
  hurt.mender.mend({ end: { index: 5, term: 2 } });
  t.equal(show({ ...hurt, recovery: ask(hurt, peer, 2).recovery! }), show(peer));
});
