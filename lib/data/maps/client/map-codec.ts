import { type ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { MapOp } from '../operations.ts';
import { writeArrayHeader } from '../../../../protocol/msgpack/msgpack-write.ts';
import { skipValue } from '../../../../protocol/msgpack/msgpack-scan.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { decodeOrKeep, machineError } from '../../../machine/shared/answer-value.ts';
import { AS_OBJECTS, type ValueCodec, writeLock } from '../../../machine/shared/operation-codec.ts';
import { arrayLength, msgpackEnd, readUint } from '../../../bytes/msgpack-in-place.ts';
import type { Decode } from '../../../client/calls/call.ts';

/* The types of maps, and the requests that are written and read by hand for speed. All others derive from `Maps`. */

/** First byte of an array with three elements. */
const ARRAY_OF_3 = 0x93;

/** An entry of a map. */
export interface MapEntry<Value = unknown> {
  readonly key: string;
  readonly value: Value;
  /** Number of the entry's last change. Numbers only grow, so a later change has a higher one. */
  readonly revision: number;
  /** When the entry expires, on the cluster's clock, in milliseconds since 1970; absent if it does not. */
  readonly endMs?: number;
}

/** A map, as `client.maps` lists it. */
export interface MapInfo {
  readonly name: string;
  /** Number of keys. */
  readonly size: number;
}

/** A lock that the client must hold for a change to be made. A `HeldLock` is one. */
export interface LockCondition {
  readonly name: string;
  readonly token: number;
}

/** A condition that must hold for a transaction to take effect. */
export interface MapCondition {
  /** Default: the map whose `transact` is called. */
  readonly map?: string | undefined;
  readonly key: string;
  /** Revision that the entry must have; 0: the key must not exist. */
  readonly revision: number;
}

/** One change of a transaction: a value to put, or `delete`. */
export type MapChange = {
  /** Default: the map whose `transact` is called. */
  readonly map?: string | undefined;
  readonly key: string;
} & (
  | { readonly value: unknown; readonly ttlMs?: number | undefined; readonly delete?: undefined }
  | { readonly delete: true; readonly value?: undefined; readonly ttlMs?: undefined }
);

export interface MapTransaction {
  readonly conditions?: readonly MapCondition[] | undefined;
  readonly changes: readonly MapChange[];
  /** Make the change only if the client still holds this lock. Otherwise the call fails with `CONFLICT`. */
  readonly ifLock?: LockCondition;
}

/** One page of `map.pages`. */
export interface MapPage<Value = unknown> {
  /** Revision of the state from which the page was read. A watch that begins after it misses nothing. */
  readonly revision: number;
  /** Whether there are more keys after those of this page. */
  readonly more: boolean;
  readonly entries: readonly MapEntry<Value>[];
}

/** A change that a watch reports. Each type names `key` and `value`, so that a loop can destructure them. */
export type MapEvent<Value = unknown> =
  | ({
      readonly type: 'put';
      /**
       * Further events belong with this one: the rest of its transaction, or of the `initial` entries. A watch that
       * began after its revision would miss them, so store the revision only of events that lack this.
       */
      readonly more?: true;
    } & MapEntry<Value>)
  | {
      readonly type: 'delete';
      readonly key: string;
      readonly value?: undefined;
      readonly revision: number;
      readonly more?: true;
    }
  /** Everything up to this revision has been reported. Comes only if the watch asks for `progress`. */
  | {
      readonly type: 'progress';
      readonly key?: undefined;
      readonly value?: undefined;
      readonly revision: number;
      readonly more?: undefined;
    };

/** Writes `[op, map, key]`, or the beginning of an array with more `elements`. */
export function writeKeyOp(out: ByteWriter, op: MapOp, map: string, key: string, elements = 3): void {
  out.u8(0x90 | elements).u8(op);
  writeKey(out, map, key);
}

/** Writes a transaction. `name` is the map for conditions and changes that do not name one. */
export function writeTransaction(
  out: ByteWriter,
  name: string,
  { conditions = [], changes, ifLock }: MapTransaction,
  codec: ValueCodec = AS_OBJECTS,
): void {
  out.u8(ifLock === undefined ? 0x93 : 0x94).u8(MapOp.transact);
  writeArrayHeader(out, conditions.length);
  for (const { map = name, key, revision } of conditions) {
    writeArrayHeader(out, 3);
    writeKey(out, map, key);
    writeValue(out, revision);
  }
  writeArrayHeader(out, changes.length);
  for (const change of changes) {
    const { map = name, key, value, ttlMs } = change;
    if ((value === undefined) !== (change.delete === true))
      throw new TypeError('a change must have either a value or `delete: true`');
    writeArrayHeader(out, change.delete === true ? 2 : ttlMs === undefined ? 3 : 4);
    writeKey(out, map, key);
    if (change.delete === true) continue;
    codec.write(out, value);
    if (ttlMs !== undefined) writeValue(out, ttlMs);
  }
  if (ifLock !== undefined) writeLock(out, ifLock);
}

function writeKey(out: ByteWriter, map: string, key: string): void {
  if (typeof map !== 'string') throw new TypeError('the name of a map must be a string');
  if (typeof key !== 'string') throw new TypeError('a key must be a string');
  writeValue(out, map);
  writeValue(out, key);
}

/** Decodes the answer to a get: the value; undefined if there is no such key. */
export function decodeEntryValue(status: number, bytes: Uint8Array, start: number, end: number): unknown {
  if (status === Status.notFound) return undefined;
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  // Of `[revision, endMs, value]`, only the value is decoded: decoding everything takes three times as long.
  const afterRevision = bytes[start] === ARRAY_OF_3 ? skipValue(bytes, start + 1, end) : -1;
  const valueStart = afterRevision === -1 ? -1 : skipValue(bytes, afterRevision, end);
  if (valueStart === -1) throw new CordwoodError('PROTOCOL_ERROR', 'the response is not a valid map entry');
  return decodeOrKeep(bytes, valueStart, end);
}

export interface Stored {
  readonly value: Uint8Array;
  readonly revision: number;
  readonly endMs: number | undefined;
}

/** Reads `[revision, endMs, value]`. The value stays bytes, so that each read gets an object of its own. */
export const decodeStored: Decode<Stored | undefined> = (status, bytes, start, end) => {
  if (status === Status.notFound) return undefined;
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  const endAt = arrayLength(bytes, start, end) === 3 ? msgpackEnd(bytes, start + 1, end, 0) : -1;
  const valueAt = endAt < 0 ? -1 : msgpackEnd(bytes, endAt, end, 0);
  if (valueAt < 0) throw new CordwoodError('PROTOCOL_ERROR', 'the response is not a valid map entry');
  const endMs = readUint(bytes, endAt, end);
  return {
    value: copyOf(bytes, valueAt, end),
    revision: readUint(bytes, start + 1, end),
    endMs: endMs < 0 ? undefined : endMs,
  };
};
