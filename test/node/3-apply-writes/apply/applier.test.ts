// @shares-process
import t from '../../../support/tap.ts';
import { EntryKind } from '../../../../lib/core/types.ts';
import type { LogSlice, LogStore } from '../../../../lib/log/log-store.ts';
import { encodeRecord } from '../../../../lib/log/segments/log-record.ts';
import type { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import { Applier } from '../../../../lib/node/3-apply-writes/apply/applier.ts';
import { BatchSize } from '../../../../lib/node/2-batch-writes/batcher.ts';
import type { EntryCache } from '../../../../lib/node/2-batch-writes/entry-cache.ts';
import { Proposals } from '../../../../lib/node/2-batch-writes/pipeline.ts';
import type { Replies } from '../../../../lib/node/0-base/loop/replies.ts';

const MIB = 1 << 20;
const unobserved = { answerRecorder: null, onApplied: (): void => undefined };
const pager = { isBehind: false, failure: null };
const runtime = { now: () => 0 };
const batchSize = new BatchSize(MIB);

/** An applier all of whose entries come from disk. Each is 3 MiB large and stamped with its own index. */
function fromDisk() {
  const applied: [index: number, stamp: number][] = [];
  const state = {
    appliedIndex: 0,
    doubts: { isWatching: false },
    pager,
    numberByClock: () => undefined,
    applyEmpty: ({ index, timeMs }: { index: number; timeMs: number }) => applied.push([index, timeMs]),
  } as unknown as ReplicatedState;
  const cache = { get: () => undefined, first: Infinity } as unknown as EntryCache;
  const reads: ((result: LogSlice | Error) => void)[] = [];
  const log = {
    read: () =>
      new Promise<LogSlice>((resolve, reject) => {
        reads.push((result) => (result instanceof Error ? reject(result) : resolve(result)));
      }),
  } as unknown as LogStore;
  const failures: Error[] = [];
  const parts = {
    state,
    cache,
    log,
    proposals: new Proposals(),
    replies: {} as unknown as Replies,
    runtime,
    batchSize,
    opened: { replayedMs: 0 },
  };
  const applier = new Applier({
    ...parts,
    wake: () => undefined,
    ...unobserved,
    failed: (error) => failures.push(error),
  });
  /** The disk answers the oldest read. */
  const answer = async (result: LogSlice | Error): Promise<void> => {
    reads.shift()!(result);
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { applier, applied, reads, failures, answer };
}

function slice(first: number, last: number): LogSlice {
  const body = new Uint8Array(3 * MIB);
  const records = Array.from({ length: last - first + 1 }, (_, i) =>
    encodeRecord(EntryKind.noop, 1, first + i, first + i, body),
  );
  return { first, last, bytes: Buffer.concat(records) };
}

t.test('entries that were read before a snapshot replaced them are not applied', async (t) => {
  const { applier, applied, answer } = fromDisk();
  applier.advance(4);
  await answer(slice(1, 4));
  applier.advance(4);
  t.strictSame(applied.splice(0), [[1, 1]]);
  applier.reset(10);
  applier.advance(11);
  await answer(slice(11, 11));
  applier.advance(11);
  t.strictSame(applied, [[11, 11]]);
});

t.test('entries that arrive from disk after a snapshot replaced them are not applied', async (t) => {
  const { applier, applied, answer, failures } = fromDisk();
  for (const late of [slice(1, 2), new Error('those entries are gone')]) {
    applier.reset(0);
    applier.advance(2);
    applier.reset(10);
    await answer(late);
    applier.advance(11);
    await answer(slice(11, 11));
    applier.advance(11);
    t.strictSame(applied.splice(0), [[11, 11]]);
    t.strictSame(failures, []);
  }
});

t.test('two blocks of memory are enough to apply any number of entries from disk', async (t) => {
  const memories = new Set<ArrayBufferLike>();
  const applied: [index: number, stamp: number][] = [];
  const state = {
    appliedIndex: 0,
    doubts: { isWatching: false },
    pager,
    numberByClock: () => undefined,
    applyEmpty: ({ index, timeMs }: { index: number; timeMs: number }) => applied.push([index, timeMs]),
  } as unknown as ReplicatedState;
  const log = {
    read: async (
      first: number,
      to: number,
      _maxBytes: number,
      into: Uint8Array | null,
    ): Promise<LogSlice> => {
      const last = Math.min(to, first + 2);
      const records = Buffer.concat(
        Array.from({ length: last - first + 1 }, (_, i) =>
          encodeRecord(EntryKind.noop, 1, first + i, first + i, new Uint8Array(100)),
        ),
      );
      if (into === null) return { first, last, bytes: records };
      memories.add(into.buffer);
      // What stood there must not be needed any more.
      into.fill(0xee);
      into.set(records);
      return { first, last, bytes: into.subarray(0, records.length) };
    },
  } as unknown as LogStore;
  const cache = { get: () => undefined, first: Infinity } as unknown as EntryCache;
  const parts = {
    state,
    cache,
    log,
    proposals: new Proposals(),
    replies: {} as unknown as Replies,
    runtime,
    batchSize,
    opened: { replayedMs: 0 },
  };
  let isMore = true;
  const applier = new Applier({
    ...parts,
    wake: () => (isMore = true),
    ...unobserved,
    failed: (error) => t.fail(error.message),
  });
  while (applier.applied < 100) {
    t.ok(isMore);
    isMore = false;
    applier.advance(100);
    await new Promise((resolve) => setImmediate(resolve));
  }
  t.strictSame(
    applied,
    Array.from({ length: 100 }, (_, i) => [i + 1, i + 1]),
  );
  t.equal(memories.size, 2);
});

t.test('a turn ends when applying has taken long, however small the entries are', async (t) => {
  let nowMs = 0;
  const applied: number[] = [];
  const state = {
    appliedIndex: 0,
    doubts: { isWatching: false },
    pager,
    numberByClock: () => undefined,
    applyEmpty: ({ index }: { index: number }) => {
      applied.push(index);
      nowMs += 2;
    },
  } as unknown as ReplicatedState;
  const bytes = encodeRecord(EntryKind.noop, 1, 1, 1, new Uint8Array(100));
  const cache = { get: () => ({ slab: { bytes }, offset: 0 }), first: 1 } as unknown as EntryCache;
  let turns = 1;
  const applier = new Applier({
    state,
    cache,
    log: {} as unknown as LogStore,
    proposals: new Proposals(),
    replies: {} as unknown as Replies,
    runtime: { now: () => nowMs },
    batchSize,
    opened: { replayedMs: 0 },
    ...unobserved,
    wake: () => turns++,
    failed: (error) => t.fail(error.message),
  });
  applier.advance(8);
  t.strictSame(applied, [1, 2, 3]);
  t.equal(turns, 2);
  applier.advance(8);
  applier.advance(8);
  t.strictSame(applied, [1, 2, 3, 4, 5, 6, 7, 8]);
  t.equal(turns, 3);
});
