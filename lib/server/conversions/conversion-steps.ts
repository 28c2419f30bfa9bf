import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { Datum, Result } from '../../../protocol/operations/operation.ts';
import {
  LARGE_VALUE_BYTES,
  ListCursor,
  type ListSyntax,
  SLICE_BYTES,
} from '../../operations/encoded-list.ts';
import { contentStart } from '../../operations/encoded-value.ts';
import { discardBuffer } from '../../util/discard-buffer.ts';
import type { Steps } from './conversions.ts';
import { writeJson } from './json-thread.ts';

/* The parts of a conversion that all syntaxes share. `Conversions` runs them. */

/** An allowance for each part of a result, so that a list of many small records is not taken for a small result. */
const PART_BYTES = 16;
/** JSON above this size has a buffer of its own, and freeing that at once costs little beside its conversion. */
const DISCARDED_BYTES = 256 << 10;

/** Returns the size of a result, as `Conversions` counts it. */
export function weightOf(datum: Datum | undefined): number {
  if (typeof datum !== 'object' || datum === null)
    return PART_BYTES + (typeof datum === 'string' ? datum.length : 0);
  if (datum instanceof Uint8Array) return PART_BYTES + datum.length;
  let bytes = PART_BYTES;
  for (const part of Object.values<Datum | undefined>(datum as Result)) bytes += weightOf(part);
  return bytes;
}

/** Writes the values of an encoded list. */
export function* listSteps(out: ByteWriter, list: Uint8Array, syntax: ListSyntax): Steps {
  for (const cursor = new ListCursor(list); cursor.left > 0;) {
    const large = cursor.writeSlice(out, syntax, SLICE_BYTES, LARGE_VALUE_BYTES);
    if (large !== null) yield* largeValueSteps(out, large, syntax);
    if (cursor.left > 0) yield;
  }
}

/** Writes one value above `LARGE_VALUE_BYTES`. Another thread makes its JSON. */
export function* largeValueSteps(out: ByteWriter, value: Uint8Array, syntax: ListSyntax): Steps {
  const start = syntax.isJson ? 0 : contentStart(value);
  let content = value.subarray(start);
  if (start === 0) yield writeJson(value, '', '').then((json) => (content = json));
  yield* syntax.writeLarge(out, content) ?? [];
  // As garbage, many such texts would leave holes in the allocator's memory, which stay resident.
  if (start === 0 && content.length > DISCARDED_BYTES) discardBuffer(content.buffer as ArrayBuffer);
}
