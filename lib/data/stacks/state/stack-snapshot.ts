import { isUtf8 } from 'node:buffer';
import { ByteWriter, readU32, readU64 } from '../../../../protocol/byte-writer.ts';
import { Limits } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { MAX_STACK_NAME_BYTES } from '../operations.ts';
import { ChunkReader, damaged } from '../../../bytes/chunk-reader.ts';
import type { Pager } from '../../../bytes/paging/pager.ts';
import { readSlabTable, type SlabTable } from '../../../bytes/paging/slab-table.ts';
import { scanSlab, ViewReader } from '../../../bytes/paging/view-reader.ts';
import { MAX_SLAB_BYTES, type SlabPool } from '../../../bytes/slab-pool.ts';
import { type SlabStack, type StackCapture, writeTrailer } from './slab-stack.ts';
import { type Bottom, trailerBytes } from './stack-stream.ts';
import type { LiveView } from '../../../machine/shared/live-views.ts';
import { msgpackEnd, TRUNCATED } from '../../../bytes/msgpack-in-place.ts';
import { StackTable } from './stack-table.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { offerChunks } from '../../../machine/shared/snapshot-chunks.ts';

/**
 * The stacks in a snapshot:
 * ```
 * | format u32 | stacks u64 | nextId u64 |  then for each stack
 * | id u64 | size u64 | streamBytes u64 | nameBytes u32 | name … | stream … |
 * ```
 * The stream has the format described in slab-stack.ts, without the division into slabs. Stacks are in the order of
 * their ids, but those that changed while the snapshot was being written come last.
 *
 * A snapshot by reference has the pool's table after `nextId`, and `| slabs u32 | slab u32 … |` in place of each stream.
 *
 * In a backup, a stack with lost slabs has a flag in `nameBytes`, and in place of its stream `| slabs u32 |` and
 * `| slabBytes u32 | bytes u32 | … |` for each. Those that are lost have no bytes.
 *
 * `StackLevel.trim` adds two flags. A stack that has been trimmed has `| origin u64 | start u64 | floor u64 |` after its name
 * (see `Bottom`). In a snapshot by reference, the slabs are followed by `| item u64 | itemAt u64 |` for each `Seam`, where the
 * oldest item is 1, and 0 stands for an unknown one.
 */
const FORMAT = 1;
const FORMAT_BY_REFERENCE = 2;
const WITH_GAPS = 0x1000_0000;
const TRIMMED = 0x2000_0000;
const WITH_SEAMS = 0x4000_0000;
const CHUNK_BYTES = 256 * 1024;
const STACK_HEADER_BYTES = 28;

export class StackSnapshot implements SnapshotView {
  readonly #view: LiveView<SlabStack, StackCapture>;
  readonly #table: StackTable;
  readonly #nextId: number;
  readonly #slabs: SlabTable | null;
  readonly #savesSeams: boolean;

  constructor(table: StackTable, maySaveSeams: boolean) {
    this.#table = table;
    this.#nextId = table.nextId;
    this.#view = table.view();
    this.#slabs = table.pool.capture();
    this.#savesSeams = maySaveSeams && this.#slabs !== null;
  }

  chunks(): Generator<Uint8Array, void, undefined> {
    return offerChunks(this.#chunks());
  }

  *#chunks(): Generator<Uint8Array, void, undefined> {
    const out = new ByteWriter(CHUNK_BYTES);
    out
      .u32(this.#slabs === null ? FORMAT : FORMAT_BY_REFERENCE)
      .u64(this.#view.count)
      .u64(this.#nextId);
    if (this.#slabs !== null) {
      yield* this.#flush(out);
      yield* this.#slabs.chunks();
    }
    for (const stack of this.#view.read()) {
      const { name, bottom } = stack;
      const seams = this.#savesSeams ? stack.seams : [];
      if (out.position + STACK_HEADER_BYTES + name.length > CHUNK_BYTES) yield* this.#flush(out);
      const hasGaps = this.#slabs === null && this.#mayHaveGaps(stack);
      out
        .u64(stack.id)
        .u64(stack.size)
        .u64(stack.bytes)
        .u32(
          name.length +
            (hasGaps ? WITH_GAPS : 0) +
            (bottom.floor > 0 ? TRIMMED : 0) +
            (seams.length > 0 ? WITH_SEAMS : 0),
        )
        .bytes(name);
      if (bottom.floor > 0) out.u64(bottom.origin).u64(bottom.start).u64(bottom.floor);
      if (this.#slabs !== null) {
        out.u32(stack.slabs.length);
        for (const slab of stack.slabs) out.u32(slab);
        for (const { item, itemAt } of seams) out.u64(Math.max(0, item - bottom.firstItem + 1)).u64(itemAt);
      } else yield* this.#writeStream(stack, out, hasGaps);
    }
    yield* this.#flush(out);
  }

  release(): void {
    this.#view.release();
  }

  #mayHaveGaps({ slabs }: StackCapture): boolean {
    const { pool } = this.#table;
    const { bad, reader } = pool.pager ?? {};
    if (!(reader instanceof ViewReader)) return false;
    // The cluster may be waiting for a last copy, which must not begin again for each part that turns out to be bad.
    if (reader.givesUp !== 'lost') return true;
    const isLost = (slab: number): boolean =>
      pool.isBad(slab) && reader.passesOver(bad!.at(pool.addressOf(slab))!);
    return bad!.count > 0 && slabs.some(isLost);
  }

  *#writeStream(
    { slabs, bytes, bottom }: StackCapture,
    out: ByteWriter,
    hasGaps: boolean,
  ): Generator<Uint8Array, void, undefined> {
    const { pool } = this.#table;
    if (hasGaps) out.u32(slabs.length);
    const trimmedBytes = bottom.floor - bottom.start;
    for (let at = 0, rest = trimmedBytes + bytes; at < slabs.length; rest -= pool.bytes(slabs[at++]!)) {
      const piece = yield* scanSlab(pool, slabs, at);
      if (hasGaps) out.u32(pool.bytes(slabs[at]!)).u32(piece === null ? 0 : Math.min(rest, piece.length));
      const from = at === 0 ? trimmedBytes : 0;
      if (hasGaps && piece !== null) out.bytes(new Uint8Array(from));
      // Copy before yielding: the slab may be evicted while the reader waits for the disk.
      if (piece !== null) out.bytes(piece, from, Math.min(rest, piece.length));
      else if (!hasGaps)
        throw new CordwoodError(
          'BUSY',
          'part of a stack was found to be lost during the backup: repeat the backup',
        );
      if (out.position >= CHUNK_BYTES) yield* this.#flush(out);
    }
  }

  *#flush(out: ByteWriter): Generator<Uint8Array, void, undefined> {
    if (out.position === 0) return;
    yield out.buffer.subarray(0, out.position);
    out.clear();
  }
}

/** Builds stacks from the output of `StackSnapshot`, and checks every item. Throws `SNAPSHOT_DAMAGED`. */
export async function readStacks(
  chunks: AsyncIterable<Uint8Array>,
  pager: Pager | null,
): Promise<StackTable> {
  const reader = new ChunkReader(chunks);
  try {
    const format = await reader.u32();
    if (format !== FORMAT && format !== FORMAT_BY_REFERENCE)
      throw damaged(`format ${format} of the stacks is unknown`);
    const count = await reader.u64();
    const nextId = await reader.u64();
    const table = new StackTable();
    table.pool.pageTo(pager);
    const isByReference = format === FORMAT_BY_REFERENCE;
    if (isByReference) await readSlabTable(reader, table.pool);
    for (let i = 0; i < count; i++) await readStack(reader, table, nextId, isByReference);
    if (!(await reader.atEnd())) throw damaged('unexpected bytes after the last stack');
    table.finishRestore(nextId);
    return table;
  } finally {
    await reader.close();
  }
}

async function readStack(
  reader: ChunkReader,
  table: StackTable,
  nextId: number,
  isByReference: boolean,
): Promise<void> {
  const id = await reader.u64();
  const size = await reader.u64();
  const bytes = await reader.u64();
  const nameField = await reader.u32();
  const nameBytes = nameField & ~(WITH_GAPS | TRIMMED | WITH_SEAMS);
  if (id < 1 || id >= nextId || table.has(id)) throw damaged('a stack has an invalid ID');
  if (nameBytes < 1 || nameBytes > MAX_STACK_NAME_BYTES) throw damaged('the name of a stack is too long');
  await reader.fill(nameBytes);
  const nameStart = reader.at;
  reader.at += nameBytes;
  if (!isUtf8(reader.buffer.subarray(nameStart, reader.at)))
    throw damaged('the name of a stack is not UTF-8');
  if (table.find(reader.buffer, nameStart, reader.at) !== undefined)
    throw damaged('two stacks have the same name');
  const stack = table.create(reader.buffer, nameStart, reader.at, id);
  const isStream = !isByReference && (nameField & WITH_GAPS) === 0;
  if ((nameField & TRIMMED) !== 0) stack.beginAt(await readBottom(reader, bytes), isStream && bytes > 0);
  if (isStream) await readItems(reader, stack, bytes);
  else if (
    !stack.adopt({
      size,
      bytes,
      slabs: await (isByReference ? readSlabs(reader) : readWithGaps(reader, table.pool)),
    })
  )
    throw damaged('the storage blocks of a stack do not match its recorded length');
  if (stack.size !== size) throw damaged('the size of a stack is wrong');
  if ((nameField & WITH_SEAMS) !== 0) await readSeams(reader, stack);
  table.bytes += bytes;
}

async function readBottom(reader: ChunkReader, bytes: number): Promise<Bottom> {
  const [origin, start, floor] = [await reader.u64(), await reader.u64(), await reader.u64()];
  if (origin > start || start > floor || floor - start >= (bytes === 0 ? 1 : MAX_SLAB_BYTES))
    throw damaged('the bottom of a stack has an invalid position');
  return { origin, start, floor, firstItem: 0 };
}

async function readSeams(reader: ChunkReader, { seams, size }: SlabStack): Promise<void> {
  await reader.fill(16 * seams.length);
  for (const seam of seams) {
    seam.item = readU64(reader.buffer, reader.at) - 1;
    seam.itemAt = readU64(reader.buffer, reader.at + 8);
    reader.at += 16;
    if (seam.item >= size || seam.itemAt > seam.start) throw damaged('the index of a stack is invalid');
  }
}

async function readSlabs(reader: ChunkReader): Promise<number[]> {
  const count = await reader.u32();
  await reader.fill(4 * count);
  return Array.from({ length: count }, () => readU32(reader.buffer, (reader.at += 4) - 4));
}

async function readWithGaps(reader: ChunkReader, pool: SlabPool): Promise<number[]> {
  const slabs: number[] = [];
  for (let left = await reader.u32(); left > 0; left--) {
    const [slabBytes, bytes] = [await reader.u32(), await reader.u32()];
    if (slabBytes < 1 || slabBytes > MAX_SLAB_BYTES || bytes > slabBytes)
      throw damaged('a storage block of a stack has an invalid length');
    await reader.fill(bytes);
    const slab = pool.takeFitting(slabBytes);
    if (bytes === 0) pool.lose(slab);
    else pool.refill(slab, reader.buffer.subarray(reader.at, (reader.at += bytes)));
    slabs.push(slab);
  }
  return slabs;
}

async function readItems(reader: ChunkReader, stack: SlabStack, bytes: number): Promise<void> {
  let rest = bytes;
  while (rest > 0) {
    if (reader.available === 0) await reader.fill(1);
    const end = Math.min(reader.end, reader.at + rest);
    let start = reader.at;
    let at = start;
    let items = 0;
    while (at < end) {
      const after = itemEnd(reader.buffer, at, end);
      if (after === TRUNCATED) break;
      // A seam records the first item of the piece that crosses it.
      if (after - start > stack.spareBytes) {
        stack.appendStream(reader.buffer, start, at, items);
        start = at;
        items = 0;
      }
      at = after;
      items++;
    }
    stack.appendStream(reader.buffer, start, at, items);
    rest -= at - reader.at;
    reader.at = at;
    const partial = end - at;
    if (partial > 0) {
      if (partial === rest) throw damaged('an item is truncated');
      // Read twice as much each time, so that an item that spans many chunks is examined only a few times, not once for
      // each chunk.
      await reader.fill(Math.min(rest, partial * 2));
    }
  }
}

const expected = Buffer.alloc(8);

/** Returns where the item at `at` ends, or `TRUNCATED`. */
export function itemEnd(buffer: Uint8Array, at: number, end: number): number {
  const after = msgpackEnd(buffer, at, end, Limits.maxValueDepth);
  if (after === TRUNCATED) return TRUNCATED;
  if (after < 0) throw damaged('an item is not a msgpack value');
  const length = after - at;
  const size = trailerBytes(length);
  if (after + size > end) return TRUNCATED;
  writeTrailer(expected, length);
  for (let i = 0; i < size; i++)
    if (buffer[after + i] !== expected[i]) throw damaged('the length of an item is wrong');
  return after + size;
}
