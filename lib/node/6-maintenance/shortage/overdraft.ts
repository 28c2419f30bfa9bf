import type { StoredSnapshot } from '../../../log/log-store.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';

/** In election timeouts: how long the cleaner must have lacked room. It doubles with each rewind that has not helped. */
const WAIT_TIMEOUTS = 5;

const REWINDING = 'the modified pages do not fit on the disk, so the node replays its log in smaller steps';

export interface OverdraftDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'holds' | 'log' | 'options' | 'state'
> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly snapshots: Pick<Snapshots, 'dependsOnMemory' | 'rewoundBytes'>;
}

/**
 * Entries may have changed more pages than the disk can take, while a repair needed them or other files had the space. If the
 * last snapshot has room to work in, the log is applied again from there, and this time `SpaceReclaimer` sets the pace.
 */
export class Overdraft {
  readonly #deps: OverdraftDeps;
  #sinceMs = Infinity;
  #seen: StoredSnapshot | null = null;
  #last: { snapshot: StoredSnapshot | null; spareBytes: number; times: number } | null = null;

  constructor(deps: OverdraftDeps) {
    this.#deps = deps;
  }

  /** `awaitsSpace`: whether entries are waiting for space that is about to be freed. */
  turn(now: number, awaitsSpace: boolean): void {
    const { applier, core, holds, log, options, snapshots, state } = this.#deps;
    const { room } = state.pager;
    const neededBytes = room.cleaningBytes;
    const snapshot = log.snapshots.latest;
    // Snapshots that fail do not count, or their retries would keep starting the wait again.
    const isStuck = room.spareBytes < neededBytes && snapshot === this.#seen && !core.installing;
    this.#seen = snapshot;
    this.#sinceMs = isStuck ? Math.min(this.#sinceMs, now) : Infinity;
    if (awaitsSpace || holds.repair.forbidsSnapshots) return;
    const timeouts = (now - this.#sinceMs) / options.electionTimeoutMs;
    if (timeouts < WAIT_TIMEOUTS || holds.repair.rewindIndex > applier.applied) return;
    // A rewind would discard the only copy of some data, which more disk space could still save.
    if (snapshots.dependsOnMemory && !core.config.voters.some((id) => this.#deps.connected.has(id))) return;
    const [last, spareBytes] = [this.#last, snapshots.rewoundBytes];
    const times =
      last?.snapshot === snapshot && spareBytes < last.spareBytes + neededBytes / 2 ? last.times : 0;
    if (spareBytes < neededBytes || timeouts < WAIT_TIMEOUTS * 2 ** times) return;
    this.#last = { snapshot, spareBytes, times: times + 1 };
    this.#sinceMs = Infinity;
    options.logger.warn({ code: 'DISK_FULL' }, REWINDING);
    holds.repair.rewindForSpace();
  }
}
