import { decode, encode } from '@msgpack/msgpack';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import type { ChangeMeta, MachinePart, SnapshotView, TickMeta } from '../../../lib/machine/index.ts';

export const NoteOp = { put: 40, get: 50, ticks: 51 } as const;

interface Note {
  readonly text: string;
  readonly revision: number;
  readonly untilMs: number;
}

/** A part for tests: notes that go away automatically. `[put, key, text, ttlMs]` answers with the note's revision. */
export class Notes implements MachinePart {
  readonly name: string;
  readonly isStable = true;
  readonly version = 1;
  readonly ops = [40, 59] as const;
  #notes = new Map<string, Note>();
  /** How many times `tick` was called, and for how many new leaders. */
  #ticks = 0;
  #leaders = 0;

  constructor(name = 'notes') {
    this.name = name;
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const [op, key, text, ttlMs] = decode(bytes.subarray(start, end)) as [number, string, string, number];
    if (op !== NoteOp.put) return refuse(out, 'Unknown operation.');
    this.#notes.set(key, { text, revision: meta.revision, untilMs: meta.timeMs + ttlMs });
    out.bytes(encode(meta.revision));
    return Status.ok;
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const [op, key] = decode(bytes.subarray(start, end)) as [number, string];
    if (op === NoteOp.ticks) out.bytes(encode([this.#ticks, this.#leaders]));
    else out.bytes(encode([this.#notes.get(key)?.text ?? null, meta.revision]));
    return Status.ok;
  }

  dueMs(): number | null {
    if (this.#notes.size === 0) return null;
    return Math.min(...Array.from(this.#notes.values(), ({ untilMs }) => untilMs));
  }

  tick({ timeMs, newLeader }: TickMeta): void {
    this.#ticks++;
    if (newLeader) this.#leaders++;
    for (const [key, { untilMs }] of this.#notes) if (untilMs <= timeMs) this.#notes.delete(key);
  }

  snapshot(): SnapshotView {
    const state = encode([this.#ticks, this.#leaders, [...this.#notes]]);
    return { chunks: () => [state], release: () => undefined };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const pieces: Uint8Array[] = [];
    for await (const piece of chunks) pieces.push(piece.slice());
    const state = decode(Buffer.concat(pieces)) as [number, number, [string, Note][]];
    this.#ticks = state[0];
    this.#leaders = state[1];
    this.#notes = new Map(state[2]);
  }
}

function refuse(out: ByteWriter, problem: string): number {
  out.bytes(encode(problem));
  return Status.badCommand;
}
