import { CordwoodError } from '../../protocol/errors.ts';
import type { Index } from '../core/types.ts';
import { describeState } from '../machine/sessions/state-snapshot.ts';
import type { Extent } from './choose-history.ts';
import { readBase, readJournal } from './images.ts';
import { downloadsLike, PieceReader } from './log-pieces.ts';
import { type Base, Journals, type Piece, Pieces } from './object-names.ts';
import { drain, pipelined, type Repository } from './repository.ts';

/** Every state from one moment to another can be restored. */
export interface Range {
  readonly fromMs: number;
  readonly toMs: number;
  readonly firstIndex: Index;
  readonly lastIndex: Index;
}

export interface Survey {
  readonly ranges: readonly Range[];
  /** Those that are not known to be damaged. */
  readonly pieces: readonly Piece[];
  readonly problems: readonly string[];
}

/** Finds out what can be restored from a history: by the names of its objects, or with `onVerified` by reading all. */
export async function surveyHistory(
  repository: Repository,
  { history, bases: allBases }: Extent,
  onVerified: ((bytes: number) => void) | null,
): Promise<Survey> {
  const problems: string[] = [];
  async function whole<Item>(
    items: readonly Item[],
    ahead: (item: Item) => number,
    read: (item: Item) => Promise<unknown>,
  ): Promise<Item[]> {
    if (onVerified === null) return [...items];
    const good: Item[] = [];
    const check = (item: Item): Promise<Item | null> =>
      read(item).then(
        () => item,
        (error: unknown) => {
          if (
            !CordwoodError.is(error) ||
            (error.code !== 'BACKUP_DAMAGED' && error.code !== 'SNAPSHOT_DAMAGED')
          )
            throw error;
          problems.push(error.message);
          return null;
        },
      );
    for await (const item of pipelined(items, ahead, check)) if (item !== null) good.push(item);
    return good;
  }
  async function* counted(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      onVerified?.(chunk.length);
      yield chunk;
    }
  }
  const bases = await whole(
    allBases,
    () => 1,
    async (base) => {
      const image = await readBase(repository, history, base);
      await describeState(counted(image.content()));
      if (image.about.hasJournal) await readJournal(repository, history, base);
    },
  );
  const reader = new PieceReader(repository, history);
  const listed = await Pieces.all(repository, history);
  const pieces = await whole(listed, downloadsLike, async (piece) =>
    onVerified?.((await reader.read(piece)).length),
  );
  const journals = onVerified === null ? [] : await Journals.all(repository, history);
  await whole(
    journals,
    () => 4,
    async (copy) => drain(counted((await readJournal(repository, history, copy)).content())),
  );

  const ranges = rangesOf(bases, pieces);
  const lastIndex = Math.max(listed.at(-1)?.index ?? 0, allBases.at(-1)!.index);
  for (const [i, range] of ranges.entries()) {
    const until = (ranges[i + 1]?.firstIndex ?? lastIndex + 1) - 1;
    if (until > range.lastIndex)
      problems.push(`the entries ${range.lastIndex + 1} to ${until} cannot be restored`);
  }
  return { ranges, pieces, problems };
}

function rangesOf(bases: readonly Base[], pieces: readonly Piece[]): Range[] {
  const byFirst = pieces.toSorted((a, b) => a.first - b.first);
  const ranges: Range[] = [];
  let next = 0;
  for (const base of bases) {
    const isContinued = base.index <= (ranges.at(-1)?.lastIndex ?? -1);
    const range = isContinued
      ? ranges.pop()!
      : { fromMs: base.takenMs, toMs: 0, firstIndex: base.index, lastIndex: base.index };
    let { lastIndex } = range;
    let toMs = Math.max(range.toMs, base.takenMs);
    for (; next < byFirst.length && byFirst[next]!.first <= lastIndex + 1; next++) {
      lastIndex = Math.max(lastIndex, byFirst[next]!.index);
      toMs = Math.max(toMs, byFirst[next]!.timeMs);
    }
    ranges.push({ ...range, toMs, lastIndex });
  }
  return ranges;
}
