import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { CommandReader, Slot } from '../../../bytes/command-reader.ts';
import type { PartView } from '../../../machine/read-views.ts';
import { StackOp } from '../operations.ts';
import { capturedFromTop, type SlabStack, type StackCapture } from './slab-stack.ts';
import { writePeek } from './stack-dry-run.ts';
import { LogProgress, writeRange } from './stack-range.ts';
import { StackStream } from './stack-stream.ts';
import type { StackTable } from './stack-table.ts';

/** An allowance for the objects of a capture, and for each of its slabs. */
const CAPTURE_BYTES = 400;
const SLAB_NUMBER_BYTES = 16;

/** The stacks at one moment, for transactions. A stack is captured before it first changes, is renamed or is dropped. */
export class StackView implements PartView {
  readonly #table: StackTable;
  readonly #reader: CommandReader;
  readonly #id: number;
  /** By the names that the stacks had. */
  #changed: Map<string, StackCapture> | undefined;
  #capturedBytes = 0;

  constructor(table: StackTable, reader: CommandReader) {
    this.#table = table;
    this.#reader = reader;
    this.#id = table.views.openWith((stack) => {
      const capture = stack.capture(table.nameOf(stack));
      (this.#changed ??= new Map()).set(Buffer.from(capture.name).toString('latin1'), capture);
      this.#capturedBytes += CAPTURE_BYTES + SLAB_NUMBER_BYTES * capture.slabs.length;
    });
  }

  get heldBytes(): number {
    return this.#capturedBytes + this.#table.pool.heldBy(this.#id);
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter): number | null {
    const reader = this.#reader;
    const op = reader.query(bytes, start, end);
    // A view does not change, so its readers continue by index.
    if (op === StackOp.range && !reader.slot('after').isGiven)
      return writeRange(this.#find(reader.slot('name'))?.stream(), reader, new LogProgress(), out);
    if (op !== StackOp.peek) return null;
    return writePeek(this.#find(reader.slot('name')), reader.slot('count').number, out);
  }

  release(): void {
    this.#table.views.close(this.#id);
  }

  #find(name: Slot): Pick<SlabStack, 'size' | 'fromTop' | 'stream'> | undefined {
    const table = this.#table;
    const capture = this.#changed?.get(name.text.toString('latin1'));
    if (capture !== undefined)
      return {
        size: capture.size,
        fromTop: () => capturedFromTop(table.pool, capture),
        stream: () => new StackStream(table.pool, capture, (place) => capture.slabs[place]!),
      };
    const stack = table.find(name.bytes, name.start, name.end);
    // A stack with a later mark got this name after the view was opened.
    return stack !== undefined && stack.mark < this.#id ? stack : undefined;
  }
}
