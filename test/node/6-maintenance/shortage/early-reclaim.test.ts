// @shares-process
import t from '../../../support/tap.ts';
import {
  EarlyReclaim,
  type EarlyReclaimDeps,
} from '../../../../lib/node/6-maintenance/shortage/early-reclaim.ts';

t.test('an early snapshot waits until optional snapshots are allowed', async (t) => {
  const asked: string[] = [];
  const snapshots = {
    counts: { taken: 0 },
    isRunning: false,
    freedBytes: 0,
    allowsOptional: false,
    ask: (reason: string) => asked.push(reason),
  };
  const early = new EarlyReclaim({
    snapshots,
    applier: { appliedBytes: 50 << 20 },
    space: { cacheRoomBytes: 0, markBytes: 10 << 20, sharers: 1, spareBytes: 30 << 20 },
    log: { snapshots: { latest: null } },
    options: { electionTimeoutMs: 1000 },
  } as unknown as EarlyReclaimDeps);
  early.turn(0);
  t.strictSame(asked, []);
  snapshots.allowsOptional = true;
  early.turn(1);
  early.turn(2);
  t.strictSame(asked, ['disk nearly full']);
});
