import { ByteWriter, readU32 } from '../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES } from '../../protocol/constants.ts';
import {
  decodeCommands,
  encodeCommands,
  type LoggedCommand,
  REFUSAL_BYTES,
} from '../../protocol/peer/peer-repair.ts';
import { recordIndex, recordsIn, recordTerm } from '../../protocol/record.ts';
import type { Index } from '../core/types.ts';
import type { AnswerRecord } from '../log/directory/answer-files.ts';
import type { AnsweredSlice } from '../log/directory/new-directory.ts';
import { verifyRecord } from '../log/segments/log-record.ts';
import { damaged } from './envelope.ts';
import { type History, type Mark, markAt, type Piece, Pieces } from './object-names.ts';
import { pipelined, type Repository, type Sealed } from './repository.ts';

/** Pieces that follow each other, each after the very entry with which the one before ends. Never empty. */
export type Chain = readonly Piece[];

/** Small pieces are fetched many at a time, because each takes a round trip. */
export function downloadsLike({ bytes }: Piece): number {
  return bytes > WHOLE_BYTES ? 2 : bytes > 1 << 20 ? 4 : 32;
}

export function lastMarkIn(bytes: Uint8Array): Mark {
  let last = 0;
  for (const at of recordsIn(bytes)) last = at;
  return markAt(bytes, last);
}

const ANSWER_HEADER_BYTES = 8;

/** A piece with more content is uploaded as parts, all at once: one stream to a bucket is slower than a bulk load. */
const WHOLE_BYTES = 4 << 20;
const PART_BYTES = 2 << 20;

function sizeOf({ bytes, refusals = 0, answerBytes = 0 }: Piece): number {
  return bytes + REFUSAL_BYTES * refusals + answerBytes;
}

/** Returns the names of the parts of a piece; none if its own object has its content. */
export function partsOfPiece(history: History, piece: Piece): string[] {
  const length = sizeOf(piece) > WHOLE_BYTES ? Math.ceil(sizeOf(piece) / PART_BYTES) : 0;
  return Array.from({ length }, (_, i) => `${Pieces.nameOf(history, piece)}.part${i}`);
}

/** Resolves to the objects of a piece. Its `own` must be written last, so that a piece which is listed is whole. */
export async function sealPiece(
  repository: Repository,
  history: History,
  piece: Piece,
  content: Uint8Array,
): Promise<{ parts: Sealed[]; own: Sealed }> {
  const parts: Sealed[] = [];
  // One at a time: the log and the pages need the same threads.
  for (const [i, name] of partsOfPiece(history, piece).entries())
    parts.push(await repository.seal(name, content.subarray(i * PART_BYTES, (i + 1) * PART_BYTES)));
  const own = await repository.seal(
    Pieces.nameOf(history, piece),
    parts.length > 0 ? new Uint8Array(0) : content,
  );
  return { parts, own };
}

/**
 * Refusals and answers are stored in the same piece as their entries, so a backup never has one without the
 * others.
 */
export function contentOfPiece(
  records: Uint8Array,
  refused: readonly LoggedCommand[],
  answers: readonly AnswerRecord[],
): { content: Uint8Array; sizes: Pick<Piece, 'bytes' | 'refusals' | 'answerBytes'> } {
  const answerBytes = answers.reduce((sum, { digests }) => sum + ANSWER_HEADER_BYTES + digests.length, 0);
  const sizes = { bytes: records.length, refusals: refused.length, answerBytes };
  if (refused.length + answers.length === 0) return { content: records, sizes };
  const out = new ByteWriter(records.length + REFUSAL_BYTES * refused.length + answerBytes).bytes(records);
  out.bytes(encodeCommands(refused));
  const first = recordIndex(records, 0);
  for (const { index, digests } of answers)
    out
      .u32(index - first)
      .u32(digests.length)
      .bytes(digests);
  return { content: out.take(), sizes };
}

/** `starts`: where the records begin in `content`. */
function* answersIn(piece: Piece, content: Uint8Array, starts: readonly number[]): Generator<AnswerRecord> {
  for (let at = content.length - (piece.answerBytes ?? 0), end = 0; at < content.length; at = end) {
    const place = readU32(content, at);
    end = at + ANSWER_HEADER_BYTES + readU32(content, at + 4);
    const digests = content.subarray(at + ANSWER_HEADER_BYTES, end);
    const term = recordTerm(content, starts[place]!);
    yield { index: piece.first + place, term, isWhole: true, isAnswered: false, digests };
  }
}

/** Whether a piece has more than the empty entries of new leaders and timers. */
export function hasCommands({ first, index, bytes }: Piece): boolean {
  return bytes > RECORD_HEADER_BYTES * (index - first + 1);
}

/** Whether a user's machine has changed something, which it may do in an empty entry, for a timer. */
export function hasDigests({ first, index, answerBytes = 0 }: Piece): boolean {
  return answerBytes > ANSWER_HEADER_BYTES * (index - first + 1);
}

/**
 * Returns the chain that leads to each piece which no other follows: first that of the highest claim, then the longest.
 * There are several where an old and a new leader have shipped the same entries, where a piece is missing, and where two
 * copies of a cluster have written.
 */
export function chainsOf(pieces: readonly Piece[]): Chain[] {
  const endOf = ({ index, crc }: Piece): string => `${index} ${crc}`;
  const startOf = ({ first, crcBefore }: Piece): string => `${first - 1} ${crcBefore}`;
  const byEnd = new Map<string, Piece>();
  for (const piece of pieces)
    if (piece.first < (byEnd.get(endOf(piece))?.first ?? Infinity)) byEnd.set(endOf(piece), piece);
  const followed = new Set(Array.from(byEnd.values(), startOf));
  const tips = [...byEnd.values()].filter((piece) => !followed.has(endOf(piece)));
  return tips
    .sort((a, b) => b.claim - a.claim || b.index - a.index)
    .map((tip) => {
      const chain: Piece[] = [];
      for (let piece: Piece | undefined = tip; piece !== undefined; piece = byEnd.get(startOf(piece)))
        chain.push(piece);
      return chain.reverse();
    });
}

/** Reads the log of one history. */
export class PieceReader {
  readonly #repository: Repository;
  readonly #history: History;

  constructor(repository: Repository, history: History) {
    this.#repository = repository;
    this.#history = history;
  }

  /** Resolves to the records of a piece, verified. */
  async read(piece: Piece): Promise<Uint8Array> {
    return this.#recordsOf(piece, await this.#contentOf(piece));
  }

  #recordsOf(piece: Piece, content: Uint8Array): Uint8Array {
    const name = Pieces.nameOf(this.#history, piece);
    const bytes = content.subarray(0, piece.bytes);
    let next = piece.first;
    for (let at = 0, size = 0; at < bytes.length; at += size) {
      size = verifyRecord(bytes, at, bytes.length);
      if (size === 0 || recordIndex(bytes, at) !== next++)
        throw damaged(name, 'contains a damaged log entry');
    }
    if (next !== piece.index + 1)
      throw damaged(name, 'does not contain the range of log entries that its name specifies');
    return bytes;
  }

  /** Resolves to the commands in these pieces that the cluster has refused. */
  async refusalsIn(pieces: readonly Piece[]): Promise<LoggedCommand[]> {
    const refused: LoggedCommand[] = [];
    const read = async (piece: Piece): Promise<Uint8Array> =>
      (await this.#contentOf(piece)).subarray(piece.bytes, piece.bytes + REFUSAL_BYTES * piece.refusals!);
    for await (const bytes of pipelined(
      pieces.filter(({ refusals }) => refusals),
      downloadsLike,
      read,
    ))
      for (const command of decodeCommands(bytes)) refused.push(command);
    return refused;
  }

  async #contentOf(piece: Piece): Promise<Uint8Array> {
    const name = Pieces.nameOf(this.#history, piece);
    const [own, ...parts] = await Promise.all(
      [name, ...partsOfPiece(this.#history, piece)].map((each) => this.#repository.get(each)),
    );
    const content = parts.length === 0 ? own! : Buffer.concat(parts);
    if (content.length !== sizeOf(piece))
      throw damaged(name, 'does not have the size that its name specifies');
    return content;
  }

  async marksOf(piece: Piece): Promise<Mark[]> {
    const bytes = await this.read(piece);
    return Array.from(recordsIn(bytes), (at) => markAt(bytes, at));
  }

  /** Whether the chain has the marked entry, or begins right after it. */
  async holds(chain: Chain, { index, crc }: Mark): Promise<boolean> {
    const piece = chain.findLast(({ first }) => first - 1 <= index);
    if (piece === undefined || piece.index < index) return false;
    if (piece.first - 1 === index) return piece.crcBefore === crc;
    return (piece.index === index ? piece : (await this.marksOf(piece))[index - piece.first]!).crc === crc;
  }

  /** Yields the entries of a chain from `first` to `last`. */
  async *entries(chain: Chain, first: Index, last: Index): AsyncGenerator<AnsweredSlice, void, undefined> {
    const needed = first > last ? [] : chain.filter((piece) => piece.index >= first && piece.first <= last);
    yield* pipelined(needed, downloadsLike, async (piece) => {
      const content = await this.#contentOf(piece);
      const bytes = this.#recordsOf(piece, content);
      const starts = [...recordsIn(bytes)];
      const [from, to] = [Math.max(first, piece.first), Math.min(last, piece.index)];
      return {
        first: from,
        last: to,
        bytes: bytes.subarray(starts[from - piece.first], starts[to + 1 - piece.first]),
        answers: [...answersIn(piece, content, starts)].filter(({ index }) => from <= index && index <= to),
      };
    });
  }
}
