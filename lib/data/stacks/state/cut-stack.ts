import { copyOf } from '../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../bytes/keyed/discard.ts';
import { TRUNCATED } from '../../../bytes/msgpack-in-place.ts';
import type { Slab, SlabPool } from '../../../bytes/slab-pool.ts';
import { SlabStack } from './slab-stack.ts';
import { bytesOfRange } from './stack-content.ts';
import { itemEnd } from './stack-snapshot.ts';
import type { StackTable } from './stack-table.ts';

const PIECE_BYTES = 256 << 10;

/**
 * Removes the values that have a byte in one of the ranges. Values can be told apart only from the bottom or from the top, so
 * those between two ranges go too. The stack is copied and gets a new id: the same discard cannot cut it a second time.
 */
export function cutStacks(table: StackTable, ranges: readonly LostRange[]): void {
  for (const id of new Set(ranges.map(({ owner }) => owner))) {
    const stack = table.byId(id);
    if (stack === undefined) continue;
    const spans = ranges.filter(({ owner }) => owner === id).map(bytesOfRange);
    const stream = new Stream(table.pool, stack.slabs());
    const from = Math.min(
      stack.bytes,
      spans.reduce((least, [start]) => Math.min(least, start), Infinity),
    );
    const to = spans.reduce((most, [, end]) => Math.max(most, end), 0);
    const kept = new SlabStack(0, 0, 0, 0, 0, table.pool);
    copyItems(stream, 0, from, kept);
    copyItems(stream, firstItemAbove(stream, stack.bytes, to), stack.bytes, kept);
    const name = copyOf(table.nameOf(stack));
    table.drop(stack);
    const successor = table.create(name, 0, name.length);
    successor.adopt({ size: kept.size, bytes: kept.bytes, slabs: kept.slabs() });
    successor.taken = stack.taken;
    table.bytes += kept.bytes;
  }
}

/** Follows the lengths down from the top, and reads nothing below `lowest`. */
function firstItemAbove(stream: Stream, top: number, lowest: number): number {
  for (let start = top; ;) {
    let [at, length] = [start, 0];
    for (let unit = 1, byte = 0x80; byte >= 0x80; unit *= 128) {
      if (--at < lowest) return start;
      byte = stream.from(at)[0]!;
      length += (byte & 0x7f) * unit;
    }
    if (at - length < lowest) return start;
    start = at - length;
  }
}

/** Appends the whole items from `start` on that end by `end`. */
function copyItems(stream: Stream, start: number, end: number, target: SlabStack): void {
  let buffer: Uint8Array = new Uint8Array(0);
  for (let position = start; position < end;) {
    const piece = stream.from(position).subarray(0, Math.min(PIECE_BYTES, end - position));
    position += piece.length;
    buffer = Buffer.concat([buffer, piece]);
    let [at, items] = [0, 0];
    for (
      let after;
      at < buffer.length && (after = itemEnd(buffer, at, buffer.length)) !== TRUNCATED;
      at = after
    )
      items++;
    target.appendStream(buffer, 0, at, items);
    buffer = buffer.subarray(at);
    stream.pool.pager?.maintain();
  }
}

/** Reads a stack's stream past the cache, a slab at a time. */
class Stream {
  readonly pool: SlabPool;
  readonly #slabs: readonly Slab[];
  #place = 0;
  #offset = 0;
  #bytes: Uint8Array | null = null;

  constructor(pool: SlabPool, slabs: readonly Slab[]) {
    this.pool = pool;
    this.#slabs = slabs;
  }

  /** Returns the bytes from `position` to the end of their slab. */
  from(position: number): Uint8Array {
    const size = (): number => this.pool.bytes(this.#slabs[this.#place]!);
    for (; position < this.#offset; this.#bytes = null) {
      this.#place--;
      this.#offset -= size();
    }
    for (; position >= this.#offset + size(); this.#bytes = null) {
      this.#offset += size();
      this.#place++;
    }
    this.#bytes ??= copyOf(this.pool.bytesOf(this.#slabs[this.#place]!, 0, size(), true));
    return this.#bytes.subarray(position - this.#offset);
  }
}
