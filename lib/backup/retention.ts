import { CordwoodError } from '../../protocol/errors.ts';
import { ENDED_AFTER_MS, extentOf } from './choose-history.ts';
import { partsOfBase, partsOfJournal, type PartsId, readBase } from './images.ts';
import {
  type Base,
  Bases,
  Clocks,
  fullestOf,
  type History,
  type JournalCopy,
  Journals,
  listHistories,
  Parts,
  Pieces,
  Signs,
} from './object-names.ts';
import { drain, pipelined, type Repository } from './repository.ts';

/** An upload that has no manifest this long before a newer base was taken has been given up. */
const ABANDONED_MS = 3_600_000;
/** Of the copies of the journal that have parts, and are older than this, one for each hour stays. */
export const THINNED_MS: number = 6 * 3_600_000;
const HOUR_MS = 3_600_000;
const DELETIONS = 8;

/**
 * Deletes what no restore to a time in the last `keepMs` needs, in `history` and in the earlier ones of its line. However
 * wrong the clock is, the two newest bases stay, with all entries after them. Other lines belong to other clusters.
 * A base that has data which all later ones lack stays, too, with all entries after it: it is the only way to get that back.
 * So does a base whose writer had a longer `keepMs`, or one node without that setting would delete what all others keep.
 *
 * A call deletes the manifests that have expired, and only the next call what they need. So a crash leaves no base that lacks
 * its parts or the entries after it, and a restore that has begun has time to end.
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
  const [oldest] = bases;
  if (oldest === undefined) return;
  const isPromised = async (of: History, base: Base, untilMs: number): Promise<boolean> =>
    untilMs > nowMs - (await keepMsOf(repository, of, base));
  let first = 0;
  while (
    first < Math.min(needed, bases.length - 2) &&
    !(await isPromised(history, bases[first]!, bases[first + 1]!.takenMs))
  )
    first++;
  const [fullest] = fullestOf(bases.slice(0, first + 1));
  const expired = bases.slice(0, first).filter((base) => base !== fullest);
  const thinnedMs = nowMs - THINNED_MS;
  /** The number of parts of each large copy of the journal from before then. */
  const large = new Map<string, number>();

  async function* unneeded(): AsyncGenerator<string> {
    yield* Pieces.names(repository, history, 0, oldest!.index);
    for await (const copy of Journals.list(repository, history)) {
      if (copy.takenMs >= oldest!.takenMs) break;
      yield Journals.nameOf(history, copy);
    }
    for await (const sign of Signs.list(repository, history)) {
      if (sign.timeMs >= oldest!.timeMs) break;
      yield Signs.nameOf(history, sign);
    }
    const readings = (await Clocks.all(repository, history)).filter(({ timeMs }) => timeMs < oldest!.timeMs);
    for (const reading of readings.slice(0, -1)) yield Clocks.nameOf(history, reading);
    const kept = new Set(bases.map(partsOfBase).map(keyOf));
    const { kind: ofJournals } = partsOfJournal(oldest!);
    for await (const part of Parts.list(repository, history)) {
      const isAbandoned = part.kind !== ofJournals && part.takenMs < bases.at(-1)!.takenMs - ABANDONED_MS;
      if (!kept.has(keyOf(part)) && (isAbandoned || part.takenMs < oldest!.takenMs))
        yield Parts.nameOf(history, part);
      else if (part.kind === ofJournals && part.takenMs < thinnedMs)
        large.set(keyOf(part), (large.get(keyOf(part)) ?? 0) + 1);
    }
  }
  await remove(unneeded());
  await remove(expired.map((base) => Bases.nameOf(history, base)));
  if (large.size > 0) await remove(thinned(repository, history, bases, large, thinnedMs));

  if (needed < 0) return;
  for (const earlier of await listHistories(repository)) {
    if (earlier.line !== history.line || earlier.generation >= history.generation) continue;
    // A history that is still written to belongs to the cluster from which this one was copied. That cluster
    // may be idle for a day, however short the copy's own `keepMs` is.
    const { seenMs = 0, bases: older = [] } = (await extentOf(repository, earlier)) ?? {};
    if (older.includes(fullestOf([...older, ...bases])[0]!)) continue;
    if (seenMs > Math.min(sinceMs, oldest.takenMs, nowMs - ENDED_AFTER_MS)) continue;
    if (older.length > 0 && (await isPromised(earlier, older.at(-1)!, seenMs))) continue;
    await remove((await Bases.all(repository, earlier)).map((base) => Bases.nameOf(earlier, base)));
    await remove(repository.names(earlier.folder));
  }
}

/** Resolves to 0 if the base does not say, or is of no use without a key that has been retired. */
async function keepMsOf(repository: Repository, history: History, base: Base): Promise<number> {
  try {
    const reader = history.isEncrypted ? repository : repository.with({ keys: [] });
    return (await readBase(reader, history, base)).about.keepMs ?? 0;
  } catch (error) {
    if (CordwoodError.is(error) && (error.code === 'WRONG_KEY' || error.code === 'BACKUP_DAMAGED')) return 0;
    throw error;
  }
}

/**
 * Yields the objects of the large journal copies that are not needed: each is a full copy, so 100 MB of CRDTs
 * would take 29 GB a day. These copies stay: those of bases, the last of each hour and of each writer, and
 * the last before the data shrank, as it does with a drop.
 */
async function* thinned(
  repository: Repository,
  history: History,
  bases: readonly Base[],
  large: ReadonlyMap<string, number>,
  untilMs: number,
): AsyncGenerator<string> {
  const keyOfCopy = (copy: JournalCopy): string => keyOf(partsOfJournal(copy));
  const partsIn = (copy: JournalCopy): number => large.get(keyOfCopy(copy)) ?? 0;
  const ofBases = new Set(bases.map(keyOfCopy));
  const orphans = new Set(large.keys());
  let before: JournalCopy | null = null;
  for await (const copy of Journals.list(repository, history)) {
    if (copy.takenMs >= untilMs) break;
    orphans.delete(keyOfCopy(copy));
    if (before !== null && partsIn(before) > 0 && !ofBases.has(keyOfCopy(before))) {
      const isReplaced = copy.writer === before.writer && hourOf(copy) === hourOf(before);
      if (isReplaced && partsIn(copy) >= partsIn(before)) yield Journals.nameOf(history, before);
    }
    before = copy;
  }
  if (orphans.size === 0) return;
  for await (const part of Parts.list(repository, history))
    if (orphans.has(keyOf(part))) yield Parts.nameOf(history, part);
}

export function hourOf({ takenMs }: Pick<JournalCopy, 'takenMs'>): number {
  return Math.floor(takenMs / HOUR_MS);
}

function keyOf({ takenMs, writer, kind }: PartsId): string {
  return `${takenMs} ${writer} ${kind}`;
}
