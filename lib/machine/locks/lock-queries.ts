import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { LockOp, Locks } from '../../../protocol/machines/locks.ts';
import type { KeyedCursor } from '../../bytes/keyed/keyed-cursor.ts';
import { CommandReader, limitOf } from '../../bytes/command-reader.ts';
import {
  writeArrayHeader,
  writeList,
  writeNil,
  writeStrBytes,
  writeUint,
} from '../../bytes/msgpack-in-place.ts';
import { listNames } from '../shared/list-names.ts';
import type { Claim } from './claim.ts';
import { ClaimKey, ZERO_IN_NAME } from './claim-key.ts';
import type { LockTable } from './lock-table.ts';

/**
 * Answers the queries of `Locks`. With `waitMs`, `claim` is answered as soon as the claim is no longer waiting, and
 * `holders` as soon as the newest holder has another token.
 */
export class LockQueries {
  readonly #reader = new CommandReader(Locks);
  readonly #key = new ClaimKey();
  readonly #slots = this.#key.slotsOf(this.#reader);
  readonly #found = new ClaimKey();

  answer(
    table: LockTable,
    bytes: Uint8Array,
    start: number,
    end: number,
    out: ByteWriter,
    revision: number,
  ): number {
    const reader = this.#reader;
    const op = reader.query(bytes, start, end);
    if (op < 0) return reader.refuse(out);
    if (op === LockOp.locks) {
      table.settleAll();
      return listNames(reader, table.locks, out, 2, ({ page, headAt }) => {
        writeUint(out, page.getUint32(headAt, true));
        writeUint(out, page.getUint32(headAt + 4, true));
      });
    }
    if (!this.#select(table, op)) return reader.refuse(out, ZERO_IN_NAME);
    if (op === LockOp.holders) this.#writeHolders(table, out, revision);
    else if (op === LockOp.waiting)
      this.#writeClaims(table, table.waitersOf(this.#key), out, limitOf(reader));
    else if (table.findClaim(this.#key) && !table.claim.vanished) writeClaim(out, table.claim, revision);
    else {
      writeNil(out);
      return Status.notFound;
    }
    return Status.ok;
  }

  /** See `StateMachine.waitMs`. `revision`: the last change to any lock on this node. */
  waitMs(table: LockTable, bytes: Uint8Array, start: number, end: number, revision: number): number {
    const reader = this.#reader;
    const op = reader.query(bytes, start, end);
    const waitMs = reader.slot('waitMs').number;
    if ((op !== LockOp.holders && op !== LockOp.claim) || waitMs === 0 || !this.#select(table, op)) return 0;
    if (op === LockOp.holders)
      return table.newestToken(this.#key) === reader.slot('token').number ? waitMs : 0;
    // This node may not have applied the claim yet.
    if (revision < reader.slot('revision').number) return waitMs;
    return table.findClaim(this.#key) && table.claim.token === 0 ? waitMs : 0;
  }

  /** Completes the key of a query for one lock. Returns false if it is not valid. */
  #select(table: LockTable, op: number): boolean {
    const [name, owner] = this.#slots;
    if (!this.#key.complete(name, op === LockOp.claim ? owner : null)) return false;
    table.settle(this.#key);
    return true;
  }

  #writeHolders(table: LockTable, out: ByteWriter, revision: number): void {
    table.findLock(this.#key);
    writeArrayHeader(out, 3);
    writeUint(out, revision);
    writeUint(out, table.waiting);
    this.#writeClaims(table, table.holdersOf(this.#key), out, Infinity);
  }

  /** Writes `[[owner, token, endMs, value], …]`, without a token for claims that wait. */
  #writeClaims(table: LockTable, cursor: KeyedCursor, out: ByteWriter, limit: number): void {
    const key = this.#key;
    const found = this.#found;
    const next = (): boolean => cursor.next() && table.findOwner(key, cursor, found);
    writeList(out, limit, next, () => {
      const { token, endMs } = table.claim;
      writeArrayHeader(out, token === 0 ? 3 : 4);
      writeStrBytes(out, found.bytes, found.nameEnd + 1, found.end);
      if (token > 0) writeUint(out, token);
      writeUint(out, endMs);
      table.claims.entry.copyValue(out);
    });
  }
}

/** Writes `[token or nil, endMs, revision]`. */
export function writeClaim(out: ByteWriter, { token, endMs }: Claim, revision: number): void {
  writeArrayHeader(out, 3);
  if (token === 0) writeNil(out);
  else writeUint(out, token);
  writeUint(out, endMs);
  writeUint(out, revision);
}
