import type { Index, Term } from '../../core/types.ts';
import { type LogImage, Segment } from '../segments/log-image.ts';
import type { RecoveredLog } from '../recovery/log-recovery.ts';
import type { LogWrite } from '../log-store.ts';
import type { NodeState } from '../recovery/vote-file.ts';
import {
  BLOCK_HEADER_BYTES,
  END_MAGIC,
  SEGMENT_HEADER_BYTES,
  type SegmentHeader,
} from '../segments/segment-format.ts';
import type { SegmentWriter } from '../segments/segment-writer.ts';
import { BlockBuilder, refusedWrite } from '../segments/block-builder.ts';
import type { Preallocation } from './preallocation.ts';

/** Room kept at the end of a segment for two marks: of a clean close, and that the log continues elsewhere. */
const END_BYTES = 2 * BLOCK_HEADER_BYTES;
const HARD_STATE_BYTES = 48;

/** Number of bytes a write takes in a block. */
export function bytesOfWrite({ hardState, records }: Pick<LogWrite, 'hardState' | 'records'>): number {
  let bytes = hardState === null ? 0 : HARD_STATE_BYTES;
  for (const part of records) bytes += part.length;
  return bytes;
}

interface TailDeps {
  readonly directory: string;
  /** The checksum stored in every segment, see `ownerOf`. */
  readonly owner: number;
  readonly random: (bytes: Uint8Array) => void;
  readonly image: LogImage;
  readonly writer: SegmentWriter;
  readonly preallocation: Preallocation;
  readonly state: NodeState;
}

/** The end of the log: packs writes into blocks and appends the blocks to segments. */
export class LogTail {
  readonly #deps: TailDeps;
  readonly #builder = new BlockBuilder();
  #nextBlock = 1;
  #nextSegment = 1;
  #rollFirst = true;
  #sealed = false;

  constructor(deps: TailDeps, recovered: RecoveredLog | null) {
    this.#deps = deps;
    if (recovered !== null) this.continueAfter(recovered);
  }

  continueAfter(recovered: RecoveredLog): void {
    this.#nextBlock = recovered.nextBlock;
    this.#nextSegment = recovered.nextSegment;
    this.#sealed = recovered.clean;
    // There may be a torn block after the last one. A new segment has its own nonce, so the torn block can never be
    // mistaken for a part of it.
    this.#rollFirst = !this.#sealed;
  }

  /** Number of the last block written. */
  get lastBlock(): number {
    return this.#nextBlock - 1;
  }

  /** Whether the next write begins a new segment, however much space this one has. */
  get rollsFirst(): boolean {
    return this.#rollFirst;
  }

  /**
   * Skips all block numbers up to this one. Blocks with these numbers existed once and are lost, and no number may be
   * used twice. Nor may that of a missing segment, which would replace the new log if it were put back. No segment has a
   * higher number than its first block.
   */
  skipTo(lastBlock: number): void {
    this.#nextBlock = Math.max(this.#nextBlock, lastBlock + 1);
    this.#nextSegment = Math.max(this.#nextSegment, this.#nextBlock);
  }

  /** Adds a write to the open block; `flush` writes that to the file. */
  add(write: LogWrite): void {
    const { image, state, writer } = this.#deps;
    const segment = image.current;
    const end = segment.writeOffset + this.#builder.blockBytes + bytesOfWrite(write) + END_BYTES;
    if (this.#rollFirst || end > segment.header.capacityBytes || !writer.canOpen(segment)) {
      this.flush();
      const before = write.first > 0 ? write.first - 1 : image.lastIndex;
      this.roll({ index: before, term: image.termAt(before) }, false, write);
      return;
    }
    if (write.hardState !== null) {
      state.setHardState(write.hardState);
      this.#builder.addHardState(write.hardState);
    }
    this.#addRecords(write, segment);
  }

  /** Writes the open block. */
  flush(): void {
    if (!this.#builder.empty) this.#put();
  }

  /** Starts the next segment with the current hard state and the records of `write`. All of it is durable on return. */
  roll(prev: { readonly index: Index; readonly term: Term }, reset: boolean, write: LogWrite | null): void {
    const { directory, owner, random, image, writer, preallocation, state } = this.#deps;
    writer.datasync();
    const old = image.segments.at(-1);
    if (write !== null && write.hardState !== null) state.setHardState(write.hardState);
    const { hardState } = state;
    const blockBytes = BLOCK_HEADER_BYTES + bytesOfWrite({ hardState, records: write?.records ?? [] });
    const nonce = new Uint8Array(8);
    random(nonce);
    const header: SegmentHeader = {
      nonce,
      sequence: this.#nextSegment++,
      firstBlock: this.#nextBlock,
      prevIndex: prev.index,
      prevTerm: prev.term,
      reset,
      capacityBytes: Math.max(
        preallocation.capacityAfter(old),
        SEGMENT_HEADER_BYTES + blockBytes + END_BYTES,
      ),
      owner,
    };
    const segment = new Segment(directory, header);
    image.start(segment);
    this.#builder.addHardState(hardState);
    if (write !== null) this.#addRecords(write, segment);

    const parts = this.#builder.seal(nonce, this.#nextBlock, image.lastIndex);
    writer.start(segment, parts, this.#builder.blockBytes, () =>
      preallocation.spares.openSpare(header.capacityBytes),
    );
    segment.lastBlock = this.#nextBlock++;
    this.#builder.clear();
    this.#sealed = false;
    this.#rollFirst = false;
    if (old === undefined || old.isGone || reset) return;
    const mark = this.#builder.seal(old.header.nonce, header.firstBlock, image.lastIndex, END_MAGIC);
    writer.markEnd(old, mark);
    this.#builder.clear();
  }

  /**
   * Marks the log as closed cleanly: everything before the mark was durable. There may be a mark already, or no place for one.
   */
  seal(): void {
    if (this.#sealed || this.#rollFirst) return;
    const { writer } = this.#deps;
    writer.datasync();
    this.#put();
    writer.datasync();
    this.#sealed = true;
  }

  #addRecords(write: LogWrite, segment: Segment): void {
    const { image } = this.#deps;
    if (write.first === 0) {
      if (write.records.length > 0)
        throw new RangeError('the log write contains records but has no first index');
      return;
    }
    if (write.first <= image.prevIndex) throw new RangeError(`entry ${write.first} is covered by a snapshot`);
    let expected = write.first;
    this.#builder.addRecords(write, (index, term, offset, size) => {
      if (index !== expected) throw refusedWrite(`expected entry ${expected}, but got entry ${index}`);
      const refusal = image.refusal(index, term);
      if (refusal !== null) throw refusedWrite(refusal);
      image.add(index, term, segment.writeOffset + offset, size);
      expected++;
    });
    if (expected !== write.last + 1)
      throw new RangeError(
        `the log write ends at entry ${expected - 1}, but should end at entry ${write.last}`,
      );
  }

  #put(): void {
    const { image, writer } = this.#deps;
    const parts = this.#builder.seal(image.current.header.nonce, this.#nextBlock, image.lastIndex);
    writer.put(image.current, parts, this.#builder.blockBytes);
    image.current.lastBlock = this.#nextBlock++;
    this.#builder.clear();
    this.#sealed = false;
  }
}
