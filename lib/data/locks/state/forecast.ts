import type { CommandReader } from '../../../bytes/command-reader.ts';
import type { RunTime } from '../../../machine/shared/due-times.ts';
import { LockOp, MAX_WAITING_LEASE_MS } from '../operations.ts';
import { ClaimKey } from './claim.ts';
import type { LockTable } from './lock-table.ts';

/** A decoded lock command. */
interface Command {
  readonly op: number;
  readonly reader: CommandReader;
  readonly key: ClaimKey;
  readonly runTime: RunTime;
  /** False if it is in the log already. */
  readonly isNew: boolean;
}

/** Reads what `LockPart.apply` would read, and changes nothing (`LossHandling.reads`). */
export function readAhead(table: LockTable, command: Command): void {
  const { key, op, reader } = command;
  const { claim } = table;
  const fresh = table.freshHolder(key);
  if (op === LockOp.release) {
    if (fresh === 'owner') return;
    // An earlier command in the log may be about to make the claim, and releasing a fresh claim reads no
    // page.
    if (!command.isNew && fresh === null && !hasClaims(table, key)) return;
    if (table.findClaim(key) && !claim.vanished) readRemoval(table, key);
    return;
  }
  table.readSettled(key);
  const mayBeThere = op !== LockOp.acquire || hasClaims(table, key) || fresh !== null;
  if (fresh !== 'owner' && !(mayBeThere && table.findClaim(key))) {
    if (op === LockOp.acquire) readAddition(table, command, fresh !== null);
    return;
  }
  if (claim.vanished) return;
  if (op !== LockOp.withdraw) table.readTimers(key, command.runTime, leaseMsOf(reader, claim.token > 0));
  else if (claim.token === 0 && claim.endMs === reader.slot('endMs').number) readRemoval(table, key);
}

function readAddition(table: LockTable, { key, reader, runTime }: Command, hasFreshHolder: boolean): void {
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
