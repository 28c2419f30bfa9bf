import { type ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { StackOp } from '../../../protocol/machines/stacks.ts';
import { decodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { decodePlain, machineError } from '../../machine/shared/answer-value.ts';

/*
 * Encodes commands and queries of the stack machine, and decodes its results for callers. All clients of the machine
 * use these functions; the machine itself reads commands in place (`StackCommand`).
 */

/** A stack and the number of values on it. */
export interface StackInfo {
  readonly name: string;
  readonly size: number;
}

/** Writes `[op, name]`, or the beginning of `[op, name, x]` if `elements` is 3. */
export function writeStackOp(out: ByteWriter, op: StackOp, name: string, elements = 2): void {
  if (typeof name !== 'string') throw new TypeError('the name of a stack must be a string');
  out.u8(0x90 | elements).u8(op);
  writeValue(out, name);
}

export function writeList(out: ByteWriter, prefix: string, after: string, limit: number): void {
  writeValue(out, [StackOp.list, prefix, after, limit]);
}

export function decodeCreated(status: number, bytes: Uint8Array, start: number, end: number): boolean {
  if (status === Status.ok) return true;
  if (status === Status.exists) return false;
  throw stackError(status, bytes, start, end);
}

/** Decodes the answers to drop and exists: whether the stack existed. */
export function decodeFound(status: number, bytes: Uint8Array, start: number, end: number): boolean {
  if (status === Status.ok) return true;
  if (status === Status.notFound) return false;
  throw stackError(status, bytes, start, end);
}

export function decodeSize(status: number, bytes: Uint8Array, start: number, end: number): number {
  if (status !== Status.ok) throw stackError(status, bytes, start, end);
  const size = decodeValue(bytes, start, end);
  if (typeof size !== 'number') throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not a size');
  return size;
}

/** Returns the value, or undefined if the stack is empty. */
export function decodeTaken(status: number, bytes: Uint8Array, start: number, end: number): unknown {
  if (status === Status.ok) return decodePlain(bytes, start, end);
  if (status === Status.empty) return undefined;
  throw stackError(status, bytes, start, end);
}

/** Like `decodeTaken`, but returns the value as the msgpack bytes that were stored. */
export function decodeTakenBytes(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): Uint8Array | undefined {
  if (status === Status.ok) return copyOf(bytes, start, end);
  if (status === Status.empty) return undefined;
  throw stackError(status, bytes, start, end);
}

export function decodeValues(status: number, bytes: Uint8Array, start: number, end: number): unknown[] {
  if (status === Status.empty) return [];
  if (status !== Status.ok) throw stackError(status, bytes, start, end);
  const values = decodePlain(bytes, start, end);
  if (!Array.isArray(values)) throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not an array');
  return values;
}

export function decodePage(status: number, bytes: Uint8Array, start: number, end: number): StackInfo[] {
  return decodeValues(status, bytes, start, end).map((entry) => {
    const [name, size] = Array.isArray(entry) ? (entry as unknown[]) : [];
    if (typeof name === 'string' && typeof size === 'number') return { name, size };
    throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not a list of stacks');
  });
}

function stackError(status: number, bytes: Uint8Array, start: number, end: number): CordwoodError {
  return machineError(status, bytes, start, end, 'the stack does not exist');
}
