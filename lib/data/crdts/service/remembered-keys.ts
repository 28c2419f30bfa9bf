import { asBuffer, ByteWriter, copyOf, readU16, readU32, readU64 } from '../../../../protocol/byte-writer.ts';
import type { NodeId } from '../../../core/types.ts';
import { malformed } from '../state/change-record.ts';

/** How long the answer to a request with an idempotency key is remembered. */
const MAX_AGE_MS = 24 * 3_600_000;
const MAX_KEYS = 50_000;
const MAX_BYTES: number = 10 << 20;
/** Fewer answers than this are not worth sorting all for: they push out as few of the oldest. */
const SORT_FROM = 2_000;
/** The overhead of an answer besides its key and body, in the bytes that count towards the limit. */
const OVERHEAD_BYTES = 128;

/** The outcome of a write that carried an idempotency key. */
export interface Remembered {
  readonly timeMs: number;
  /** Checksum of the command: the key must not be used for another command. */
  readonly command: number;
  readonly status: number;
  readonly body: Uint8Array;
  /** Set if the write has added to a counter. */
  readonly addition?: Addition | undefined;
}

/** One run of an addition. If two nodes have run the same one, the later run is taken back. */
export interface Addition {
  readonly node: NodeId;
  /** By the clock of that node. Unlike the time of the answer, no other node changes it. */
  readonly timeMs: number;
  /** The last drop that the node knew of. */
  readonly decision: number;
  readonly command: Uint8Array;
}

export interface HeardKeys {
  /** The answers that are new here, for the journal. */
  readonly news: Uint8Array;
  /** The runs that have turned out to be repeats. Each node must take back its own. */
  readonly repeats: readonly Addition[];
}

/**
 * The answers to the latest requests with idempotency keys. Nodes send them to each other like the changes. Without a
 * majority they cannot agree on which requests have run, so a repeat at a node that has not heard of a key runs again.
 * That is mended for additions, which would count twice: all nodes keep the earliest run when they hear of both.
 *
 * An answer is kept in the journal and in snapshots as `| timeMs u64 | command u32 | status u8 | keyBytes u16 |
 * bodyBytes u32 | key … | body … |`. An addition follows it as an answer with an empty key, which earlier versions keep
 * and never use. Its body is `| node u32 | decision u64 | command … |`.
 */
export class RememberedKeys {
  /** Oldest first. */
  readonly #answers = new Map<string, Remembered>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): Remembered | undefined {
    return this.#answers.get(key);
  }

  add(key: string, answer: Remembered): void {
    this.#insert(key, answer);
    this.#trim(answer.timeMs);
  }

  /** Returns all answers, in the format that `read` and `hear` expect. */
  encode(): Uint8Array {
    const out = new ByteWriter(256);
    for (const [key, answer] of this.#answers) writeAnswer(out, key, answer);
    return out.take();
  }

  /** Adds the answers in `bytes`, from this node's own disk. */
  read(bytes: Uint8Array): void {
    this.#addAll(answersIn(bytes));
  }

  /**
   * Adds those answers of another node that are new here, or are from an earlier run than the known one.
   *
   * @throws CordwoodError `PROTOCOL_ERROR`
   */
  hear(bytes: Uint8Array, nowMs: number): HeardKeys {
    const news = new Map<string, Remembered>();
    const repeats: Addition[] = [];
    for (const [key, answer] of answersIn(bytes)) {
      const known = news.get(key) ?? this.#answers.get(key);
      if (known !== undefined && !isRepeatOf(known, answer)) continue;
      if (known !== undefined) repeats.push(known.addition!);
      // One answer from a clock that is a day ahead would make all others expire.
      news.set(key, { ...answer, timeMs: Math.min(answer.timeMs, Math.floor(nowMs)) });
    }
    this.#addAll([...news]);
    const out = new ByteWriter(256);
    for (const [key, answer] of news)
      if (this.#answers.has(key) || repeats.length > 0) writeAnswer(out, key, answer);
    return { news: out.take(), repeats };
  }

  #addAll(entries: readonly Entry[]): void {
    for (const [key, answer] of entries) this.#insert(key, answer);
    // The old answers of a node that was away must not push out newer ones.
    if (entries.length >= SORT_FROM) {
      const sorted = [...this.#answers].sort(([, a], [, b]) => a.timeMs - b.timeMs);
      this.#answers.clear();
      for (const [key, answer] of sorted) this.#answers.set(key, answer);
    }
    if (entries.length > 0) this.#trim(entries.at(-1)![1].timeMs);
  }

  #insert(key: string, answer: Remembered): void {
    const known = this.#answers.get(key);
    if (known !== undefined) this.#drop(key, known);
    this.#answers.set(key, answer);
    this.#bytes += bytesOf(key, answer);
  }

  get #isOver(): boolean {
    return this.#answers.size > MAX_KEYS || this.#bytes > MAX_BYTES;
  }

  #trim(nowMs: number): void {
    for (const [key, answer] of this.#answers) {
      if (!this.#isOver && nowMs - answer.timeMs < MAX_AGE_MS) break;
      this.#drop(key, answer);
    }
  }

  #drop(key: string, answer: Remembered): void {
    this.#answers.delete(key);
    this.#bytes -= bytesOf(key, answer);
  }
}

const FIXED_BYTES = 19;
const ADDITION_BYTES = 12;

type Entry = readonly [key: string, answer: Remembered];

/** Whether `later` is a second run of the addition of `first`, at another node. */
function isRepeatOf(later: Remembered, first: Remembered): boolean {
  const [one, other] = [first.addition, later.addition];
  if (one === undefined || other === undefined) return false;
  if (one.node === other.node || first.command !== later.command) return false;
  const afterMs = other.timeMs - one.timeMs;
  // After that time, a program may use its key for a new addition.
  return afterMs < MAX_AGE_MS && (afterMs > 0 || (afterMs === 0 && other.node > one.node));
}

function answersIn(bytes: Uint8Array): Entry[] {
  const entries: Entry[] = [];
  for (const [key, answer] of recordsIn(bytes)) {
    if (key !== '') entries.push([key, answer]);
    // In the snapshot of an earlier version, it follows any answer.
    else if (entries.at(-1)?.[1].command === answer.command) {
      const [ownKey, own] = entries.pop()!;
      entries.push([ownKey, { ...own, addition: additionOf(answer) }]);
    }
  }
  return entries;
}

function additionOf({ body, timeMs }: Remembered): Addition {
  if (body.length <= ADDITION_BYTES) throw malformed('an addition is cut off');
  return {
    node: readU32(body, 0),
    timeMs,
    decision: readU64(body, 4),
    command: body.subarray(ADDITION_BYTES),
  };
}

function* recordsIn(bytes: Uint8Array): Generator<Entry> {
  for (let at = 0; at < bytes.length;) {
    const keyAt = at + FIXED_BYTES;
    if (keyAt > bytes.length) throw malformed('an answer is cut off');
    const bodyAt = keyAt + readU16(bytes, at + 13);
    const end = bodyAt + readU32(bytes, at + 15);
    if (end > bytes.length) throw malformed('an answer is cut off');
    const answer = {
      timeMs: readU64(bytes, at),
      command: readU32(bytes, at + 8),
      status: bytes[at + 12]!,
      body: copyOf(bytes, bodyAt, end),
    };
    yield [asBuffer(bytes).toString('latin1', keyAt, bodyAt), answer];
    at = end;
  }
}

/** Writes one answer. `key` is latin1. */
export function writeAnswer(out: ByteWriter, key: string, answer: Remembered): void {
  const { timeMs, command, status, body, addition } = answer;
  const keyBytes = Buffer.from(key, 'latin1');
  out.u64(timeMs).u32(command).u8(status).u16(keyBytes.length).u32(body.length).bytes(keyBytes).bytes(body);
  if (addition === undefined) return;
  out
    .u64(addition.timeMs)
    .u32(command)
    .u8(status)
    .u16(0)
    .u32(ADDITION_BYTES + addition.command.length);
  out.u32(addition.node).u64(addition.decision).bytes(addition.command);
}

function bytesOf(key: string, { addition, body }: Remembered): number {
  return key.length + body.length + (addition?.command.length ?? 0) + OVERHEAD_BYTES;
}
