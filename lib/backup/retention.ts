import { ENDED_AFTER_MS, extentOf } from './choose-history.ts';
import { partsOfBase, partsOfJournal, type PartsId } from './images.ts';
import { Bases, type History, Journals, listHistories, Parts, Pieces } from './object-names.ts';
import { drain, pipelined, type Repository } from './repository.ts';

/** An upload that has no manifest this long before a newer base was taken has been given up. */
const ABANDONED_MS = 3_600_000;
const DELETIONS = 8;

/**
 * Deletes what no restore to a time in the last `keepMs` needs, in `history` and in the earlier ones of its line. However
 * wrong the clock is, the two newest bases stay, with all entries after them. Other lines belong to other clusters.
 */
export async function deleteExpired(
  repository: Repository,
  history: History,
  nowMs: number,
  keepMs: number,
): Promise<void> {
  const sinceMs = nowMs - keepMs;
  const remove = (names: AsyncIterable<string> | Iterable<string>): Promise<void> =>
    drain(
      pipelined(
        names,
        () => DELETIONS,
        (name) => repository.delete(name),
      ),
    );
  const bases = await Bases.all(repository, history);
  const needed = bases.findLastIndex(({ takenMs }) => takenMs <= sinceMs);
  const expired = bases.splice(0, Math.max(0, Math.min(needed, bases.length - 2)));
  const [oldest] = bases;
  if (oldest === undefined) return;
  // Manifests go first: a crash must not leave a base that lacks its parts or the entries after it.
  await remove(expired.map((base) => Bases.nameOf(history, base)));

  async function* unneeded(): AsyncGenerator<string> {
    for await (const piece of Pieces.list(repository, history)) {
      if (piece.index >= oldest!.index) break;
      yield Pieces.nameOf(history, piece);
    }
    for await (const copy of Journals.list(repository, history)) {
      if (copy.takenMs >= oldest!.takenMs) break;
      yield Journals.nameOf(history, copy);
    }
    const kept = new Set(bases.map(partsOfBase).map(keyOf));
    const { kind: ofJournals } = partsOfJournal(oldest!);
    for await (const part of Parts.list(repository, history)) {
      const isAbandoned = part.kind !== ofJournals && part.takenMs < bases.at(-1)!.takenMs - ABANDONED_MS;
      if (!kept.has(keyOf(part)) && (isAbandoned || part.takenMs < oldest!.takenMs))
        yield Parts.nameOf(history, part);
    }
  }
  await remove(unneeded());

  if (needed < 0) return;
  for (const earlier of await listHistories(repository)) {
    if (earlier.line !== history.line || earlier.generation >= history.generation) continue;
    // One that is still written to belongs to the cluster of which this one is a copy. That may be idle for a day,
    // however short the copy's own `keepMs` is.
    const toMs = (await extentOf(repository, earlier))?.toMs ?? 0;
    if (toMs > Math.min(sinceMs, oldest.takenMs, nowMs - ENDED_AFTER_MS)) continue;
    await remove((await Bases.all(repository, earlier)).map((base) => Bases.nameOf(earlier, base)));
    await remove(repository.names(earlier.folder));
  }
}

function keyOf({ takenMs, writer, kind }: PartsId): string {
  return `${takenMs} ${writer} ${kind}`;
}
