import { copyOf } from '../../../../protocol/byte-writer.ts';
import { invariant } from '../../../core/invariant.ts';
import type { Submit } from '../../2-batch-writes/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';

interface HeldRun {
  readonly bytes: Uint8Array;
  readonly recipient: Recipient;
  readonly sinceMs: number;
}

/** Copies of runs of writes that cannot be passed on yet. */
export class HeldWrites {
  /** The held runs, oldest first. */
  #runs: HeldRun[] = [];
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** With too low a count, new writes would overtake the held ones. With too high a count, the node would stop reading. */
  assertCounted(): void {
    const actual = this.#runs.reduce((sum, { bytes }) => sum + bytes.length, 0);
    invariant(
      actual === this.#bytes,
      'INTERNAL',
      '% bytes of writes are held, but % are counted',
      actual,
      this.#bytes,
    );
  }

  add(bytes: Uint8Array, start: number, end: number, sink: Sink, nowMs: number): void {
    this.#runs.push({ bytes: copyOf(bytes, start, end), recipient: recipientOf(sink), sinceMs: nowMs });
    this.#bytes += end - start;
  }

  /**
   * Passes on, in order, the writes that have been held since before `beforeMs`, unless their client no longer waits
   * for the answers.
   */
  drain(beforeMs: number, submit: Submit): void {
    const firstLeft = this.#runs.findIndex(({ sinceMs }) => sinceMs >= beforeMs);
    const taken = this.#runs.splice(0, firstLeft === -1 ? this.#runs.length : firstLeft);
    for (const { bytes } of taken) this.#bytes -= bytes.length;
    for (const { bytes, recipient } of taken)
      if (recipient.sink !== null) submit(bytes, 0, bytes.length, recipient.sink);
  }
}
