import { copyOf } from '../../../../protocol/byte-writer.ts';
import { MergedKind } from '../operations.ts';
import type { MergeState } from './merge-state.ts';
import { comparePositions, EARLY, type Position, PositionWalk } from './position.ts';
import type { KnownReplica } from './replicas.ts';
import { type ComparisonProgress, type Removed, type SliceItem, SliceReader } from './slice.ts';
import type { Sums } from './sums.ts';
import type { VersionVector } from './version-vector.ts';
import type { Version } from './versions.ts';

/** How many entries are compared at once. */
const MAX_STEP = 10_000;

/**
 * Adopts the state of a node that has more changes than it can send one by one. The state arrives in slices. For each
 * slice, this node adds what the other node has, and removes what the other node has seen but no longer has.
 *
 * Other changes arrive during the comparison. A change that the other node already had when the comparison
 * began, for a key that has been compared, must not reinsert a value that the other node knows to be removed.
 */
export class Comparison {
  readonly #state: MergeState;
  #start: VersionVector | null = null;
  #settled = 0;
  /** How far the comparison has come. This is sent to the other node. */
  progress: ComparisonProgress | null = null;

  constructor(state: MergeState) {
    this.#state = state;
  }

  /** Whether the other node knows that the version which a change wrote at `position` was removed. */
  hasRemoved(replica: KnownReplica, number: number, position: Position): boolean {
    const { progress } = this;
    if (progress === null || this.#start === null || !this.#start.has(replica, number)) return false;
    return comparePositions(position, progress.from) <= 0;
  }

  /** Processes a slice. Returns false if it does not continue the comparison. */
  merge(bytes: Uint8Array, at: number, end: number): boolean {
    const { replicas, decisions } = this.#state;
    const slice = new SliceReader(bytes, at, end, replicas);
    if (slice.vector.decision !== decisions.latest) return false;
    if (slice.from === null) {
      this.#start = slice.start;
      this.#settled = slice.settled;
    } else if (!this.#isNext(slice, slice.from)) return false;
    for (const replica of replicas.list) replica.told = Math.max(replica.told, slice.vector.seenOf(replica));
    const reached = this.#compare(slice);
    if (reached === null) this.#finish(slice.start);
    else this.progress = { from: reached, start: copyOf(slice.startBytes) };
    return true;
  }

  /** Abandons the comparison. The changes that it has made so far remain valid. */
  stop(): void {
    this.#start = null;
    this.progress = null;
  }

  #isNext({ startBytes }: SliceReader, from: Position): boolean {
    const { progress } = this;
    return (
      progress !== null &&
      comparePositions(from, progress.from) === 0 &&
      Buffer.compare(startBytes, progress.start) === 0
    );
  }

  /** Compares one slice. Returns the position that was reached, or null if the comparison is complete. */
  #compare(slice: SliceReader): Position | null {
    const { upTo } = slice;
    const walk = new PositionWalk(this.#state.store, slice.from);
    let own = walk.next();
    let item = slice.next();
    for (let step = 0; step < MAX_STEP; step++) {
      if (own !== null && upTo !== null && comparePositions(own, upTo) > 0) own = null;
      if (own === null && item === null) return upTo;
      const order = own === null ? 1 : item === null ? -1 : comparePositions(own, item.position);
      const position = order <= 0 ? own! : item!.position;
      this.#mergeItem(position, order >= 0 ? item : null, slice.vector);
      if (order >= 0) item = slice.next();
      if (order <= 0) own = walk.next();
      if (step === MAX_STEP - 1) return position;
    }
    return upTo;
  }

  #mergeItem({ kind, name, key }: Position, item: SliceItem | null, vector: VersionVector): void {
    const { store } = this.#state;
    if (kind === EARLY) {
      this.#mergeRemoval(item!.removed!);
      return;
    }
    store.select(kind, name, 0, name.length);
    if (kind === MergedKind.counter) this.#mergeSums(item?.sums ?? null, vector);
    else this.#mergeVersions({ kind, name, key }, item?.versions ?? [], vector);
  }

  /** The other node has received a removal, but not yet the version that it removes. */
  #mergeRemoval({ replica, number, position }: Removed): void {
    const { store, seen } = this.#state;
    const { kind, name, key } = position;
    if (kind === EARLY) return;
    seen.remove(replica, number, position);
    store.select(kind, name, 0, name.length);
    const before = store.versions(key, 0, key.length);
    const after = before.filter((version) => version.replica !== replica || version.number !== number);
    if (after.length < before.length) store.setVersions(before, after);
  }

  /**
   * Merges the selected counter with the other node's. Additions that the other node has seen but no longer counts were
   * dropped.
   */
  #mergeSums(others: Sums | null, vector: VersionVector): void {
    const { store, replicas } = this.#state;
    const sums = store.sums();
    sums.parts = sums.parts.filter(
      ({ replica, number }) =>
        !vector.has(replica, number) || others?.parts.some((part) => part.replica === replica) === true,
    );
    if (others !== null) sums.merge(others);
    else if (sums.folded <= vector.foldable(replicas)) {
      sums.base = 0n;
      if (sums.parts.length === 0) {
        store.drop();
        return;
      }
    }
    store.setSums(sums);
  }

  /**
   * Merges the selected set or map in the same way: versions that the other node has seen but no longer has were
   * removed.
   */
  #mergeVersions(position: Position, listed: readonly Version[], vector: VersionVector): void {
    const { store, seen } = this.#state;
    const { key } = position;
    const before = store.versions(key, 0, key.length);
    const after = before.filter((version) => {
      const stays = !vector.has(version.replica, version.number) || includes(listed, version);
      if (!stays) seen.remove(version.replica, version.number, position);
      return stays;
    });
    const left = after.length;
    for (const version of listed) {
      const isNew = version.start >= 0 && !seen.has(version.replica, version.number);
      if (isNew && !includes(before, version)) after.push(version);
    }
    if (left < before.length || after.length > left) store.setVersions(before, after);
  }

  /** Records that this node now has everything that the other node had when the comparison began. */
  #finish(start: VersionVector): void {
    const { seen, recent, replicas, decisions } = this.#state;
    for (const replica of replicas.list) {
      const number = start.seenOf(replica);
      if (number <= replica.seen) continue;
      seen.advance(replica, number);
      recent.skip(replica.slot, number);
    }
    replicas.fold(decisions.latest);
    decisions.settle(this.#settled);
    this.stop();
  }
}

function includes(versions: readonly Version[], { replica, number }: Version): boolean {
  return versions.some((version) => version.replica === replica && version.number === number);
}
