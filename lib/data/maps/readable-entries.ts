import { ByteWriter, readU32, readU64 } from '../../../protocol/byte-writer.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import type { Place, PoolContent } from '../../bytes/paging/pool-content.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { type CopySource, itemsIn } from '../../operations/data-copy.ts';
import { Maps } from './operations.ts';
import { HEAD_BYTES, withoutMark } from './state/map-entries.ts';
import { MapPart } from './state/map-part.ts';

const STEP_BYTES = 256 << 10;

/**
 * Yields the entries of a map in a backup whose keys begin with `prefix`, as `Maps.list` does. That query
 * stops at lost data, whereas this function describes the gap to `onGap` and continues.
 */
export function* readableEntries(
  source: CopySource,
  name: string,
  prefix: string,
  onGap: (what: string) => void,
): Generator<Result> {
  if (!source.hasGaps) {
    yield* itemsIn(source, Maps.list, { name, prefix, withValues: true });
    return;
  }
  const content = poolsOf(source.parts.find((part) => part instanceof MapPart)!)[0]!.content!;
  const nameBytes = Buffer.byteLength(name) + 1;
  const quoted = (key: Uint8Array): string => JSON.stringify(Buffer.from(key).toString('utf8', nameBytes));
  const first = Buffer.from(`${name}\0${prefix}`);
  // The byte 0xff never occurs in UTF-8.
  const before = Buffer.concat([first, Buffer.of(0xff)]);
  const isInside = (key: Uint8Array | null): key is Uint8Array => key !== null && before.compare(key) > 0;
  for (let key: Uint8Array | null = first; isInside(key);) {
    const out = new ByteWriter();
    const copied = content.copy({ owner: 0, key, before, span: null }, out, () => out.position >= STEP_BYTES);
    yield* entriesIn(Buffer.from(out.take()), nameBytes);
    if (copied.end === 'all' || copied.end === 'absent') return;
    key = copied.rest.key;
    if (copied.end === 'limit') continue;
    const { span, before: end } = placeOf(content, copied.page);
    if (span !== null) onGap(`the key ${quoted(key)}`);
    else onGap(`the keys from ${quoted(key)} ${isInside(end) ? `up to ${quoted(end)}` : 'on'}`);
    key = span === null ? end : Buffer.concat([key, Buffer.of(0)]);
  }
}

function placeOf(content: PoolContent, page: BadPage): Place {
  let place = content.find(page);
  if (place === null) Array.from(content.search(new Set([page.slab]), (_, found) => (place = found), false));
  return place!;
}

/** Reads what `TreeContent.copy` has written. */
function* entriesIn(bytes: Buffer, nameBytes: number): Generator<Result> {
  for (let at = 0; at < bytes.length;) {
    const head = at + 8 + readU32(bytes, at);
    const key = bytes.toString('utf8', at + 8 + nameBytes, head);
    at = head + HEAD_BYTES + readU32(bytes, at + 4);
    const value = bytes.subarray(head + HEAD_BYTES, at);
    yield {
      key,
      revision: readU64(bytes, head),
      endMs: withoutMark(readU64(bytes, head + 8)) || null,
      value,
    };
  }
}
