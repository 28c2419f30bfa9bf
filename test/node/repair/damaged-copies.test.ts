import t from 'tap';
import { clearPage, insertCell, PAGE_BYTES } from '../../../lib/bytes/keyed/page.ts';
import type { BadPage } from '../../../lib/bytes/paging/bad-pages.ts';
import { RECORD_HEADER_BYTES, recordBytes, sealRecord } from '../../../lib/bytes/paging/page-record.ts';
import type { Pager } from '../../../lib/bytes/paging/pager.ts';
import { combinePage } from '../../../lib/node/repair/damaged-copies.ts';
import { viewOf } from '../../../protocol/byte-writer.ts';

const NOTHING = new Uint8Array(0);

function emptyLeaf(): Buffer {
  const leaf = Buffer.alloc(PAGE_BYTES);
  clearPage(viewOf(leaf), 0, 0);
  return leaf;
}

/** Corrects an empty leaf with a flipped bit in the byte `at`. */
function correct(at: number, peers: Uint8Array): unknown {
  const record = Buffer.concat([Buffer.alloc(RECORD_HEADER_BYTES), emptyLeaf()], recordBytes(PAGE_BYTES));
  sealRecord(record, 0, 1, 1, PAGE_BYTES, 7);
  record[RECORD_HEADER_BYTES + at]! ^= 1;
  const pager = {
    files: { device: { read: () => record.subarray(0, RECORD_HEADER_BYTES + PAGE_BYTES) } },
  } as unknown as Pager;
  const file = { number: 1, seed: 7, writtenBytes: record.length };
  const page = { file, position: 0, bytes: PAGE_BYTES, isCorrupt: true } as BadPage;
  const place = { owner: 0, key: NOTHING, before: null, span: null, height: 0 };
  return combinePage(pager, page, place, NOTHING, [{ offset: 0, bytes: peers }]).next().value;
}

t.test('an empty leaf is corrected only if that of a peer is empty, too', async (t) => {
  for (const at of [4, 6, 100]) {
    const flipped = emptyLeaf();
    flipped[at]! ^= 2;
    t.ok(emptyLeaf().equals(correct(at, flipped) as Uint8Array));
  }
  const used = emptyLeaf();
  insertCell(viewOf(used), 0, 0, viewOf(Buffer.from('key')), 0, 3, 0);
  t.equal(correct(100, used), null);
});
