import { type ByteWriter, copyBytes } from '../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { endOf, MAX_BATCH_BYTES, PUSH, tagOf, writeHeader } from './frames.ts';

const STACK_BYTES = 2 * MAX_BATCH_BYTES;
const MAX_VALUES = 1 << 20;

/** The cheapest state that still keeps the pushed values. A full stack is emptied: this measures speed, not capacity. */
export class ValueStack {
  /** Number of values that were lost in this way. */
  discarded = 0;
  readonly #bytes = Buffer.allocUnsafeSlow(STACK_BYTES);
  /** Value `i` lies from `#offsets[i]` to `#offsets[i + 1]`. */
  readonly #offsets = new Uint32Array(MAX_VALUES + 1);
  #size = 0;

  /** Applies the requests in `bytes[start, end)`. A follower has no `answers` to write. */
  apply(bytes: Uint8Array, start: number, end: number, answers: ByteWriter | null): void {
    for (let at = start, next; at < end; at = next) {
      next = endOf(bytes, at);
      if (tagOf(bytes, at) === PUSH) {
        this.#push(bytes, at + FRAME_HEADER_BYTES, next);
        if (answers !== null) writeHeader(answers, 0, 0);
      } else this.#pop(answers);
    }
  }

  #push(bytes: Uint8Array, start: number, end: number): void {
    if (this.#size === MAX_VALUES || this.#offsets[this.#size]! + end - start > STACK_BYTES) {
      this.discarded += this.#size;
      this.#size = 0;
    }
    const top = this.#offsets[this.#size]!;
    copyBytes(bytes, start, end, this.#bytes, top);
    this.#offsets[++this.#size] = top + end - start;
  }

  #pop(answers: ByteWriter | null): void {
    const end = this.#offsets[this.#size]!;
    if (this.#size > 0) this.#size--;
    const start = this.#offsets[this.#size]!;
    if (answers !== null) writeHeader(answers, 0, end - start).bytes(this.#bytes, start, end);
  }
}
