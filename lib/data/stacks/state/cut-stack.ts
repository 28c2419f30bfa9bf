import { copyOf } from '../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../bytes/keyed/discard.ts';
import { TRUNCATED } from '../../../bytes/msgpack-in-place.ts';
import { quotedText } from '../../../bytes/paging/pool-content.ts';
import type { Slab, SlabPool } from '../../../bytes/slab-pool.ts';
import { SlabStack } from './slab-stack.ts';
import { bytesOfRange } from './stack-content.ts';
import { itemEnd } from './stack-snapshot.ts';
import type { StackTable } from './stack-table.ts';

const PIECE_BYTES = 256 << 10;

/** The values above a cut are moved within one command, which no lack of space can stop. It affects results. */
const MAX_MOVED_BYTES = 32 << 20;

/** Its bytes are counted from the floor of the stack. */
interface Cut {
  readonly stack: SlabStack;
  readonly from: number;
  readonly to: number;
}

/** Values can be told apart only from the bottom or from the top, so a cut reaches from a stack's lowest range to its highest. */
function cutsOf(table: StackTable, ranges: readonly LostRange[]): Cut[] {
  const cuts = new Map<number, Cut>();
  for (const range of ranges) {
    const stack = table.byId(range.owner);
    if (stack === undefined) continue;
    const { floor } = stack.bottom;
    const [start, end] = bytesOfRange(range).map((position) => Math.max(0, position - floor)) as [
      number,
      number,
    ];
    // A trim has removed the range since the discard was proposed.
    if (floor > 0 && end === 0) continue;
    const { from = stack.bytes, to = 0 } = cuts.get(stack.id) ?? {};
    cuts.set(stack.id, { stack, from: Math.min(from, start), to: Math.min(stack.bytes, Math.max(to, end)) });
  }
  return [...cuts.values()];
}

/** Returns why the ranges cannot be cut out; null if they can. */
export function objectionToCuts(table: StackTable, ranges: readonly LostRange[]): string | null {
  const { stack } = cutsOf(table, ranges).find((cut) => cut.stack.bytes - cut.to > MAX_MOVED_BYTES) ?? {};
  if (stack === undefined) return null;
  return `first pop the stack ${quotedText(table.nameOf(stack))} until at most ${MAX_MOVED_BYTES >> 20} MiB are left above its lost part`;
}

export function describeCut(
  table: StackTable,
  { owner }: LostRange,
  all: readonly LostRange[],
): string | null {
  const cut = cutsOf(table, all).find(({ stack }) => stack.id === owner);
  if (cut === undefined) return null;
  return (
    `all values from byte ${cut.from} to ${cut.to} are discarded: ` +
    `${cut.to - cut.from} of the stack's ${cut.stack.bytes} bytes`
  );
}

/** Removes the values that have a byte in a cut. The stack gets a new id, so the same discard cannot cut it a second time. */
export function cutStacks(table: StackTable, ranges: readonly LostRange[]): void {
  const loose = (): SlabStack => new SlabStack(0, 0, 0, 0, 0, table);
  for (const { stack, from, to } of cutsOf(table, ranges)) {
    const stream = new Stream(table.pool, stack);
    const [kept, above] = [loose(), loose()];
    const below = readItems(stream, 0, from, null);
    readItems(stream, firstItemAbove(stream, stack.bytes, to), stack.bytes, above);
    const name = copyOf(table.nameOf(stack));
    table.touch(stack);
    table.bytes -= stack.bytes;
    stack.truncate(below.size, below.bytes);
    stack.handOver(kept);
    table.drop(stack);
    readItems(new Stream(table.pool, above), 0, above.bytes, kept);
    above.free();
    const successor = table.create(name, 0, name.length);
    kept.handOver(successor);
    // A peer that has not applied this command yet knows these slabs by the old ID.
    table.pool.pager?.files?.noteMove(null);
    successor.taken = stack.taken;
    table.bytes += successor.bytes;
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

/** Counts the whole items from `start` on that end by `end`, and appends them to `target`. */
function readItems(
  stream: Stream,
  start: number,
  end: number,
  target: SlabStack | null,
): { size: number; bytes: number } {
  const read = { size: 0, bytes: 0 };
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
    target?.appendStream(buffer, 0, at, items);
    read.size += items;
    read.bytes += at;
    buffer = buffer.subarray(at);
    stream.pool.pager?.maintain();
  }
  return read;
}

/** Reads a stack's stream past the cache, a slab at a time. */
class Stream {
  readonly pool: SlabPool;
  readonly #slabs: readonly Slab[];
  #place = 0;
  #offset: number;
  #bytes: Uint8Array | null = null;

  constructor(pool: SlabPool, stack: SlabStack) {
    this.pool = pool;
    this.#slabs = stack.slabs();
    this.#offset = stack.bottom.start - stack.bottom.floor;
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
