import { readU16 } from '../../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES, Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { OPERATIONS } from '../../../protocol/machines/tables.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';

/** A command as it appears in the audit log. */
export interface NamedCommand {
  readonly action: string;
  /** Name of the stack, map, lock, counter or queue. Empty for a transaction, which may concern several maps. */
  readonly target: string;
}

const NAMES = new Map<unknown, string>(
  OPERATIONS.filter(({ table, name }) => name in table.numbers).map(({ op, audit }) => [op, audit]),
);

/**
 * Returns the operation of the write frame `bytes[start, end)`, and the stack, map, lock, counter or queue that it
 * concerns; null for other commands.
 */
export function commandOfFrame(bytes: Uint8Array, start: number, end: number): NamedCommand | null {
  const kind = bytes[start + 4];
  if (kind === Kind.mergedWrite || kind === Kind.keyedMergedWrite) {
    const key = start + FRAME_HEADER_BYTES;
    return commandOf(bytes, kind === Kind.mergedWrite ? key : key + 2 + readU16(bytes, key), end);
  }
  const body = start + WRITE_HEADER_BYTES;
  if (kind === Kind.command) return commandOf(bytes, body, end);
  return kind === Kind.keyedCommand ? commandOf(bytes, body + 2 + readU16(bytes, body), end) : null;
}

/** Reads operation and name, but not the values. */
export function commandOf(bytes: Uint8Array, at: number, end: number): NamedCommand | null {
  // An array of up to 15 elements. All commands have fewer.
  if ((bytes[at]! & 0xf0) !== 0x90) return null;
  const name = skipValue(bytes, at + 1, end);
  const rest = name === -1 ? -1 : skipValue(bytes, name, end);
  if (rest === -1) return null;
  const action = NAMES.get(decodeValue(bytes, at + 1, name));
  if (action === undefined) return null;
  if (action === 'map.transact') return { action, target: '' };
  const target = decodeValue(bytes, name, rest);
  return typeof target === 'string' ? { action, target } : null;
}
