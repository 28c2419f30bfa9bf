import { asBuffer, ByteWriter, copyOf, readU16, readU32, readU64 } from '../../../../protocol/byte-writer.ts';
import type { NodeId } from '../../../core/types.ts';
import { malformed } from '../state/change-record.ts';
import type { Run, Runs } from '../state/repeats.ts';

/** How long the answer to a request with an idempotency key is remembered. */
const MAX_AGE_MS = 24 * 3_600_000;
const MAX_KEYS = 50_000;
const MAX_BYTES: number = 12 << 20;
/**
 * A batch with fewer answers is not worth sorting the whole map for, because it can evict only a few newer
 * answers.
 */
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
  /** None if the write was refused. */
  readonly runs: Runs;
}

/** The answers from another node that were new to this node, in the format of the journal. */
export interface HeardKeys {
  readonly news: Uint8Array;
  /** The answers to requests that have run more than once. They are not in `news`. */
  readonly repeated: Uint8Array;
}

/**
 * The answers to the latest requests with idempotency keys. Nodes send them to each other like the changes. Without a
 * majority they cannot agree on which requests have run, so a repeat at a node that has not heard of a key runs again.
 * All nodes keep the answer of the earliest run when they hear of both, and the node of the other undoes it (`Repeats`).
 *
 * An answer is kept in the journal and in snapshots as `| timeMs u64 | command u32 | status u8 | keyBytes u16 |
 * bodyBytes u32 | key … | body … |`. Its runs follow it as an answer with an empty key.
 * That body has `| node u32 | timeMs u64 | displacedMs u64 | undone u8 | bytes u32 | change … |` for each.
 */
export class RememberedKeys {
  /** Oldest first. */
  readonly #answers = new Map<string, Remembered>();
  /** The runs of the requests that have more than one. */
  readonly #repeated = new Map<string, Runs>();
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

  /** Returns the runs of the requests that have run more than once. */
  repeated(): Iterable<Runs> {
    return this.#repeated.values();
  }

  /** Returns the repeats that `node` has yet to undo. */
  repeatsOf(node: NodeId): { key: string; repeat: Run; first: Run }[] {
    return [...this.#repeated].flatMap(([key, [first, ...repeats]]) =>
      repeats
        .filter((repeat) => repeat.node === node && !repeat.isUndone)
        .map((repeat) => ({ key, repeat, first: first! })),
    );
  }

  markUndone(key: string, repeat: Run): Remembered {
    const known = this.#answers.get(key)!;
    const answer = merged(known, { ...known, runs: [{ ...repeat, isUndone: true }] });
    this.#insert(key, answer);
    return answer;
  }

  /** Returns all answers, or those with a `chosen` run, in the format that `read` and `hear` expect. */
  encode(chosen?: (run: Run) => boolean): Uint8Array {
    const out = new ByteWriter(256);
    for (const [key, answer] of this.#answers)
      if (chosen === undefined || answer.runs.some(chosen)) writeAnswer(out, key, answer);
    return out.take();
  }

  /** Adds the answers in `bytes`, from this node's own disk. */
  read(bytes: Uint8Array): void {
    const read = new Map<string, Remembered>();
    for (const [key, answer] of answersIn(bytes)) {
      const known = read.get(key) ?? this.#answers.get(key);
      // Within a batch, the journal does not keep the order in which the node learned of the runs.
      const isSame = known?.runs.some((one) => answer.runs.some((other) => isSameRun(one, other))) === true;
      read.set(key, isSame ? merged(known, answer) : answer);
    }
    this.#addAll([...read]);
  }

  /**
   * Adds those answers of another node that are new here, or tell of other runs.
   *
   * @throws CordwoodError `PROTOCOL_ERROR`
   */
  hear(bytes: Uint8Array, nowMs: number): HeardKeys {
    const news = new Map<string, Remembered>();
    for (const [key, heard] of answersIn(bytes)) {
      const known = news.get(key) ?? this.#answers.get(key);
      const answer = known === undefined ? heard : merged(known, heard);
      // One answer from a clock that is a day ahead would make all others expire.
      if (answer !== known) news.set(key, { ...answer, timeMs: Math.min(answer.timeMs, Math.floor(nowMs)) });
    }
    this.#addAll([...news]);
    const [single, repeated] = [new ByteWriter(256), new ByteWriter(0)];
    for (const [key, answer] of news)
      if (this.#answers.has(key)) writeAnswer(answer.runs.length > 1 ? repeated : single, key, answer);
    return { news: single.take(), repeated: repeated.take() };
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
    if (answer.runs.length > 1) this.#repeated.set(key, answer.runs);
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
    this.#repeated.delete(key);
    this.#bytes -= bytesOf(key, answer);
  }
}

const FIXED_BYTES = 19;
const RUN_BYTES = 25;

type Entry = readonly [key: string, answer: Remembered];

function isSameRun(one: Run, other: Run): boolean {
  return one.node === other.node && one.timeMs === other.timeMs;
}

/** Returns the answer of the earliest run, with the runs of both; `known` itself if `heard` adds nothing. */
function merged(known: Remembered, heard: Remembered): Remembered {
  const [first] = known.runs;
  if (first === undefined || known.command !== heard.command) return known;
  const news = heard.runs.filter((run) => {
    const same = known.runs.find(({ node }) => node === run.node);
    if (same !== undefined) return isSameRun(same, run) && run.isUndone && !same.isUndone;
    // After that time, a program may use its key for a new request.
    return Math.abs(run.timeMs - first.timeMs) < MAX_AGE_MS;
  });
  if (news.length === 0) return known;
  const runs = [...known.runs.filter((run) => !news.some(({ node }) => node === run.node)), ...news];
  runs.sort((a, b) => a.timeMs - b.timeMs || a.node - b.node);
  return { ...(isSameRun(runs[0]!, first) ? known : heard), runs };
}

function answersIn(bytes: Uint8Array): Entry[] {
  const entries: Entry[] = [];
  for (const [key, answer] of recordsIn(bytes)) {
    if (key !== '') entries.push([key, answer]);
    // A snapshot in the format without runs kept such a record as a plain answer, so it may follow any other.
    else if (entries.at(-1)?.[1].command === answer.command) {
      const [ownKey, own] = entries.pop()!;
      entries.push([ownKey, { ...own, runs: runsIn(answer.body) }]);
    }
  }
  return entries;
}

function runsIn(bytes: Uint8Array): Run[] {
  const runs: Run[] = [];
  for (let at = 0; at < bytes.length;) {
    const changeAt = at + RUN_BYTES;
    const end = changeAt > bytes.length ? Infinity : changeAt + readU32(bytes, at + 21);
    if (end > bytes.length) throw malformed('a block of idempotency keys is truncated');
    runs.push({
      node: readU32(bytes, at),
      timeMs: readU64(bytes, at + 4),
      displacedMs: readU64(bytes, at + 12),
      isUndone: bytes[at + 20] === 1,
      change: bytes.subarray(changeAt, end),
    });
    at = end;
  }
  return runs;
}

function* recordsIn(bytes: Uint8Array): Generator<Entry> {
  for (let at = 0; at < bytes.length;) {
    const keyAt = at + FIXED_BYTES;
    if (keyAt > bytes.length) throw malformed('a stored response is truncated');
    const bodyAt = keyAt + readU16(bytes, at + 13);
    const end = bodyAt + readU32(bytes, at + 15);
    if (end > bytes.length) throw malformed('a stored response is truncated');
    const answer = {
      timeMs: readU64(bytes, at),
      command: readU32(bytes, at + 8),
      status: bytes[at + 12]!,
      body: copyOf(bytes, bodyAt, end),
      runs: [],
    };
    yield [asBuffer(bytes).toString('latin1', keyAt, bodyAt), answer];
    at = end;
  }
}

/** Writes one answer. `key` is latin1. */
export function writeAnswer(out: ByteWriter, key: string, answer: Remembered): void {
  const { timeMs, command, status, body, runs } = answer;
  const keyBytes = Buffer.from(key, 'latin1');
  out.u64(timeMs).u32(command).u8(status).u16(keyBytes.length).u32(body.length).bytes(keyBytes).bytes(body);
  if (runs.length === 0) return;
  out.u64(timeMs).u32(command).u8(status).u16(0).u32(bytesOfRuns(runs));
  for (const { node, timeMs: ranMs, displacedMs, isUndone, change } of runs)
    out.u32(node).u64(ranMs).u64(displacedMs).u8(Number(isUndone)).u32(change.length).bytes(change);
}

function bytesOfRuns(runs: Runs): number {
  return runs.reduce((bytes, { change }) => bytes + RUN_BYTES + change.length, 0);
}

function bytesOf(key: string, { body, runs }: Remembered): number {
  return key.length + body.length + bytesOfRuns(runs) + OVERHEAD_BYTES;
}
