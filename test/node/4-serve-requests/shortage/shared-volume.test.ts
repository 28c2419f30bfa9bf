// @shares-process
import t from '../../../support/tap.ts';
import { DiskRoom } from '../../../../lib/bytes/paging/disk-room.ts';
import type { PageFiles } from '../../../../lib/bytes/paging/page-files.ts';
import { volumeIdOf } from '../../../../lib/log/disk/volume-id.ts';
import { PeerReports } from '../../../../lib/node/1-sensors/peers/peer-reports.ts';
import { SpaceGuard, type SpaceGuardDeps } from '../../../../lib/node/1-sensors/disk-space/space-guard.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import { decodeReport, encodeReport } from '../../../../protocol/peer/peer-report.ts';

const MIB = 1 << 20;

/** Node 1 of three has 90 MiB to save, and 300 of 600 MiB are free. Its peers, from node 2 on, report `others`. */
function planOf(own: number, others: readonly number[]): [spareMib: number, isLow: boolean] {
  const reports = new PeerReports(own);
  for (const [i, volumeId] of others.entries()) {
    const room = { volumeId, diskRefusesCaches: false, memoryRefusesCaches: false };
    const report = {
      low: false,
      unwell: false,
      quarantined: false,
      freeBytes: 0,
      checkIndex: 0,
      answersHash: 0,
      room,
    };
    const frame = Buffer.concat(peerFrame(encodeReport, report));
    reports.record(i + 2, decodeReport(frame, 0, frame.length));
  }
  const files = {
    liveBytes: 0,
    maxFileBytes: 2 * MIB,
    writtenBytes: 0,
    unwrittenBytes: 0,
  } as unknown as PageFiles;
  const guard = new SpaceGuard({
    reports,
    core: { config: { members: [{ id: 1 }, { id: 2 }, { id: 3 }] } },
    log: { snapshots: { latest: null } },
    options: { minFreeBytes: 0, logger: { error: () => undefined } },
    state: {
      savesByReference: true,
      pager: { files, room: new DiskRoom({ files, unsavedBytes: 90 * MIB }) },
    },
  } as unknown as SpaceGuardDeps);
  guard.record({ freeBytes: 300 * MIB, totalBytes: 600 * MIB });
  return [guard.spareBytes / MIB, guard.low];
}

t.test('members on one volume stop growing while all their snapshots still fit', async (t) => {
  t.strictSame(planOf(7, [7, 7]), [10, true]);
  t.strictSame(planOf(7, [7, 8]), [60, false]);
  t.strictSame(planOf(7, [8, 9, 7]), [210, false], 'a former member does not count');
  t.strictSame(planOf(0, [0, 0]), [210, false], 'unknown volumes do not match');
});

t.test('directories on one file system have the same volume ID', async (t) => {
  t.not(volumeIdOf(import.meta.dirname), 0);
  t.equal(volumeIdOf(`${import.meta.dirname}/..`), volumeIdOf(import.meta.dirname));
  if (process.platform === 'linux') t.not(volumeIdOf('/proc'), volumeIdOf(import.meta.dirname));
});

t.test('a peer says whether it refuses entries', async (t) => {
  const isFull = (diskRefusesEntries: boolean): boolean =>
    new SpaceGuard({
      reports: { of: () => ({ low: true, room: { diskRefusesEntries } }) },
      options: {},
    } as unknown as SpaceGuardDeps).isFullAt(2);
  t.strictSame([isFull(false), isFull(true)], [false, true]);
});
