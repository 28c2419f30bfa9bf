import { ByteWriter, viewOf } from '../../../../protocol/byte-writer.ts';
import { type ChunkReader, damaged } from '../../../bytes/chunk-reader.ts';
import type { Pager } from '../../../bytes/paging/pager.ts';
import type { KeyLog } from './key-log.ts';
import { KEY_AT, keyBytesAt, recordBytesAt } from './key-record.ts';
import { KeyedAnswers, type KeysView } from './keyed-answers.ts';

/*
 * The idempotency keys in a snapshot, from `KEY_RETENTION_LEVEL` on. For each owner, in ascending order:
 *
 * | owner u64 | keys u64 | displaced u64 | droppedBytes u64 | responseBytes u64 | records … | long responses … |
 *
 * See `FrozenLog` and `key-record.ts`. Records are copied by the slab, because there may be millions.
 */
const LOG_HEAD_BYTES = 40;

/** Each piece is valid until the next one is requested. */
export function* writeKeys({ logs }: KeysView): Generator<Uint8Array, void, undefined> {
  const out = new ByteWriter(LOG_HEAD_BYTES);
  for (const { owner, count, displaced, droppedBytes, responseBytes, records, responses } of logs) {
    out.clear();
    out.u64(owner).u64(count).u64(displaced).u64(droppedBytes).u64(responseBytes);
    yield out.buffer.subarray(0, out.position);
    for (const pieces of [records, responses])
      for (const piece of pieces) {
        // The reader may pause in the middle of a piece, and the slab may be evicted then.
        out.clear();
        yield out.bytes(piece).buffer.subarray(0, piece.length);
      }
  }
}

/** @throws CordwoodError `SNAPSHOT_DAMAGED` */
export async function readKeys(
  reader: ChunkReader,
  total: number,
  pager: Pager | null,
): Promise<KeyedAnswers> {
  const keyed = new KeyedAnswers();
  keyed.pool.pageTo(pager);
  for (let previous = -1; keyed.count < total;) {
    const [owner, count, displaced] = [await reader.u64(), await reader.u64(), await reader.u64()];
    const [droppedBytes, responseBytes] = [await reader.u64(), await reader.u64()];
    if (owner <= previous || count === 0 || count > total - keyed.count || displaced > count)
      throw damaged('a list of idempotency keys has an invalid header');
    previous = owner;
    const log = keyed.newLog(owner, droppedBytes);
    while (!readRecords(reader, keyed, log, count, displaced)) await reader.fill(reader.available + 1);
    while (log.responses.bytes < responseBytes) {
      await reader.fill(1);
      const bytes = Math.min(reader.available, responseBytes - log.responses.bytes);
      log.responses.append(viewOf(reader.buffer), reader.at, (reader.at += bytes));
    }
    if (!log.isConsistent) throw damaged('the stored responses do not match their idempotency keys');
    keyed.endChange(log);
  }
  return keyed;
}

/** Reads the records that have arrived. Returns whether `log` has all `count` now. */
function readRecords(
  reader: ChunkReader,
  keyed: KeyedAnswers,
  log: KeyLog,
  count: number,
  displaced: number,
): boolean {
  const view = viewOf(reader.buffer);
  while (log.count < count) {
    const { at, available } = reader;
    if (available < KEY_AT || available < recordBytesAt(view, at)) return false;
    log.addRecord(keyed.hashOf(view, at + KEY_AT, at + KEY_AT + keyBytesAt(view, at)), view, at);
    if (log.count <= displaced) log.displace();
    reader.at += recordBytesAt(view, at);
  }
  return true;
}
