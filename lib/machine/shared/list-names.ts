import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { writeArrayHeader, writeList, writeStrBytes } from '../../bytes/msgpack-in-place.ts';
import type { KeyedEntry } from '../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { prefixRange } from '../../bytes/keyed/keyed-cursor.ts';
import { type CommandReader, limitOf } from '../../bytes/command-reader.ts';

/**
 * Answers the query `[op, prefix?, after?, limit?]` that `reader` has read, for a map whose keys are names. The answer
 * has an array `[name, …]` for each. `writeFacts` writes its `facts` further elements.
 */
export function listNames(
  reader: CommandReader,
  names: KeyedMap,
  out: ByteWriter,
  facts: number,
  writeFacts: (entry: KeyedEntry) => void,
): number {
  const after = reader.slot('after');
  const cursor = names.cursor(prefixRange(reader.slot('prefix').text, after.isGiven ? after.text : null));
  const { entry, key } = cursor;
  writeList(
    out,
    limitOf(reader),
    () => cursor.next(),
    () => {
      writeArrayHeader(out, 1 + facts);
      writeStrBytes(out, key.buffer, 0, key.position);
      writeFacts(entry);
    },
  );
  return Status.ok;
}
