import { CordwoodError } from '../../protocol/errors.ts';
import type { AnsweredSlice } from '../log/directory/new-directory.ts';
import { withRefusals } from '../machine/sessions/state-snapshot.ts';
import { baselessText, listBaseless } from './baseless-histories.ts';
import { chooseHistory, type Extent, follows, listExtents, type Target, timeText } from './choose-history.ts';
import { type AboutBase, type Image, readBase, readJournal } from './images.ts';
import { missingCopies } from './journal-chain.ts';
import { type Chain, chainsOf, PieceReader } from './log-pieces.ts';
import {
  type Base,
  Bases,
  fullestOf,
  type History,
  type JournalCopy,
  Journals,
  type Mark,
  type Piece,
  Pieces,
} from './object-names.ts';
import type { Repository } from './repository.ts';
import { Obstacle } from './obstacle.ts';
import { clusterTimeOf } from './wall-times.ts';

/** One state in a backup: a base, and the entries after it up to `end`. Nothing large has been read yet. */
export interface RestorePoint {
  readonly history: History;
  /** See `chooseHistory`. */
  readonly extent: Extent;
  readonly passedOver: readonly Extent[];
  readonly outlived: readonly Extent[];
  /** Its state knows which commands of `entries` to refuse. */
  readonly base: Image<AboutBase>;
  /** See `Base.gaps`. */
  readonly gaps: number;
  readonly end: Mark;
  /** About how much `base` and `entries` yield. */
  readonly bytes: number;
  /** The latest copy of the data outside the log; null if there was none. */
  readonly journal: (Image<object> & JournalCopy) | null;
  entries(): AsyncGenerator<AnsweredSlice, void, undefined>;
  /** Yields the entries after `end`, up to `last` or as far as the history has them by now. */
  laterEntries(last?: number): AsyncGenerator<AnsweredSlice, void, undefined>;
}

interface Route {
  readonly base: Base;
  readonly chain: Chain;
  readonly end: Mark;
}

/**
 * Finds the state of `target`: that after the last entry which is not later. It never settles for an earlier state because
 * objects are missing. Only the loss of the very last pieces cannot be told from a cluster that wrote no more.
 *
 * @throws CordwoodError `NOT_FOUND`, `CONFLICT`, `BACKUP_DAMAGED`, `WRONG_KEY`, `BACKUP_UNAVAILABLE`
 */
export async function findRestorePoint(repository: Repository, given: Target): Promise<RestorePoint> {
  const extents = await listExtents(repository);
  const { chosen, passedOver, outlived } = chooseHistory(extents, given, repository.shown);
  const target =
    given.wallMs === undefined ? given : { ...given, timeMs: clusterTimeOf(chosen, given.wallMs) };
  await checkNoneNewer(repository, extents, chosen, target);
  const { history } = chosen;
  checkEncryption(repository, history);
  const reader = new PieceReader(repository, history);
  const shortest = await findRoute(repository, reader, chosen, target).catch((error: unknown) => {
    // Branches are named by their last writers, which only the whole list shows.
    if (!CordwoodError.is(error) || error.code !== 'CONFLICT') throw error;
    return findRoute(repository, reader, chosen, target, true);
  });
  const route =
    target.acceptsGaps === true ? shortest : await fullestRoute(repository, reader, chosen, target, shortest);
  const toEnd = (): Promise<Route> =>
    findRoute(repository, reader, chosen, { history: target.history }, true, route.base);
  const { base, chain, end } = target.continues === true ? await toEnd() : route;
  const image = await readBase(repository, history, base);
  // An entry's state lasts until the next entry, and CRDTs change meanwhile.
  const untilMs =
    target.timeMs ?? (target.index === undefined ? Infinity : await lastMomentOf(reader, chain, end));
  const copy =
    target.skipsJournal === true
      ? null
      : await latestJournal(repository, chosen, route, image.about.hasJournal, untilMs, target);
  const used = chain.filter(({ first, index }) => index > base.index && first <= end.index);
  /** Retention continues while a restore reads, and objects that it has deleted do not count as damage. */
  async function* unlessExpired<Item>(items: AsyncIterable<Item>): AsyncGenerator<Item, void, undefined> {
    try {
      yield* items;
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'BACKUP_DAMAGED') throw error;
      const [oldest] = await Bases.all(repository, history);
      if (oldest !== undefined && oldest.index > base.index) throw expired(oldest);
      if (route === shortest) throw error;
      const advice =
        'A later base snapshot exists, but lacks data that the cluster had lost. ' +
        'To restore from it anyway, use cordwood restore --accept-gaps';
      throw new Obstacle(error.code, 'badObject', `${error.message}. ${advice}`, { cause: error });
    }
  }
  async function* content(): AsyncGenerator<Uint8Array, void, undefined> {
    const refused = (await reader.refusalsIn(used)).filter(
      ({ index }) => index > base.index && index <= end.index,
    );
    yield* refused.length === 0 ? image.content() : withRefusals(image.content(), refused);
  }
  const journal = copy && { ...copy, ...(await readJournal(repository, history, copy)) };
  return {
    history,
    extent: chosen,
    passedOver,
    outlived,
    base: { ...image, content: () => unlessExpired(content()) },
    gaps: base.gaps ?? 0,
    end,
    bytes: used.reduce((sum, { bytes }) => sum + bytes, base.bytes),
    journal: journal && { ...journal, content: () => unlessExpired(journal.content()) },
    entries: () => unlessExpired(reader.entries(used, base.index + 1, end.index)),
    async *laterEntries(last = Infinity) {
      const pieces = last <= (chain.at(-1)?.index ?? 0) ? chain : (await toEnd()).chain;
      yield* reader.entries(pieces, end.index + 1, last);
    },
  };
}

/** A history of a restored cluster. */
export interface Heir extends Extent {
  /** The last entry that it has inherited from the history before it. Absent if that is not recorded. */
  readonly forkIndex?: number | undefined;
}

/**
 * Resolves to the histories through which the cluster with this tag provably descends from the history of `point`, oldest
 * first and ending with its own first history. It may have forked before `point`. The list is empty without such proof. It
 * never includes a sibling, such as a drill.
 */
export async function lineageOf(
  repository: Repository,
  point: RestorePoint,
  cluster: string,
): Promise<Heir[]> {
  if (point.history.cluster === cluster) return [];
  const extents = await listExtents(repository);
  const lineage: Heir[] = [];
  let heir = extents.find(({ history }) => history.cluster === cluster);
  while (heir !== undefined && follows(heir, point.extent) && lineage.length < extents.length) {
    const own = repository.with(heir.history.isEncrypted ? {} : { keys: [] });
    const { restoredFrom }: AboutBase = (await readBase(own, heir.history, heir.bases[0]!)).about;
    const isChild = restoredFrom?.history === point.history.name;
    if (
      (isChild && restoredFrom.index < point.end.index) ||
      (await beganWith(repository, point, { first: heir, own, restoredFrom }))
    )
      return [{ ...heir, forkIndex: isChild ? restoredFrom.index : undefined }, ...lineage];
    if (restoredFrom === undefined) break;
    lineage.unshift({ ...heir, forkIndex: restoredFrom.index });
    heir = extents.find(({ history }) => history.name === restoredFrom.history);
  }
  return [];
}

/** Resolves to whether the history `first`, which `own` can read, proves that it began with the log up to the restore point. */
async function beganWith(
  repository: Repository,
  { base, end, extent }: RestorePoint,
  { first, own, restoredFrom }: { first: Extent; own: Repository; restoredFrom: AboutBase['restoredFrom'] },
): Promise<boolean> {
  if (restoredFrom?.history === extent.history.name) {
    const { index, crc } = restoredFrom;
    if (index === end.index) return crc === end.crc;
    // The route starts at the base of the point, so that another branch of the history cannot pass for this one.
    const from = extent.bases.find((each) => each.index === base.about.meta.index);
    const reader = new PieceReader(repository, extent.history);
    return (await findRoute(repository, reader, extent, { index }, true, from)).end.crc === crc;
  }
  // Without that record, only the checksum of an entry that both histories contain can tell.
  if (first.bases[0]!.index > end.index || first.lastIndex < end.index) return false;
  const route = await findRoute(own, new PieceReader(own, first.history), first, { index: end.index });
  return route.end.crc === end.crc;
}

/** @throws CordwoodError `BACKUP_DAMAGED` if the time that is asked for may lie in a history without a base */
async function checkNoneNewer(
  repository: Repository,
  extents: readonly Extent[],
  chosen: Extent,
  target: Target,
): Promise<void> {
  const { timeMs = Infinity, index, history, cluster } = target;
  if (index !== undefined || history !== undefined || timeMs <= chosen.toMs) return;
  const newer = (await listBaseless(repository, extents, chosen.toMs)).find(
    (other) =>
      (timeMs >= other.fromMs || timeMs > chosen.seenMs) &&
      (chosen.history.cluster !== cluster || other.history.cluster === cluster),
  );
  if (newer === undefined) return;
  throw new Obstacle(
    'BACKUP_DAMAGED',
    'noBase',
    `${baselessText(newer)}. --history ${chosen.history.name} restores the older state of ${timeText(chosen.toMs)}`,
  );
}

/** @throws CordwoodError `WRONG_KEY` */
export function checkEncryption({ keyId, shown }: Repository, { isEncrypted, name }: History): void {
  if (isEncrypted === (keyId !== null)) return;
  // A user who gives a key relies on it to authenticate the backup, so an unencrypted history is refused.
  const fault = isEncrypted
    ? 'is encrypted: provide its backup key'
    : 'is not encrypted, but a key was provided. If you trust this backup, omit the key';
  const message = `the history ${name} in ${shown} ${fault}`;
  throw isEncrypted
    ? new CordwoodError('WRONG_KEY', message)
    : new Obstacle('WRONG_KEY', 'notEncrypted', message);
}

/** An older base and its log lead to the same state as one with gaps, but with the data that the cluster has lost since. */
async function fullestRoute(
  repository: Repository,
  reader: PieceReader,
  extent: Extent,
  target: Target,
  shortest: Route,
): Promise<Route> {
  const { bases } = extent;
  for (const base of fullestOf(bases.slice(0, bases.indexOf(shortest.base) + 1)).slice(0, -1)) {
    try {
      const route = await findRoute(repository, reader, extent, target, undefined, base);
      // Its key may have been retired.
      await readBase(repository, extent.history, base);
      // The cluster may have written more between the two lists.
      if (route.end.index >= shortest.end.index) return route;
    } catch (error) {
      if (!CordwoodError.is(error) || error.code === 'BACKUP_UNAVAILABLE') throw error;
    }
  }
  return shortest;
}

async function findRoute(
  repository: Repository,
  reader: PieceReader,
  { history, bases }: Extent,
  target: Target,
  listsAll = target.history?.includes('/') === true,
  only?: Base,
): Promise<Route> {
  const { timeMs = Infinity, index = Infinity } = target;
  const branch = target.history?.split('/')[1];
  const isLater = (mark: Mark): boolean => mark.timeMs > timeMs || mark.index > index;
  // A busy week has 800,000 pieces. Those after the second base beyond the target say nothing about it.
  const lastIndex = listsAll ? Infinity : (bases.filter(isLater)[1]?.index ?? Infinity);
  for (const [i, base] of [...bases.entries()].reverse()) {
    if (base.takenMs > timeMs || base.index > index || base !== (only ?? base)) continue;
    // List from the previous base, to see whether a later claim has voided this one.
    const pieces: Piece[] = [];
    for await (const piece of Pieces.list(repository, history, (bases[i - 1] ?? base).index)) {
      pieces.push(piece);
      if (piece.index > lastIndex && isLater(piece)) break;
    }
    const all = chainsOf(pieces);
    const reaching = all.filter((chain) => chain[0]!.first - 1 <= base.index);
    const claim = Math.max(base.claim, ...reaching.map((chain) => tipOf(chain).claim));
    const current = reaching.filter((chain) => tipOf(chain).claim === claim);
    const branches = (await distinct(reader, current, base)).filter(
      (chain) => branch === undefined || String(tipOf(chain).writer) === branch,
    );
    const routes: Route[] = [];
    for (const chain of branches)
      if (await reader.holds(chain, base))
        routes.push({ base, chain, end: await endIn(reader, chain, base, target) });
    if (routes.length === 0 && (branches.length > 0 || claim > base.claim || branch !== undefined)) continue;
    const route = routes[0] ?? { base, chain: [], end: base };
    if (routes.length < branches.length || routes.some(({ end }) => end.crc !== route.end.crc))
      throw severalBranches(history, branches);
    const last = route.chain.at(-1) ?? base;
    const isReached = route.end.index === index || route.end.index < last.index;
    const beyond = [
      ...all.filter((chain) => !reaching.includes(chain) && tipOf(chain).claim >= claim).map(startOf),
      ...bases.filter((later) => later.claim >= claim && branch === undefined).map((later) => later.index),
    ].filter((before) => before > last.index);
    if (!isReached && (beyond.length > 0 || index < Infinity))
      throw missing(history, last, Math.min(index, ...beyond));
    return route;
  }
  throw new CordwoodError(
    'NOT_FOUND',
    `the history ${target.history ?? history.name} has no base snapshot for the ` +
      'requested time: run cordwood inspect to see which times can be restored',
  );
}

const tipOf = (chain: Chain): Chain[number] => chain.at(-1)!;
const startOf = (chain: Chain): number => chain[0]!.first - 1;

/** Returns the chains that reach `base`, without those that end with entries which a longer one has, too. */
async function distinct(reader: PieceReader, chains: readonly Chain[], base: Base): Promise<Chain[]> {
  const kept: Chain[] = [];
  for (const chain of chains.filter((each) => tipOf(each).index >= base.index)) {
    let isCovered = false;
    for (const longer of kept) isCovered ||= await reader.holds(longer, tipOf(chain));
    if (!isCovered) kept.push(chain);
  }
  return kept;
}

async function endIn(reader: PieceReader, chain: Chain, base: Base, target: Target): Promise<Mark> {
  const { timeMs = Infinity, index = Infinity } = target;
  const isWanted = (mark: Mark): boolean => mark.timeMs <= timeMs && mark.index <= index;
  const whole = chain.findLastIndex(isWanted);
  const next = chain[whole + 1];
  const marks = next === undefined || next.first > index ? [] : await reader.marksOf(next);
  const end = marks.findLast(isWanted) ?? chain[whole] ?? base;
  return end.index > base.index ? end : base;
}

/** Resolves to the last moment at which `end` was the latest entry, as far as the backup shows. */
async function lastMomentOf(reader: PieceReader, chain: Chain, { index, timeMs }: Mark): Promise<number> {
  const piece = chain.find((each) => each.index > index);
  if (piece === undefined) return Infinity;
  try {
    return ((await reader.marksOf(piece))[index + 1 - piece.first]?.timeMs ?? Infinity) - 1;
  } catch (error) {
    // Do not fail: the state right before a damaged piece is exactly the one that a user wants to restore.
    if (CordwoodError.is(error) && error.code === 'BACKUP_DAMAGED') return timeMs;
    throw error;
  }
}

/** Only the writers of the route count: a copy of the cluster has other data. */
async function latestJournal(
  repository: Repository,
  extent: Extent,
  { base, chain }: Route,
  hasJournal: boolean,
  untilMs: number,
  { acceptsGaps = false }: Target,
): Promise<JournalCopy | null> {
  const writers = new Set([base.writer, ...chain.map(({ writer }) => writer)]);
  let latest: JournalCopy | null = hasJournal
    ? { takenMs: base.takenMs, claim: base.claim, writer: base.writer }
    : null;
  const copies: JournalCopy[] = [];
  /** The first copy after `untilMs` that names the one before it. */
  let nextMs = Infinity;
  for await (const copy of Journals.list(repository, extent.history, base.takenMs)) {
    copies.push(copy);
    if (!writers.has(copy.writer)) continue;
    if (copy.takenMs <= untilMs && copy.claim >= (latest?.claim ?? 0)) latest = copy;
    if (copy.takenMs <= untilMs || copy.beforeMs === undefined) continue;
    nextMs = copy.takenMs;
    break;
  }
  const named = [
    ...copies.filter(({ writer }) => writers.has(writer)).map(({ beforeMs = 0 }) => beforeMs),
    ...chain.map(({ journalMs = 0 }) => journalMs),
  ].filter((takenMs) => takenMs > (latest?.takenMs ?? base.takenMs) && takenMs < nextMs);
  // A missing copy right after `untilMs` counts, too: only that copy could show whether another one preceded
  // it.
  const [missingMs] = acceptsGaps ? [] : await missingCopies(repository, extent, copies, named);
  if (missingMs === undefined) return latest;
  const instead = latest === null ? 'without CRDTs' : `with the CRDT data from ${timeText(latest.takenMs)}`;
  throw new Obstacle(
    'BACKUP_DAMAGED',
    'badObject',
    `the backup object with the CRDTs of ${timeText(missingMs)} is missing from the history ${extent.history.name}. ` +
      `Use cordwood restore --accept-gaps to restore the requested time ${instead}`,
  );
}

function severalBranches({ name }: History, branches: readonly Chain[]): CordwoodError {
  const choices = branches.map(tipOf).map((tip) => `${name}/${tip.writer} (until ${timeText(tip.timeMs)})`);
  const message =
    'two copies of one cluster have written to this backup concurrently. ' +
    `Choose with --history: ${choices.join(', ')}`;
  return new Obstacle('CONFLICT', 'severalBranches', message);
}

function expired({ takenMs }: Base): CordwoodError {
  return new CordwoodError(
    'NOT_FOUND',
    'the requested restore point expired while it was being read: the ' +
      `backup now begins at ${timeText(takenMs)}. Choose a later time`,
  );
}

function missing({ name }: History, last: Mark, until: number): CordwoodError {
  return new Obstacle(
    'BACKUP_DAMAGED',
    'badObject',
    `the entries ${last.index + 1} to ${until} are missing from the history ${name}. The last ` +
      `restorable state before the gap is entry ${last.index}, at ${timeText(last.timeMs)}`,
  );
}
