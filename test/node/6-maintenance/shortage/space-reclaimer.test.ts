// @shares-process
import t from '../../../support/tap.ts';
import type { RepairConstraints } from '../../../../lib/node/0-base/holds/repair-constraints.ts';
import {
  SpaceReclaimer,
  type SpaceReclaimerDeps,
} from '../../../../lib/node/6-maintenance/shortage/space-reclaimer.ts';
import { holdsWithRepair } from '../../support/snapshot-rig.ts';

const APPLIED = 50;
const MARK_BYTES = 1 << 20;
const TIMEOUT_MS = 100;

/** Returns what the reclaimer does in `timeouts` election timeouts, on a disk that has no room left for the cleaner. */
function onFullDisk(repair: Partial<RepairConstraints>, timeouts = 10) {
  const done = { rewinds: 0, packs: false };
  const holds = holdsWithRepair();
  Object.assign(holds.repair, { rewindForSpace: () => done.rewinds++ }, repair);
  const machine = {
    // Only packing asks for the pools.
    get pools(): [] {
      done.packs = true;
      return [];
    },
  };
  const pager = {
    room: { freeBytes: 0, spareBytes: 0, cleaningBytes: MARK_BYTES },
    files: { garbageBytes: 0, maxFileBytes: MARK_BYTES, removedFiles: 0 },
    unsavedBytes: 0,
    failure: null,
  };
  const reclaimer = new SpaceReclaimer({
    holds,
    applier: { applied: APPLIED, appliedBytes: 0 },
    batchSize: {},
    core: { commitIndex: APPLIED },
    log: { snapshots: { latest: null }, checkSpace: () => undefined },
    options: { electionTimeoutMs: TIMEOUT_MS, logger: { warn: () => undefined } },
    reports: {},
    snapshots: { counts: { taken: 0 }, freedBytes: 0, rewoundBytes: 2 * MARK_BYTES },
    space: { known: true, low: true, markBytes: MARK_BYTES, sharers: 1, spareBytes: 0 },
    state: { machine, pager, savesByReference: true },
    wake: () => undefined,
  } as unknown as SpaceReclaimerDeps);
  for (let i = 0; i < timeouts; i++) reclaimer.turn(i * TIMEOUT_MS);
  return { ...done, limit: reclaimer.limit };
}

t.test('entries wait for a snapshot that a repair forbids, unless the repair needs them', async (t) => {
  t.equal(onFullDisk({ forbidsSnapshots: true }).limit, APPLIED);
  t.equal(onFullDisk({ forbidsSnapshots: true, awaitsEntries: true }).limit, APPLIED + 1);
});

t.test('a node rewinds for space only if it has an earlier state, and no repair is in the way', async (t) => {
  t.equal(onFullDisk({ rewindIndex: 1 }).rewinds, 1);
  t.equal(onFullDisk({ rewindIndex: Infinity }).rewinds, 0);
  // After 60 election timeouts, entries no longer wait for the snapshot.
  t.equal(onFullDisk({ rewindIndex: 1, forbidsSnapshots: true }, 100).rewinds, 0);
});

t.test('pages are not repacked while the state is out of service', async (t) => {
  t.ok(onFullDisk({}).packs);
  t.notOk(onFullDisk({ isOutOfService: true }).packs);
});
