import t from 'tap';
import type { LogStore } from '../../../lib/log/log-store.ts';
import type { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';
import { SnapshotTaker } from '../../../lib/node/snapshots/snapshot-taker.ts';

t.test(
  'a state that is written in one piece is reported from 10 MB on, and again when it has doubled',
  async (t) => {
    let nowMs = 0;
    let bytesAtOnce = 0;
    const state = {
      snapshot: () => {
        nowMs += 100;
        return { bytesAtOnce, chunks: () => [], release: () => undefined };
      },
    };
    const done = async (): Promise<void> => undefined;
    const log = { snapshots: { create: async () => ({ write: done, commit: done, abort: done }) } };
    const runtime = { now: () => nowMs, defer: setImmediate };
    const reports: [number, number][] = [];
    const taker = new SnapshotTaker(
      state as unknown as ReplicatedState,
      log as unknown as LogStore,
      runtime as unknown as Runtime,
      0,
      {
        taken: () => undefined,
        failed: (error) => t.fail(error.message),
        stoodStill: (bytes, forMs) => reports.push([bytes, forMs]),
      },
    );
    const megabytes = [1, 9.9, 10, 11, 19, 20, 25, 39, 5, 41, 90, 90];
    for (const [i, size] of megabytes.entries()) {
      bytesAtOnce = size * 1e6;
      taker.start({ index: i + 1, term: 1, config: { voters: [], learners: [] } as never, configIndex: 0 });
      await taker.close();
    }
    t.same(reports, [
      [10e6, 100],
      [20e6, 100],
      [41e6, 100],
      [90e6, 100],
    ]);
  },
);
