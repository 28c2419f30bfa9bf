// Damage that is aimed at what pages hold, since their layout differs from node to node.
import { positionOf, RECORD_HEADER_BYTES } from '../../../lib/bytes/paging/page-record.ts';
import type { Place } from '../../../lib/bytes/paging/pool-content.ts';
import { ReadAhead } from '../../../lib/bytes/paging/read-ahead.ts';
import { SNAPSHOT_DIRECTORY } from '../../../lib/log/directory-layout.ts';
import { copiesPathOf, CopyIndex } from '../../../lib/log/pages/inner-copies.ts';
import { pageFilePath } from '../../../lib/log/pages/page-directory.ts';
import { snapshotsIn } from '../../../lib/log/snapshots/snapshot-files.ts';
import { type Store, storesOf } from '../../../lib/node/7-repair/data/stores.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { DATA_PATH } from '../../../lib/testing/cluster/sim-storage.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Returns where the slabs whose place `isHit` begin on a node's disk. */
export function recordsOf(
  { raft }: SimNode,
  isHit: (place: Place, store: Store) => boolean,
): [path: string, offset: number][] {
  const { machine, pager } = raft![INTERNALS].state;
  const hits: [path: string, offset: number][] = [];
  for (const store of storesOf(machine)) {
    const { content, pool } = store;
    const found = (slab: number, place: Place): void => {
      const address = pool.addressOf(slab);
      if (address === 0 || !isHit(place, store)) return;
      const file = pager.files!.fileOf(address);
      if (positionOf(address) < file.writtenBytes)
        hits.push([pageFilePath(DATA_PATH, file.number), positionOf(address) + RECORD_HEADER_BYTES]);
    };
    Array.from(content.search(new Set(Array(pool.numbers).keys()), found, false));
  }
  return hits;
}

/** Returns where the second copies of these slabs begin. */
function copiesOf({ storage }: SimNode, records: [string, number][]): [path: string, offset: number][] {
  const disk = storage.disk.clone();
  return records.flatMap(([pages, offset]) => {
    const [path, index] = [copiesPathOf(pages), new CopyIndex()];
    if (disk.exists(path)) Array.from(index.read(disk, disk.open(path, 'read')));
    const copies = index.offsets.get(offset - RECORD_HEADER_BYTES) ?? [];
    return copies.map((at): [string, number] => [path, at + RECORD_HEADER_BYTES]);
  });
}

/** Destroys all inner pages in a node's page files, but not their second copies. Returns how many there were. */
export function rotInnerPages(node: SimNode): number {
  const { storage } = node;
  const hits = recordsOf(node, ({ height }) => height > 0);
  for (const [path, offset] of hits)
    for (let i = 0; i < 4096; i++) storage.disk.corrupt(path, offset + i, 0x55);
  storage.tainted = true;
  storage.damages++;
  return hits.length;
}

/** Flips bits of `count` bytes from this `byte` on in each slab on a node's disk whose place `isHit`, and in its copies. Returns how many there were. */
export function rot(
  node: SimNode,
  isHit: (place: Place, store: Store) => boolean,
  byte = 20,
  mask = 3,
  count = 1,
): number {
  const { storage } = node;
  // The file may have been cut short.
  const hits = recordsOf(node, isHit).filter(
    ([path, offset]) => offset + byte + count <= storage.disk.content(path).length,
  );
  for (const [path, offset] of [...hits, ...copiesOf(node, hits)])
    for (let i = 0; i < count; i++) storage.disk.corrupt(path, offset + byte + i, mask);
  storage.tainted = true;
  storage.damages++;
  return hits.length;
}

/** What a running node has read ahead, also for `rot`, may be a good copy. */
export function forgetReadAhead({ raft }: SimNode): void {
  const files = raft![INTERNALS].state.pager.files!;
  const readAhead = Object.assign(new ReadAhead(files.device), { reads: files.readAhead.reads });
  Object.assign(files, { readAhead });
}

/** Whether a place is that of a value whose key ends with `text`. */
export function isValueOf({ key, span }: Place, text: string): boolean {
  return span !== null && Buffer.from(key).toString('latin1').endsWith(text);
}

/** Damages 4 KiB of a node's newest snapshot file, from this share of its length on. */
export function rotSnapshot({ storage }: SimNode, share: number): void {
  const { disk } = storage;
  const path = snapshotsIn(disk, `${DATA_PATH}/${SNAPSHOT_DIRECTORY}`).at(-1)!;
  const { length } = disk.content(path);
  const start = Math.floor(share * length);
  for (let at = start; at < Math.min(length, start + 4096); at++) disk.corrupt(path, at, 0x55);
}

/** Whether a place is the leaf of the map `table` that has the key `wanted`. */
export function isLeafOf(
  { owner, key, before, span, height }: Place,
  table: number,
  wanted: string,
): boolean {
  const bytes = Buffer.from(wanted, 'latin1');
  const isBelow = before === null || bytes.compare(before) < 0;
  return owner === table && span === null && height === 0 && bytes.compare(key) >= 0 && isBelow;
}
