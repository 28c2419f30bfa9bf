import { CordwoodError } from '../../protocol/errors.ts';
import type { Index } from '../core/types.ts';
import { describeState } from '../machine/sessions/state-snapshot.ts';
import { counted } from '../util/text.ts';
import { type Extent, timeText } from './choose-history.ts';
import { readBase, readJournal } from './images.ts';
import { missingCopies } from './journal-chain.ts';
import { downloadsLike, PieceReader } from './log-pieces.ts';
import {
  type Base,
  Bases,
  type History,
  type JournalCopy,
  Journals,
  type Piece,
  Pieces,
} from './object-names.ts';
import { drain, pipelined, type Repository } from './repository.ts';

/** Every state from one moment to another can be restored. */
export interface Range {
  readonly fromMs: number;
  readonly toMs: number;
  readonly firstIndex: Index;
  readonly lastIndex: Index;
}

export interface SurveyEvents {
  /** Null: only names are listed. Otherwise every object is read. */
  readonly onVerified: ((bytes: number) => void) | null;
  /** Is given each piece that is not known to be damaged, in order. There are too many to keep. */
  readonly onPiece: (piece: Piece) => void;
}

/** Entries without a gap. `timeMs` is that of the last one. */
type Run = Pick<Piece, 'first' | 'index' | 'timeMs'>;

const MOST_PROBLEMS = 100;

/**
 * The damage in one history. Retention continues while it is read, and objects that it has deleted do not
 * count as damage.
 */
export class Problems {
  readonly #repository: Repository;
  readonly #history: History;
  readonly #messages = new Set<string>();
  #unlisted = 0;
  #oldest: Base | undefined;

  constructor(repository: Repository, history: History) {
    this.#repository = repository;
    this.#history = history;
  }

  get all(): string[] {
    return [...this.#messages, ...(this.#unlisted > 0 ? [counted(this.#unlisted, 'further problem')] : [])];
  }

  add(message: string): void {
    if (this.#messages.size < MOST_PROBLEMS) this.#messages.add(message);
    else this.#unlisted++;
  }

  /** Resolves to what `reading` does; to null if the base or piece is damaged, or has expired. */
  of<T>({ index, gaps }: Pick<Base, 'index' | 'gaps'>, reading: Promise<T>): Promise<T | null> {
    // Such a base expires before an older one without gaps.
    if (gaps)
      return this.unless(reading, async () =>
        (await Bases.all(this.#repository, this.#history)).every((base) => base.index !== index),
      );
    const isExpired = (): boolean => index < (this.#oldest?.index ?? 0);
    return this.unless(reading, async () => {
      if (!isExpired()) [this.#oldest] = await Bases.all(this.#repository, this.#history);
      return isExpired();
    });
  }

  async unless<T>(reading: Promise<T>, hasExpired: () => Promise<boolean>): Promise<T | null> {
    try {
      return await reading;
    } catch (error) {
      if (!CordwoodError.is(error) || (error.code !== 'BACKUP_DAMAGED' && error.code !== 'SNAPSHOT_DAMAGED'))
        throw error;
      if (!(await hasExpired())) this.add(error.message);
      return null;
    }
  }
}

/** Finds out what can be restored from a history. */
export async function surveyHistory(
  repository: Repository,
  { history, bases: listed, seenMs }: Extent,
  problems: Problems,
  { onVerified, onPiece }: SurveyEvents,
): Promise<Range[]> {
  async function* reported(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      onVerified?.(chunk.length);
      yield chunk;
    }
  }
  const verifyBase = async (base: Base): Promise<void> => {
    const image = await readBase(repository, history, base);
    await describeState(reported(image.content()));
    if (image.about.hasJournal) await readJournal(repository, history, base);
  };
  const whole: Base[] = [];
  for (const base of listed)
    if (onVerified === null || (await problems.of(base, verifyBase(base))) !== null) whole.push(base);

  const reader = new PieceReader(repository, history);
  const runs: Run[] = [];
  const namedCopies = new Set<number>();
  let lastIndex = listed.at(-1)!.index;
  const verifyPiece = async (piece: Piece): Promise<Piece | null> => {
    lastIndex = Math.max(lastIndex, piece.index);
    namedCopies.add(piece.journalMs ?? 0);
    if (onVerified === null) return piece;
    const records = await problems.of(piece, reader.read(piece));
    onVerified(records?.length ?? 0);
    return records && piece;
  };
  for await (const piece of pipelined(Pieces.list(repository, history), downloadsLike, verifyPiece)) {
    if (piece === null) continue;
    onPiece(piece);
    let { first } = piece;
    while (first <= (runs.at(-1)?.index ?? -Infinity) + 1) first = Math.min(first, runs.pop()!.first);
    runs.push({ first, index: piece.index, timeMs: piece.timeMs });
  }

  const verifyJournal = (copy: JournalCopy): Promise<unknown> =>
    problems.unless(
      readJournal(repository, history, copy).then((image) => drain(reported(image.content()))),
      // Retention deletes a copy's manifest first. A missing manifest of a base's copy is reported above.
      async () =>
        (await Journals.list(repository, history, copy.takenMs).next()).value?.takenMs !== copy.takenMs,
    );
  const copies = await Journals.all(repository, history);
  if (onVerified !== null) await drain(pipelined(copies, () => 4, verifyJournal));

  const [oldest] = await Bases.all(repository, history);
  for (const { beforeMs = 0 } of copies) namedCopies.add(beforeMs);
  const needed = [...namedCopies].filter((takenMs) => takenMs > (oldest?.takenMs ?? Infinity));
  for (const takenMs of await missingCopies(repository, { history, seenMs }, copies, needed))
    problems.add(`the object with the CRDTs of ${timeText(takenMs)} is missing`);
  const isLeft = ({ index }: Base): boolean => index >= (oldest?.index ?? 0);
  const ranges = rangesOf(whole.filter(isLeft), runs);
  for (const [i, range] of ranges.entries()) {
    const until = (ranges[i + 1]?.firstIndex ?? lastIndex + 1) - 1;
    if (until > range.lastIndex)
      problems.add(`the entries ${range.lastIndex + 1} to ${until} cannot be restored`);
  }
  return ranges;
}

function rangesOf(bases: readonly Base[], runs: readonly Run[]): Range[] {
  const ranges: Range[] = [];
  let next = 0;
  for (const base of bases) {
    const isContinued = base.index <= (ranges.at(-1)?.lastIndex ?? -1);
    const range = isContinued
      ? ranges.pop()!
      : { fromMs: base.takenMs, toMs: 0, firstIndex: base.index, lastIndex: base.index };
    let { lastIndex } = range;
    let toMs = Math.max(range.toMs, base.takenMs);
    for (; next < runs.length && runs[next]!.first <= lastIndex + 1; next++) {
      lastIndex = Math.max(lastIndex, runs[next]!.index);
      toMs = Math.max(toMs, runs[next]!.timeMs);
    }
    ranges.push({ ...range, toMs, lastIndex });
  }
  return ranges;
}
