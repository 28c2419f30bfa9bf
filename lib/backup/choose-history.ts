import { CordwoodError } from '../../protocol/errors.ts';
import type { Index } from '../core/types.ts';
import {
  type Base,
  Bases,
  type ClockReading,
  Clocks,
  type History,
  listHistories,
  numberOf,
  type Origin,
  Origins,
  Pieces,
  Relation,
  Signs,
} from './object-names.ts';
import { pipelined, type Repository } from './repository.ts';
import { Obstacle } from './obstacle.ts';
import { clusterTimeOf, earliestWallTimeOf, wallTimeOf } from './wall-times.ts';

/** What to restore. Without a time or an index: the latest state. */
export interface Target {
  /** On the cluster's clock. */
  readonly timeMs?: number | undefined;
  /** Instead of `timeMs`: on the wall clocks. */
  readonly wallMs?: number | undefined;
  /** Begin with the base for that state, but continue to the end of its history. */
  readonly continues?: boolean | undefined;
  readonly index?: Index | undefined;
  /** The name of a history, or `<name>/<writer>` for one branch of it. */
  readonly history?: string | undefined;
  /** The `clusterTagOf` a cluster that is known to be running. For a time, its own histories go first. */
  readonly cluster?: string | undefined;
  /**
   * Begin with the newest base even if it has gaps that an older base lacks, and use an older journal if one
   * is missing.
   */
  readonly acceptsGaps?: boolean | undefined;
  /** The caller reads no journal, so it may be missing. */
  readonly skipsJournal?: boolean | undefined;
}

/** A history with at least one base, and how far it reaches. */
export interface Extent {
  readonly history: History;
  /** In the order of their indexes. */
  readonly bases: readonly Base[];
  readonly fromMs: number;
  readonly toMs: number;
  readonly lastIndex: Index;
  /**
   * When its cluster was last known to run. `isResting`: the cluster has recorded that it is idle but still
   * running.
   */
  readonly seenMs: number;
  readonly isResting: boolean;
  /** The highest `Writer.claim` at its end. */
  readonly claim: number;
  /** Empty in the first history of a backup, and in those whose format has no such record. */
  readonly origins: readonly Origin[];
  readonly clocks: readonly ClockReading[];
}

/** A cluster ships something at least once a day, so one that has been silent for this long has ended. */
export const ENDED_AFTER_MS: number = 2 * 86_400_000;

/** Resolves to null for a history without a base. */
export async function extentOf(repository: Repository, history: History): Promise<Extent | null> {
  const bases = await Bases.all(repository, history);
  if (bases.length === 0) return null;
  const { takenMs } = bases.at(-1)!;
  let { timeMs: entryMs, index: lastIndex, claim } = bases.at(-1)!;
  for await (const piece of Pieces.list(repository, history, lastIndex)) {
    entryMs = Math.max(entryMs, piece.timeMs);
    claim = Math.max(claim, piece.claim);
    lastIndex = piece.index;
  }
  const toMs = Math.max(takenMs, entryMs);
  const sign = (await Signs.all(repository, history, entryMs + 1)).at(-1);
  const life = { seenMs: Math.max(toMs, sign?.timeMs ?? 0), isResting: sign?.rests === 1, claim };
  const [origins, clocks] = await Promise.all([
    Origins.all(repository, history),
    Clocks.all(repository, history),
  ]);
  return { history, bases, origins, clocks, fromMs: bases[0]!.takenMs, toMs, lastIndex, ...life };
}

/** Lists the histories from which something can be restored, in the order of `listHistories`. */
export async function listExtents(repository: Repository): Promise<Extent[]> {
  const extents: Extent[] = [];
  const histories = await listHistories(repository);
  const read = (history: History): Promise<Extent | null> => extentOf(repository, history);
  for await (const extent of pipelined(histories, () => 8, read)) if (extent !== null) extents.push(extent);
  return extents;
}

/**
 * Chooses the history that has `target`. `passedOver` are those of copies and of other clusters that have it,
 * too. Their writers came later, so the first is probably the one that is meant. `outlived` were ruled out
 * only by their timestamps.
 *
 * @throws CordwoodError `NOT_FOUND`; `CONFLICT` if several histories fit equally well
 */
export function chooseHistory(
  extents: readonly Extent[],
  { wallMs, timeMs = wallMs ?? Infinity, index, history: wanted, cluster }: Target,
  shown: string,
): { chosen: Extent; passedOver: Extent[]; outlived: Extent[] } {
  if (extents.length === 0) throw new CordwoodError('NOT_FOUND', `${shown} holds no complete backup`);
  const named = extents.filter(
    ({ history }) => wanted === undefined || wanted.split('/')[0] === history.name,
  );
  const having = named.filter((extent) =>
    index === undefined
      ? (wallMs === undefined ? extent.fromMs : earliestWallTimeOf(extent)) <= timeMs
      : extent.bases[0]!.index <= index && index <= extent.lastIndex,
  );
  if (having.length === 0) {
    let what = `history ${wanted}`;
    if (named.length > 0) what = index === undefined ? `state at ${timeText(timeMs)}` : `entry ${index}`;
    throw new CordwoodError(
      'NOT_FOUND',
      `${shown} has no ${what}. Available histories: ${listText(extents)}`,
    );
  }
  // Indexes repeat after a restore, and nothing says which time is meant.
  const own = having.filter(({ history }) => index === undefined && history.cluster === cluster);
  const rivals = own.length > 0 ? own : having;
  const current = rivals.filter(
    (one) => index !== undefined || !rivals.some((other) => ends(other, one, timeMs)),
  );
  // Names begin with the time of a clock, which may have been wrong. A record says which line was there first.
  const cameLater = (one: Extent): number =>
    Number(current.some((other) => originIn(one, other)?.relation === Relation.lacks));
  const left = current.toSorted((a, b) => cameLater(a) - cameLater(b));
  const outlived = rivals.filter(
    (one) => !left.includes(one) && !rivals.some((other) => succeeds(other, one)),
  );
  if (left.length === 0) throw severalHistories(shown, rivals);
  const [chosen, ...passedOver] = left as [Extent, ...Extent[]];
  const isLater = ({ history }: Extent): boolean =>
    history.line !== chosen.history.line ||
    (history.cluster === chosen.history.cluster && history.generation > chosen.history.generation);
  // An idle cluster that was killed and moved looks the same as one that runs beside its copy.
  const mayHaveEnded = passedOver.some(
    (other) =>
      follows(other, chosen) && chosen.seenMs <= Math.max(other.fromMs, originIn(other, chosen)?.seenMs ?? 0),
  );
  if (!passedOver.every(isLater) || (mayHaveEnded && index === undefined))
    throw severalHistories(shown, left);
  const next = named.find((other) => follows(other, chosen));
  const isLost = next?.history.cluster === chosen.history.cluster && next.bases[0]!.index > chosen.lastIndex;
  const atMs = wallMs === undefined ? timeMs : clusterTimeOf(chosen, wallMs);
  if (isLost && index === undefined && atMs > chosen.toMs && atMs < next.fromMs) {
    const range = `between ${wallText(chosen, chosen.toMs)} and ${wallText(next, next.fromMs)}`;
    throw new CordwoodError(
      'NOT_FOUND',
      `${shown} has no record of the changes ${range}: restore to one of these two times`,
    );
  }
  return { chosen, passedOver, outlived };
}

/** Asks for a choice if another history could be meant. */
export function checkOthers(
  {
    extent,
    outlived,
    passedOver,
  }: { extent: Extent; outlived: readonly Extent[]; passedOver: readonly Extent[] },
  shown: string,
): void {
  const others = [...passedOver, ...outlived];
  if (others.length > 0) throw severalHistories(shown, [extent, ...others]);
}

export function severalHistories(shown: string, extents: readonly Extent[]): CordwoodError {
  const message = `several clusters have written to ${shown}. Choose with --history: ${listText(extents)}`;
  return new Obstacle('CONFLICT', 'severalHistories', message);
}

export function follows({ history: later }: Extent, { history: earlier }: Extent): boolean {
  return later.line === earlier.line && later.generation > earlier.generation;
}

/** Returns what `later` has recorded about `earlier`. */
export function originIn(later: Extent, earlier: Extent): Origin | undefined {
  const number = numberOf(earlier.history);
  return later.origins.find(({ other }) => other === number);
}

/**
 * Returns the histories that have continued with the data of `extent`, and those of them that have replaced
 * it.
 */
export function heirsOf(extent: Extent, extents: readonly Extent[]): { all: Extent[]; successors: Extent[] } {
  const all = extents.filter((other) => follows(other, extent));
  return { all, successors: all.filter((other) => succeeds(other, extent)) };
}

export function beganEmpty({ origins }: Extent): boolean {
  return origins.some(({ relation }) => relation === Relation.lacks);
}

export function isSuccession({ relation }: Origin): boolean {
  return relation === Relation.descends || relation === Relation.replaces;
}

/** Returns the histories whose place no other has taken. */
export function currentOf(extents: readonly Extent[]): Extent[] {
  return extents.filter((one) => !extents.some((other) => ends(other, one, Infinity)));
}

/** Whether `other` had taken the place of `one` at `timeMs`. */
function ends(other: Extent, one: Extent, timeMs: number): boolean {
  const origin = originIn(other, one);
  // However long an empty cluster has run, the data that it lacks may be what is wanted.
  if (origin !== undefined && !isSuccession(origin)) return false;
  return succeeds(other, one) || outlives(other, one, timeMs);
}

/**
 * Whether `other` descends from `one`, and `one` had ended by then. Their names decide only if there is no
 * record.
 */
function succeeds(other: Extent, one: Extent): boolean {
  const origin = originIn(other, one);
  if (origin === undefined ? !follows(other, one) : !isSuccession(origin)) return false;
  if (other.claim > one.claim) return true;
  // An idle cluster's silence does not show that it has ended: `other` may be a test restore that runs beside
  // it.
  const hasEnded = !one.isResting || other.seenMs > one.seenMs + ENDED_AFTER_MS;
  // The last upload of an earlier leader may arrive after the record. Only one cluster's times can be compared.
  const isComparable = origin === undefined || other.history.cluster === one.history.cluster;
  return hasEnded && one.seenMs <= Math.max(origin?.seenMs ?? 0, isComparable ? other.fromMs : 0);
}

function outlives(other: Extent, one: Extent, timeMs: number): boolean {
  // A clock that was days ahead must not let a history outlive one that began after its last upload.
  if (other.seenMs <= (originIn(one, other)?.seenMs ?? 0)) return false;
  return Math.min(other.toMs, timeMs) > one.seenMs + ENDED_AFTER_MS;
}

export function listText(extents: readonly Extent[]): string {
  const text = (extent: Extent): string => {
    const { history, fromMs, toMs, bases, lastIndex, isResting } = extent;
    return (
      `${history.name} (${wallText(extent, fromMs)} to ${wallText(extent, toMs)}, entries ${bases[0]!.index} to ${lastIndex}` +
      `${beganEmpty(extent) ? '; began without the earlier data' : ''}${isResting ? '; idle since then, and its cluster may still be running' : ''})`
    );
  };
  return extents.map(text).join(', ');
}

/** Writes a time of the cluster's clock as the wall clocks showed it. */
export function wallText(extent: Extent, timeMs: number): string {
  return timeText(wallTimeOf(extent, timeMs));
}

export function timeText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}
