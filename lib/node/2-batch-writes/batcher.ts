import { copyBytes, type ByteWriter } from '../../../protocol/byte-writer.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { recordBytes } from '../../../protocol/record.ts';
import type { CommandCosts } from '../0-base/opened/command-costs.ts';
import { recipientOf, type Recipient, type Sink } from '../0-base/loop/replies.ts';
import type { ArenaSlab, SlabArena } from './slab-arena.ts';

/** A part of a batch whose answers go to one sink. */
export class Run {
  /** End of the run, counted from the start of the batch's body. */
  end: number;
  readonly recipient: Recipient;

  constructor(end: number, recipient: Recipient) {
    this.end = end;
    this.recipient = recipient;
  }

  /** The client's sink; null once it is gone. */
  get sink(): Sink | null {
    return this.recipient.sink;
  }

  /** The writer for the answers; null if no client waits for them any more. */
  get out(): ByteWriter | null {
    return this.recipient.sink?.out ?? null;
  }
}

/** Client frames that will be one log entry: room for a record header, then the frames as they arrived. */
export interface Batch {
  readonly slab: ArenaSlab;
  /** Position of the record in the slab. */
  readonly offset: number;
  bodyBytes: number;
  commands: number;
  readonly runs: Run[];
}

/**
 * Collects clients' commands into batches. A batch is sealed when the pipeline has room for it, so all commands that
 * arrive while the disk and the network are busy become the next entry.
 */
export class Batcher {
  readonly #arena: SlabArena;
  readonly #size: BatchSize;
  #open: Batch | null = null;
  #full: Batch[] = [];
  /** How much of the first full batch has been sealed: bytes of its body, and whole runs. Both are 0 unless it was split. */
  #sealedBytes = 0;
  #sealedRuns = 0;
  #queuedBytes = 0;
  #queuedCommands = 0;

  constructor(arena: SlabArena, size: BatchSize) {
    this.#arena = arena;
    this.#size = size;
  }

  /** Bytes of commands that wait for a place in the log. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Number of commands that wait for a place in the log. */
  get queuedCommands(): number {
    return this.#queuedCommands;
  }

  /** The batch that is still growing. Its `runs` stay the same array, even if it moves to another slab. */
  get open(): Batch | null {
    return this.#open;
  }

  /** Whether a full batch is waiting, besides the one that is still growing. */
  get hasFull(): boolean {
    return this.#full.length > 0;
  }

  /** Whether the batch that was sealed last was limited by its execution time, and the remaining commands are waiting. */
  get isSplitting(): boolean {
    return this.#sealedBytes > 0;
  }

  /** Adds whole frames to the open batch. Unless the batch is split, this is the only copy on their way into the log. */
  add(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const length = end - start;
    let batch = this.#open;
    if (batch !== null && batch.bodyBytes + length > this.#size.bytes) {
      this.#close(batch);
      batch = null;
    }
    batch = batch === null ? this.#begin(length) : this.#makeRoom(batch, length);
    copyBytes(bytes, start, end, batch.slab.bytes, batch.offset + RECORD_HEADER_BYTES + batch.bodyBytes);
    batch.bodyBytes += length;
    this.#queuedBytes += length;
    const commands = countFrames(bytes, start, end);
    batch.commands += commands;
    this.#queuedCommands += commands;
    const recipient = recipientOf(sink);
    const last = batch.runs.at(-1);
    if (last?.recipient === recipient) last.end = batch.bodyBytes;
    else batch.runs.push(new Run(batch.bodyBytes, recipient));
  }

  /**
   * Returns the next batch to propose, at its final place in the slab. The caller writes the header, and must add the
   * record to the cache (or release the slab) before it takes another batch.
   *
   * With `costs`, a batch that would take too long to apply is split. This is decided as late as possible, so that
   * the first entries of a burst correct the estimate for the others.
   */
  seal(costs?: Pick<CommandCosts, 'entryEnd'>): Batch | null {
    if (this.#full.length === 0 && this.#open !== null) this.#close(this.#open);
    const first = this.#full[0];
    if (first === undefined) return null;
    const body = first.offset + RECORD_HEADER_BYTES;
    const bodyEnd = body + first.bodyBytes;
    const end = costs?.entryEnd(first.slab.bytes, body + this.#sealedBytes, bodyEnd) ?? bodyEnd;
    const batch = end === bodyEnd && !this.isSplitting ? this.#full.shift()! : this.#split(first, end - body);
    this.#queuedBytes -= batch.bodyBytes;
    this.#queuedCommands -= batch.commands;
    return batch;
  }

  /** Releases the batcher's hold on the slab of a taken batch, which is in the cache by now or never will be. */
  done(batch: Batch): void {
    this.#arena.release(batch.slab);
  }

  /** Copies the unsealed commands of the first full batch, up to the offset `to` of its body, into a batch of their own. */
  #split(source: Batch, to: number): Batch {
    // The open batch can only grow while it is the last thing in its slab.
    if (this.#open !== null) this.#close(this.#open);
    const { bytes } = source.slab;
    const body = source.offset + RECORD_HEADER_BYTES;
    const from = this.#sealedBytes;
    const part = this.#begin(to - from);
    copyBytes(bytes, body + from, body + to, part.slab.bytes, part.offset + RECORD_HEADER_BYTES);
    part.bodyBytes = to - from;
    part.commands = countFrames(bytes, body + from, body + to);
    for (let at = from; at < to;) {
      const { end, recipient } = source.runs[this.#sealedRuns]!;
      part.runs.push(new Run(Math.min(end, to) - from, recipient));
      if (end <= to) this.#sealedRuns++;
      else recipient.sink?.answerTogether?.(bytes, body + at, body + end);
      at = end;
    }
    this.#finish(part);
    this.#sealedBytes = to;
    if (to === source.bodyBytes) {
      this.#sealedBytes = this.#sealedRuns = 0;
      this.done(this.#full.shift()!);
    }
    return part;
  }

  #begin(length: number): Batch {
    const slab = this.#arena.reserve(recordBytes(length));
    slab.live++;
    const batch: Batch = { slab, offset: slab.used, bodyBytes: 0, commands: 0, runs: [] };
    this.#open = batch;
    return batch;
  }

  /**
   * Makes room for `length` more bytes. The open batch is always the last thing in its slab; if it no longer fits, it
   * moves to the next one.
   */
  #makeRoom(batch: Batch, length: number): Batch {
    // If the body fits, so does its padding: slabs end at multiples of eight, as records do.
    if (batch.offset + RECORD_HEADER_BYTES + batch.bodyBytes + length <= batch.slab.bytes.length)
      return batch;
    // Reserve as much as the batch may ever need, so that it moves only once.
    const slab = this.#arena.reserve(recordBytes(Math.max(this.#size.bytes, batch.bodyBytes + length)));
    slab.live++;
    const from = batch.offset + RECORD_HEADER_BYTES;
    const to = slab.used + RECORD_HEADER_BYTES;
    batch.slab.bytes.copy(slab.bytes, to, from, from + batch.bodyBytes);
    this.#arena.release(batch.slab);
    this.#open = { ...batch, slab, offset: slab.used };
    return this.#open;
  }

  #close(batch: Batch): void {
    this.#finish(batch);
    this.#full.push(batch);
  }

  #finish(batch: Batch): void {
    const size = recordBytes(batch.bodyBytes);
    batch.slab.bytes.fill(0, batch.offset + RECORD_HEADER_BYTES + batch.bodyBytes, batch.offset + size);
    batch.slab.used = batch.offset + size;
    this.#open = null;
  }
}

function countFrames(bytes: Uint8Array, start: number, end: number): number {
  let count = 0;
  for (let at = start; at < end; at = frameEnd(bytes, at)) count++;
  return count;
}

/**
 * Applying a full batch should not take longer. A thread that needs many milliseconds in a row is interrupted where
 * others want its core, and each time it waits for the turns of all of them. Now and then V8 throws compiled code away,
 * and the next batch takes ten times as long.
 */
const APPLY_MS = 1;
/** The first batches are small, because V8 has not optimized their code yet. */
const FIRST_BYTES = 64 << 10;
const LEAST_BYTES = 32 << 10;
/** The speed is the best of this many batches, because any single batch may have waited for a CPU core. */
const COMPARED = 4;

/**
 * How large a batch may grow. Nothing else happens on a node while it applies one: a megabyte of small commands takes two
 * milliseconds, and ten or more while their code is new. So the size follows from how long the last batches took.
 */
export class BatchSize {
  /** Set while a disk has no room for the pages that a larger batch may change. */
  limitBytes: number = Infinity;
  readonly #leastBytes: number;
  readonly #mostBytes: number;
  #bytes: number;
  /** Milliseconds for each byte of the last full batches. */
  readonly #speeds: number[] = [];

  constructor(mostBytes: number) {
    this.#leastBytes = Math.min(LEAST_BYTES, mostBytes);
    this.#mostBytes = mostBytes;
    this.#bytes = Math.min(FIRST_BYTES, mostBytes);
  }

  /** A batch that has reached this size is full. */
  get bytes(): number {
    return Math.min(this.#bytes, this.limitBytes);
  }

  /** Called when a batch of `bytes` has been applied. */
  applied(bytes: number, tookMs: number): void {
    // Fixed costs dominate the time of a small batch, so it says little about the time per byte.
    if (bytes < this.#bytes / 2) return;
    this.#speeds.push(tookMs / bytes);
    if (this.#speeds.length > COMPARED) this.#speeds.shift();
    const fitting = APPLY_MS / Math.min(...this.#speeds);
    this.#bytes = Math.max(this.#leastBytes, Math.min(fitting, this.#mostBytes));
  }
}
