import { frameEnd } from '../../protocol/client/write-frame.ts';
import { RECORD_HEADER_BYTES, WRITE_HEADER_BYTES } from '../../protocol/constants.ts';
import { recordBodyBytes, recordKind } from '../../protocol/record.ts';
import { EntryKind } from '../core/types.ts';

/** Yields the offsets in `records` of the write frames of the record at `start`. Only a batch has any. */
export function* frameStarts(records: Uint8Array, start = 0): Generator<number> {
  if (recordKind(records, start) !== EntryKind.batch) return;
  const body = start + RECORD_HEADER_BYTES;
  const end = body + recordBodyBytes(records, start);
  for (let at = body; at + WRITE_HEADER_BYTES <= end; at = frameEnd(records, at)) yield at;
}
