import { arrayLength, headerBytes, msgpackEnd, opOf, strLength } from '../bytes/msgpack-in-place.ts';
import { MapOp } from '../data/maps/operations.ts';
import { storeName } from '../data/workflows/layout.ts';
import { Limits } from '../../protocol/constants.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';

/**
 * Yields where each change of a `commit` that clears a map begins and ends. Other changes
 * are only skipped, since they may be large.
 */
export function* clearsIn(bytes: Uint8Array, start: number, end: number): Generator<[number, number]> {
  const [, , changes] = elementsOf(bytes, start, end);
  if (changes === undefined) return;
  for (const change of elementsOf(bytes, ...changes)) {
    if (opOf(bytes, ...change) !== MapOp.clearAtOnce) continue;
    const [, name] = elementsOf(bytes, ...change);
    // Workers clear the steps of each run that they remove.
    if (name !== undefined && !isOfWorkflow(bytes, ...name)) yield change;
  }
}

function isOfWorkflow(bytes: Uint8Array, start: number, end: number): boolean {
  return (
    strLength(bytes, start, end) >= 0 && (decodeValue(bytes, start, end) as string).startsWith(storeName(''))
  );
}

/** A client may have sent anything, so this ends where the array is not well-formed. */
function* elementsOf(bytes: Uint8Array, start: number, end: number): Generator<[number, number]> {
  let at = start + headerBytes(bytes[start]!);
  for (let left = arrayLength(bytes, start, end); left > 0; left--) {
    // A value in a change is nested in three arrays.
    const next = msgpackEnd(bytes, at, end, Limits.maxValueDepth + 3);
    if (next < 0) return;
    yield [at, next];
    at = next;
  }
}
