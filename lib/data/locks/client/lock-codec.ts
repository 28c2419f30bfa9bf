import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { LockOp } from '../operations.ts';
import { writeNumber } from '../../../../protocol/msgpack/msgpack-write.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { msgpackEnd, readUint, writeBool } from '../../../bytes/msgpack-in-place.ts';
import { machineError } from '../../../machine/shared/answer-value.ts';
import type { Runtime } from '../../../util/runtime.ts';

/* The types of locks, and the requests that are written and read by hand for speed. All others derive from `Locks`. */

/** The first byte of a msgpack array with three elements. */
const CLAIM_HEADER = 0x93;
const NIL = 0xc0;

/** A client's request for a lock. */
export interface LockRequest {
  readonly name: string;
  /** Names the claim. No other client may use the same text. */
  readonly owner: string | ClaimOwner;
  readonly ttlMs: number;
  readonly permits?: number | undefined;
  readonly delayMs?: number | undefined;
  readonly value?: unknown;
}

/** The state of a claim to a lock. */
export interface ClaimState {
  /** Null: it is waiting. */
  readonly token: number | null;
  /** When it expires unless it is renewed, on the cluster's clock. */
  readonly endMs: number;
  /** Revision of the state from which this was read. */
  readonly revision: number;
}

/** A client that holds a lock. */
export interface LockHolder<Value = unknown> {
  /** The name under which the client holds the lock. */
  readonly owner: string;
  /** The fencing token: it grows with each new holder. */
  readonly token: number;
  /** When it loses the lock unless it renews it, on the cluster's clock, in milliseconds since 1970. */
  readonly endMs: number;
  /** The value that the holder shares with others; null if there is none. */
  readonly value: Value;
}

/** A client that waits for a lock. */
export interface LockWaiter<Value = unknown> {
  readonly owner: string;
  /** When it loses its place unless it asks again, on the cluster's clock, in milliseconds since 1970. */
  readonly endMs: number;
  readonly value: Value;
}

/** Who holds a lock, and how many clients wait for it. */
export interface LockState<Value = unknown> {
  readonly revision: number;
  readonly waiting: number;
  readonly holders: readonly LockHolder<Value>[];
}

/** A lock, as `client.locks` lists it. */
export interface LockInfo {
  readonly name: string;
  /** How many clients hold the lock. */
  readonly holders: number;
  /** How many wait for it. */
  readonly waiting: number;
}

/** `waits`: whether to wait if the lock is held by others. */
export function writeAcquire(out: ByteWriter, request: LockRequest, waits: boolean): void {
  const { name, owner, ttlMs, permits = null, delayMs = null, value } = request;
  const hasValue = value !== undefined;
  const hasMore = hasValue || permits !== null || delayMs !== null;
  beginCommand(out, LockOp.acquire, hasValue ? 8 : hasMore ? 7 : 5, name, owner);
  writeNumber(out, ttlMs);
  writeBool(out, waits);
  if (!hasMore) return;
  writeValue(out, permits);
  writeValue(out, delayMs);
  if (hasValue) writeValue(out, value);
}

export function writeRelease(out: ByteWriter, { name, owner }: Pick<LockRequest, 'name' | 'owner'>): void {
  beginCommand(out, LockOp.release, 3, name, owner);
}

/** These commands are written value by value, because creating an array for each would double the time. */
function beginCommand(
  out: ByteWriter,
  op: LockOp,
  fields: number,
  name: string,
  owner: LockRequest['owner'],
): void {
  out.u8(0x90 | fields).u8(op);
  writeValue(out, name);
  if (typeof owner === 'string') writeValue(out, owner);
  else owner.write(out);
}

/** Decodes a claim; null: it does not exist (any more), or the lock is held and the client did not want to wait. */
export function decodeClaim(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): ClaimState | null {
  if (status === Status.notFound || status === Status.conflict) return null;
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  const token = bytes[start + 1] === NIL ? null : readUint(bytes, start + 1, end);
  const endMsAt = msgpackEnd(bytes, start + 1, end, 0);
  const revisionAt = msgpackEnd(bytes, endMsAt, end, 0);
  const revision = readUint(bytes, revisionAt, end);
  if (bytes[start] !== CLAIM_HEADER || revision < 0)
    throw new CordwoodError('PROTOCOL_ERROR', 'the response is not a valid lock response');
  return { token, endMs: readUint(bytes, endMsAt, end), revision };
}

/**
 * Number of digits, of five bits each, in a claim's number. When the numbers are used up, the process takes a new
 * random text.
 */
const DIGITS = 6;
const MAX_NUMBER: number = 32 ** DIGITS - 1;
const ZERO = 0x30;
const LETTER_A = 0x61;

interface Owners {
  /** The beginning of all owners, as msgpack. It is random, so that no other process has it. */
  readonly start: Buffer;
  count: number;
}

const ofRuntime = new WeakMap<Runtime, Owners>();

/**
 * A text that identifies one claim to a lock: a random text for the process, and a number. The two are never joined to
 * a string, because that would take V8 longer than all other work on them.
 */
export class ClaimOwner {
  readonly #start: Buffer;
  readonly #number: number;

  constructor(runtime: Runtime) {
    let owners = ofRuntime.get(runtime);
    if (owners === undefined || owners.count === MAX_NUMBER) {
      owners = { start: randomStart(runtime), count: 0 };
      ofRuntime.set(runtime, owners);
    }
    this.#start = owners.start;
    this.#number = ++owners.count;
  }

  write(out: ByteWriter): void {
    out.bytes(this.#start).ensure(DIGITS);
    const { buffer, position } = out;
    out.position = position + DIGITS;
    for (let at = out.position, rest = this.#number; at > position; rest >>>= 5) {
      const digit = rest & 31;
      buffer[--at] = digit < 10 ? ZERO + digit : LETTER_A - 10 + digit;
    }
  }

  toString(): string {
    return this.#start.toString('latin1', 1) + this.#number.toString(32).padStart(DIGITS, '0');
  }
}

function randomStart(runtime: Runtime): Buffer {
  const words = Array.from({ length: 2 }, () => runtime.random().toString(36).padStart(7, '0'));
  const text = `${words.join('')}_`;
  return Buffer.from([0xa0 | (text.length + DIGITS), ...Buffer.from(text)]);
}
