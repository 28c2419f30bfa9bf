import { ByteWriter, copyOf, readU64, viewOf, writeU64 } from '../../../../protocol/byte-writer.ts';
import { type ChunkReader, damaged } from '../../../bytes/chunk-reader.ts';
import type { Pager } from '../../../bytes/paging/pager.ts';
import { readRecord as readSnapshotRecord } from '../../shared/snapshot-stream.ts';
import { DIGEST_BYTES } from '../receipt.ts';
import { FieldReader } from '../session-codec.ts';
import type { FrozenLog } from './key-log.ts';
import { ownerIn } from './key-owners.ts';
import { type KeyedAnswer, readRecord, recordBytesAt } from './key-record.ts';
import { KeyedAnswers, type KeysView } from './keyed-answers.ts';

/*
 * The idempotency keys in a snapshot below `KEY_RETENTION_LEVEL`. No key is
 * displaced then, so each has its response. For each key, in the order of their numbers:
 *
 * | bytes u32 | number u64 | timeMs u64 | status u8 | digest 32 | keyBytes u8 | key … | bodyBytes u32 | body … |
 */
const MAX_RECORD_BYTES = 1 << 30;
const PIECE_BYTES = 64 * 1024;

/** Returns the digest to store for a key that may have to be written in this format. */
export function numbered(digest: Uint8Array, number: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(DIGEST_BYTES + 8);
  bytes.set(digest);
  writeU64(bytes, DIGEST_BYTES, number);
  return bytes;
}

function numberOf({ digest }: KeyedAnswer): number {
  if (digest.length <= DIGEST_BYTES)
    throw new Error('an idempotency key is newer than the level of its state');
  return readU64(digest, DIGEST_BYTES);
}

/** Each piece is valid until the next one is requested. */
export function* writeNumberedKeys({ logs }: KeysView): Generator<Uint8Array, void, undefined> {
  const out = new ByteWriter(256);
  for (const answer of merged(logs.map(answersOf))) {
    const { timeMs, status, digest, key, body } = answer;
    const start = out.position;
    out.u32(0).u64(numberOf(answer)).u64(timeMs).u8(status).bytes(digest, 0, DIGEST_BYTES);
    out.u8(key.length).bytes(key).u32(body!.length).bytes(body!);
    out.patchU32(start, out.position - start - 4);
    if (out.position < PIECE_BYTES) continue;
    yield out.buffer.subarray(0, out.position);
    out.clear();
  }
  if (out.position > 0) yield out.buffer.subarray(0, out.position);
}

/** @throws CordwoodError `SNAPSHOT_DAMAGED` */
export async function readNumberedKeys(
  reader: ChunkReader,
  count: number,
  nextId: number,
  pager: Pager | null,
): Promise<KeyedAnswers> {
  const keyed = new KeyedAnswers();
  keyed.pool.pageTo(pager);
  // Keys that were dropped during a snapshot may be at its end.
  const late: KeyedAnswer[] = [];
  for (let i = 0; i < count; i++) {
    const { start, end } = await readSnapshotRecord(reader, MAX_RECORD_BYTES);
    const answer = readAnswer(new FieldReader(reader.buffer, start, end));
    if (numberOf(answer) >= nextId) throw damaged('an idempotency key has an invalid number');
    if (numberOf(answer) < keyed.nextId) late.push(answer);
    else append(keyed, answer);
  }
  return late.length === 0 ? keyed : withLate(keyed, late, pager);
}

async function withLate(
  keyed: KeyedAnswers,
  late: KeyedAnswer[],
  pager: Pager | null,
): Promise<KeyedAnswers> {
  const sorted = new KeyedAnswers();
  sorted.pool.pageTo(pager);
  late.sort((a, b) => numberOf(a) - numberOf(b));
  const view = keyed.view();
  try {
    for (const answer of merged([late.values(), ...view.logs.map(answersOf)])) {
      append(sorted, answer);
      if (pager?.needsMaintenance === true) await pager.caughtUp();
    }
  } finally {
    view.release();
  }
  return sorted;
}

function readAnswer(fields: FieldReader): KeyedAnswer {
  const [number, timeMs, status] = [fields.u64(), fields.u64(), fields.u8()];
  const digest = numbered(fields.bytes(DIGEST_BYTES), number);
  const key = fields.bytes(fields.u8());
  const body = fields.bytes(fields.u32());
  fields.done();
  return { timeMs, status, digest, key, body };
}

function append(keyed: KeyedAnswers, answer: KeyedAnswer): void {
  const { timeMs, status, digest } = answer;
  const [key, body] = [viewOf(answer.key), viewOf(answer.body!)];
  const hash = keyed.hashOf(key, 0, key.byteLength);
  if (numberOf(answer) < keyed.nextId || keyed.find(hash, key, 0, key.byteLength) !== undefined)
    throw damaged('an idempotency key is duplicated');
  keyed.nextId = numberOf(answer) + 1;
  keyed.insert(ownerIn(digest), hash, {
    timeMs,
    status,
    digest: viewOf(digest),
    key,
    keyAt: 0,
    keyBytes: key.byteLength,
    body,
    bodyAt: 0,
    bodyBytes: body.byteLength,
  });
}

/** Pieces are copied, because other slabs are accessed between two answers. */
function* answersOf({ records, responses }: FrozenLog): Generator<KeyedAnswer, void, undefined> {
  const pieces = responses[Symbol.iterator]();
  let rest: Uint8Array = new Uint8Array(0);
  const nextResponse = (bytes: number): Uint8Array => {
    const parts = [rest];
    for (let has = rest.length; has < bytes; has += parts.at(-1)!.length)
      parts.push(copyOf(pieces.next().value as Uint8Array));
    const all = parts.length === 1 ? rest : Buffer.concat(parts);
    rest = all.subarray(bytes);
    return all.subarray(0, bytes);
  };
  for (const piece of records) {
    const view = viewOf(copyOf(piece));
    for (let at = 0; at < view.byteLength; at += recordBytesAt(view, at))
      yield readRecord(view, at, nextResponse);
  }
}

/** Merges lists that are each in the order of their numbers. */
function* merged(lists: readonly Iterator<KeyedAnswer, void>[]): Generator<KeyedAnswer, void, undefined> {
  /** The next answer of each list. The lowest number is last. */
  const heads: { answer: KeyedAnswer; number: number; list: Iterator<KeyedAnswer, void> }[] = [];
  const pull = (list: Iterator<KeyedAnswer, void>): void => {
    const next = list.next();
    if (next.done === true) return;
    const number = numberOf(next.value);
    heads.splice(heads.findLastIndex((head) => head.number > number) + 1, 0, {
      answer: next.value,
      number,
      list,
    });
  };
  for (const list of lists) pull(list);
  for (let head = heads.pop(); head !== undefined; head = heads.pop()) {
    yield head.answer;
    pull(head.list);
  }
}
