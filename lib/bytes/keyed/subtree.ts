import { ByteWriter, readU32, viewOf } from '../../../protocol/byte-writer.ts';
import type { EntryStub } from '../../../protocol/peer/peer-repair.ts';
import { LONG_VALUE_BYTES } from './keyed-entry.ts';
import {
  CELL_HEADER_BYTES,
  cellAt,
  CHILD_BYTES,
  clearPage,
  countOf,
  insertCell,
  isLongValue,
  markCell,
  PAGE_BYTES,
  setChild,
} from './page.ts';
import type { LongValues } from '../long-values.ts';
import type { Slab, SlabPool } from '../slab-pool.ts';
import type { Place } from '../paging/pool-content.ts';

const ENTRY_HEADER_BYTES = 8;
/** Added to the `valueBytes` of an entry whose value is left out. */
const LOST = 2 ** 31;

interface Target {
  readonly pool: SlabPool;
  readonly longValues: LongValues;
  readonly headBytes: number;
}

/** A page that has no slab yet, and whose references to other slabs are still open. */
class Draft {
  readonly bytes = new Uint8Array(PAGE_BYTES);
  readonly page = viewOf(this.bytes);
  readonly children: Draft[] = [];
  /** The long values, by the index of their cells. A lost value is represented by its length. */
  readonly longValues = new Map<number, Uint8Array | number>();
  /** The shortest key that separates it from the page before. */
  readonly from: Uint8Array;

  constructor(from: Uint8Array) {
    this.from = from;
    // Any open view may refer to the page that this draft replaces. With the oldest stamp, the page is copied
    // before a change.
    clearPage(this.page, 0, 0);
  }

  /** Returns where the tail begins; −1 if the page is full. */
  append(key: Uint8Array, tailBytes: number): number {
    const cell = insertCell(this.page, 0, countOf(this.page, 0), viewOf(key), 0, key.length, tailBytes);
    return cell < 0 ? -1 : cell + CELL_HEADER_BYTES + key.length;
  }
}

/**
 * Makes `slab` the top of a new tree of the place's height, with the entries in `content`. Its parent stays as it is.
 * Returns false, and changes nothing, if the entries are not those of such a tree.
 */
export function rebuildSubtree(target: Target, slab: Slab, place: Place, content: Uint8Array): boolean {
  const mayBeEmpty =
    (place.key.length === 0 && place.before === null) ||
    target.pool.pager?.files?.mayHaveEmptyLeaves === true;
  if (content.length === 0 && !mayBeEmpty) return false;
  let level = leavesOf(content, target.headBytes, place);
  for (let height = 0; level !== null && height < place.height; height++) level = parentsOf(level);
  if (level?.length !== 1) return false;
  target.pool.refill(slab, finish(target, level[0]!));
  return true;
}

/** Returns an entry for `rebuildSubtree`, whose value gets slabs that cannot be read. */
export function entryWithoutValue(key: Uint8Array, { head, valueBytes }: EntryStub): Uint8Array {
  return new ByteWriter(64)
    .u32(key.length)
    .u32(LOST + valueBytes)
    .bytes(key)
    .bytes(head)
    .take();
}

function leavesOf(content: Uint8Array, headBytes: number, { key: from, before }: Place): Draft[] | null {
  const leaves = [new Draft(from)];
  let last: Uint8Array | null = null;
  for (let at = 0; at < content.length;) {
    const keyAt = at + ENTRY_HEADER_BYTES;
    if (keyAt > content.length) return null;
    const headAt = keyAt + readU32(content, at);
    const valueAt = headAt + headBytes;
    const isLost = readU32(content, at + 4) >= LOST;
    const valueBytes = readU32(content, at + 4) % LOST;
    at = valueAt + (isLost ? 0 : valueBytes);
    const [key, value] = [content.subarray(keyAt, headAt), content.subarray(valueAt, at)];
    const isInOrder = last === null ? Buffer.compare(from, key) <= 0 : Buffer.compare(last, key) < 0;
    if (at > content.length || !isInOrder || (before !== null && Buffer.compare(key, before) >= 0))
      return null;
    const isLong = isLongValue(key.length, headBytes, valueBytes);
    if (isLost && !isLong) return null;
    const tailBytes = headBytes + (isLong ? LONG_VALUE_BYTES : value.length);
    let tailAt = leaves.at(-1)!.append(key, tailBytes);
    if (tailAt < 0 && last !== null) {
      leaves.push(new Draft(separatorOf(last, key)));
      tailAt = leaves.at(-1)!.append(key, tailBytes);
    }
    if (tailAt < 0) return null;
    const leaf = leaves.at(-1)!;
    leaf.bytes.set(content.subarray(headAt, isLong ? valueAt : at), tailAt);
    if (isLong) leaf.longValues.set(countOf(leaf.page, 0) - 1, isLost ? valueBytes : value);
    last = key;
  }
  return leaves;
}

function parentsOf(children: readonly Draft[]): Draft[] {
  const parents: Draft[] = [];
  for (const child of children) {
    if ((parents.at(-1)?.append(child.from, CHILD_BYTES) ?? -1) < 0) parents.push(new Draft(child.from));
    parents.at(-1)!.children.push(child);
  }
  return parents;
}

function separatorOf(low: Uint8Array, high: Uint8Array): Uint8Array {
  let length = 0;
  while (length < low.length && low[length] === high[length]) length++;
  return high.subarray(0, length + 1);
}

/** Gives everything below a page its slabs. Returns the bytes of the page. */
function finish(target: Target, { bytes, page, children, longValues: values }: Draft): Uint8Array {
  const { pool, longValues, headBytes } = target;
  for (const [i, child] of children.entries()) {
    const slab = pool.allocate(PAGE_BYTES);
    pool.refill(slab, finish(target, child));
    setChild(page, 0, i - 1, slab);
  }
  for (const [index, known] of values) {
    const value = typeof known === 'number' ? new Uint8Array(known) : known;
    const cell = cellAt(page, 0, index);
    const at = cell + CELL_HEADER_BYTES + page.getUint16(cell, true) + headBytes;
    const first = longValues.write(viewOf(value), 0, value.length);
    for (const slab of longValues.slabsOf(first, value.length)) {
      pool.backdate(slab);
      if (typeof known === 'number') pool.lose(slab);
    }
    page.setUint32(at, value.length, true);
    page.setUint32(at + 4, first, true);
    markCell(page, cell);
  }
  return bytes;
}
