import type { CommandReader } from '../../../bytes/command-reader.ts';
import type { RunTime } from '../../../machine/shared/due-times.ts';
import { MAX_WAITING_LEASE_MS } from '../operations.ts';
import { ClaimKey } from './claim.ts';
import type { LockTable } from './lock-table.ts';

/* These read what `LockPart.apply` would read, and change nothing (`LossHandling.reads`). */

/** The command that was read last. Predictions get it with a completed key. */
export interface LockCommand {
  readonly reader: CommandReader;
  readonly key: ClaimKey;
}

export function readAcquisition(table: LockTable, command: LockCommand, runTime: RunTime): void {
  const { key } = command;
  const fresh = table.freshHolder(key);
  table.readSettled(key);
  const mayBeThere = hasClaims(table, key) || fresh !== null;
  if (fresh === 'owner' || (mayBeThere && table.findClaim(key))) readNewLease(table, command, runTime);
  else readAddition(table, command, runTime, fresh !== null);
}

export function readRenewal(table: LockTable, command: LockCommand, runTime: RunTime): void {
  if (selectClaim(table, command.key)) readNewLease(table, command, runTime);
}

/** `isNew` is false if the command is in the log already. */
export function readRelease(table: LockTable, { key }: LockCommand, isNew: boolean): void {
  const fresh = table.freshHolder(key);
  if (fresh === 'owner') return;
  // An earlier command in the log may be about to make the claim, and releasing a fresh claim reads no page.
  if (!isNew && fresh === null && !hasClaims(table, key)) return;
  if (table.findClaim(key) && !table.claim.vanished) readRemoval(table, key);
}

export function readWithdrawal(table: LockTable, { key, reader }: LockCommand): void {
  const { claim } = table;
  if (!selectClaim(table, key) || claim.vanished) return;
  if (claim.token === 0 && claim.endMs === reader.slot('endMs').number) readRemoval(table, key);
}

/** Returns false if there is no such claim. */
function selectClaim(table: LockTable, key: ClaimKey): boolean {
  const fresh = table.freshHolder(key);
  table.readSettled(key);
  return fresh === 'owner' || table.findClaim(key);
}

function readNewLease(table: LockTable, { key, reader }: LockCommand, runTime: RunTime): void {
  const { token, vanished } = table.claim;
  if (!vanished) table.readTimers(key, runTime, leaseMsOf(reader, token > 0));
}

function readAddition(
  table: LockTable,
  { key, reader }: LockCommand,
  runTime: RunTime,
  hasFreshHolder: boolean,
): void {
  const permits = reader.slot('permits');
  const isFree =
    table.waiting === 0 && table.holders + Number(hasFreshHolder) < (permits.isGiven ? permits.number : 1);
  if (!isFree && reader.slot('waits').number === 0) return;
  if (!hasFreshHolder && !reader.slot('value').isGiven && table.freshPlaceFor(key) >= 0) return;
  // The revision of the new claim will be above those of all other claims.
  const number = Number.MAX_SAFE_INTEGER;
  Object.assign(table.claim, {
    number,
    token: isFree ? number : 0,
    leaseMs: leaseMsOf(reader, isFree),
    vanished: false,
  });
  table.readClaim(key, runTime);
}

function readRemoval(table: LockTable, key: ClaimKey): void {
  table.readClaim(key);
  table.findLock(key);
  if (table.waiting > Number(table.claim.token === 0)) table.findNext(key, new ClaimKey());
}

function hasClaims(table: LockTable, key: ClaimKey): boolean {
  table.findLock(key);
  return table.holders + table.waiting > 0;
}

function leaseMsOf(reader: CommandReader, holds: boolean): number {
  return Math.min(reader.slot('ttlMs').number, holds ? Infinity : MAX_WAITING_LEASE_MS);
}
