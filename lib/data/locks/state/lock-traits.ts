import { frees, type TraitsTable, traitsTable } from '../../../machine/operation-traits.ts';
import { type Footprint, NO_FOOTPRINT, RENEWAL_FOOTPRINT } from '../../../machine/write-holds.ts';
import { LockOp, Locks } from '../operations.ts';
import { isWorkerLock } from '../worker-lock.ts';
import { type LockCommand, readAcquisition, readRelease, readRenewal, readWithdrawal } from './forecast.ts';
import type { LockTable } from './lock-table.ts';

type Names = 'footprint' | 'reads' | 'spaceUse';

const noFootprint = (): Footprint => NO_FOOTPRINT;
const QUERY = { isQuery: true, footprint: noFootprint } as const;

export const LOCK_TRAITS: TraitsTable<LockTable, LockCommand, Names> = traitsTable(LockOp, Locks, {
  acquire: {
    // A waiter renews its claim with this command. With a session, a first claim still follows its client's writes.
    footprint: () => RENEWAL_FOOTPRINT,
    reads: (table, command, _bytes, runTime) => readAcquisition(table, command, runTime),
    spaceUse(_table, { reader }) {
      // A stack's worker must be able to start on a nearly full disk, and acquires one lock in its life.
      if (isWorkerLock(reader.slot('name').text.toString())) return 'offsets';
      // An app may need a lock to start or to process a job, and the claim expires automatically.
      return 'supports';
    },
  },
  renew: {
    footprint: () => RENEWAL_FOOTPRINT,
    reads: (table, command, _bytes, runTime) => readRenewal(table, command, runTime),
    spaceUse: frees,
  },
  release: {
    footprint: noFootprint,
    reads: (table, command, _bytes, _runTime, damage) => readRelease(table, command, damage !== undefined),
    spaceUse: frees,
  },
  withdraw: { footprint: noFootprint, reads: readWithdrawal, spaceUse: frees },
  claim: QUERY,
  holders: QUERY,
  waiting: QUERY,
  waiters: QUERY,
  expect: QUERY,
  locks: QUERY,
});
