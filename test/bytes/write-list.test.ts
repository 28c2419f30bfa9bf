// @shares-process
import { decode } from '@msgpack/msgpack';
import t from '../support/tap.ts';
import { writePage, writeStrBytes } from '../../lib/bytes/msgpack-in-place.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';

/** Lists items of `itemBytes` bytes, and returns how many the page has and whether there are more. */
function list(items: number, limit: number, itemBytes = 1): [length: number, more: boolean] {
  const item = new Uint8Array(itemBytes).fill(0x61);
  const out = new ByteWriter(64).u8(0x92);
  let at = 0;
  writePage(
    out,
    limit,
    () => at++ < items,
    () => writeStrBytes(out, item, 0, itemBytes),
  );
  const [more, page] = decode(out.take()) as [boolean, string[]];
  t.ok(page.every((text) => text.length === itemBytes));
  return [page.length, more];
}

t.test('a page tells whether there are more items', async (t) => {
  t.strictSame(list(0, 3), [0, false]);
  t.strictSame(list(2, 3), [2, false]);
  t.strictSame(list(3, 3), [3, false]);
  t.strictSame(list(4, 3), [3, true]);
});

t.test('a page ends with the item that makes it exceed the size limit', async (t) => {
  t.strictSame(list(3, 1000, 600_000), [2, true]);
  t.strictSame(list(2, 1000, 600_000), [2, false]);
  t.strictSame(list(2, 1000, 3_000_000), [1, true]);
});
