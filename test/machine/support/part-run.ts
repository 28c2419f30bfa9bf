import { decode, encode } from '@msgpack/msgpack';
import type { MachinePart } from '../../../lib/machine/combined/combine.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';

/** Runs a part as a node does: every change has the next revision, at a time that the test sets. */
export class PartRun<Part extends MachinePart> {
  part: Part;
  revision = 0;
  timeMs = 1_000_000;

  constructor(part: Part) {
    this.part = part;
  }

  run(...command: unknown[]): [status: number, answer: unknown] {
    return this.raw(encode(command));
  }

  raw(bytes: Uint8Array): [status: number, answer: unknown] {
    const out = new ByteWriter(64);
    const meta = { index: 1, timeMs: this.timeMs, revision: ++this.revision };
    const status = this.part.apply(bytes, 0, bytes.length, out, meta);
    return [status, decode(out.take())];
  }

  ask(...query: unknown[]): [status: number, answer: unknown] {
    const bytes = encode(query);
    const out = new ByteWriter(64);
    const meta = { index: 1, timeMs: this.timeMs, revision: this.revision };
    const status = this.part.query(bytes, 0, bytes.length, out, meta);
    return [status, decode(out.take())];
  }

  /** Moves the clock, and calls the part as a node does. Returns how often. */
  pass(ms: number, newLeader = false): number {
    this.timeMs += ms;
    let ticks = 0;
    for (let first = newLeader; first || (this.part.dueMs?.() ?? Infinity) <= this.timeMs; first = false) {
      this.part.tick?.({ index: 1, timeMs: this.timeMs, revision: ++this.revision, newLeader: first });
      ticks++;
    }
    return ticks;
  }
}
