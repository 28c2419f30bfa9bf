import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';

/** No smaller amount is worth a snapshot. */
const MIN_BYTES = 1 << 20;

export interface EarlyReclaimDeps extends Pick<CommonDeps, 'log' | 'options' | 'state'> {
  readonly applier: Pick<Applier, 'appliedBytes'>;
  readonly space: Pick<SpaceGuard, 'cacheRoomBytes' | 'markBytes' | 'sharers' | 'spareBytes'>;
  readonly snapshots: Pick<Snapshots, 'counts' | 'isRunning' | 'allowsOptional' | 'freedBytes' | 'ask'>;
}

/**
 * Reclaims space before the disk is nearly full. Cache writes are refused well above the low mark, so without this, a long
 * log or spare segments could keep even an empty cache from accepting writes.
 */
export class EarlyReclaim {
  /** When `turn` stops asking for the release of spare segments; `Infinity` if it does not ask. */
  releaseEndMs: number = Infinity;
  readonly #deps: EarlyReclaimDeps;
  /** The number of snapshots taken, and the applier's total when the last one began. */
  #last = { taken: 0, appliedBytes: 0 };
  /** The applier's total when no snapshot was last seen running. */
  #idleAtBytes = 0;
  #hasAsked = false;
  /** Until when the log should release its spare segments; null if it has not been told to since the last snapshot. */
  #releaseUntilMs: number | null = null;

  constructor(deps: EarlyReclaimDeps) {
    this.#deps = deps;
  }

  /** Returns whether the log should release its spare segments now. */
  turn(now: number): boolean {
    const { applier, log, options, snapshots, space, state } = this.#deps;
    const { taken } = snapshots.counts;
    if (taken !== this.#last.taken) {
      this.#last = { taken, appliedBytes: this.#idleAtBytes };
      this.#hasAsked = false;
      this.#releaseUntilMs = null;
    }
    if (!snapshots.isRunning) this.#idleAtBytes = applier.appliedBytes;
    const isTight = space.cacheRoomBytes < space.markBytes;
    const worthBytes = Math.max(MIN_BYTES, space.markBytes / 2, 2 * (log.snapshots.latest?.sizeBytes ?? 0));
    if (!this.#hasAsked && !snapshots.isRunning) {
      const gainBytes = (isTight ? snapshots.freedBytes : 0) + applier.appliedBytes - this.#last.appliedBytes;
      // Writes continue during the snapshot, so it must begin well before the room is used up.
      const frees = gainBytes >= Math.max(worthBytes, space.cacheRoomBytes / 4);
      // A member that saves its pages reduces the others' shares before they have saved theirs. With few unsaved pages,
      // that cannot take them below the low mark.
      const hasManyUnsaved =
        space.sharers > 1 &&
        state.savesByReference &&
        state.pager.unsavedBytes >= Math.max(worthBytes, space.spareBytes / 2);
      this.#hasAsked = (frees || hasManyUnsaved) && snapshots.allowsOptional;
      if (this.#hasAsked) snapshots.ask('disk nearly full');
    }
    // Only briefly: a full cache can be a permanent state, and the log is slower while it may not preallocate.
    const releases = isTight && now < (this.#releaseUntilMs ??= now + options.electionTimeoutMs);
    this.releaseEndMs = releases ? this.#releaseUntilMs! : Infinity;
    return releases;
  }
}
