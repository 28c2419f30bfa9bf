import type { Index } from '../../core/types.ts';
import type { StoredSnapshot } from '../../log/log-store.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: how long the cleaner must have lacked room. It doubles with each rewind that has not helped. */
const PATIENCE = 5;

const GOING_BACK = 'the modified pages do not fit on the disk, so the node replays its log in smaller steps';

export interface OverdraftDeps extends Pick<CommonDeps, 'connected' | 'core' | 'log' | 'options' | 'state'> {
  readonly applier: { readonly applied: Index };
  readonly pageRepair: {
    readonly holdsSnapshots: boolean;
    readonly rewind: { readonly reach: Index; begin(keepsState: boolean): void };
  };
  readonly snapshots: { readonly dependsOnMemory: boolean; readonly rewoundBytes: number };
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

  /** `isHolding`: whether space is on its way. */
  turn(now: number, isHolding: boolean): void {
    const { applier, core, log, options, pageRepair, snapshots, state } = this.#deps;
    const { room } = state.pager;
    const neededBytes = room.cleaningBytes;
    const snapshot = log.snapshots.latest;
    // Snapshots that fail do not count, or their retries would keep starting the wait again.
    const isStuck = room.spareBytes < neededBytes && snapshot === this.#seen && !core.installing;
    this.#seen = snapshot;
    this.#sinceMs = isStuck ? Math.min(this.#sinceMs, now) : Infinity;
    if (isHolding || pageRepair.holdsSnapshots) return;
    const timeouts = (now - this.#sinceMs) / options.electionTimeoutMs;
    if (timeouts < PATIENCE || pageRepair.rewind.reach > applier.applied) return;
    // Nobody could supply it afterwards, whereas more space saves it.
    if (snapshots.dependsOnMemory && !core.config.voters.some((id) => this.#deps.connected.has(id))) return;
    const [last, spareBytes] = [this.#last, snapshots.rewoundBytes];
    const times =
      last?.snapshot === snapshot && spareBytes < last.spareBytes + neededBytes / 2 ? last.times : 0;
    if (spareBytes < neededBytes || timeouts < PATIENCE * 2 ** times) return;
    this.#last = { snapshot, spareBytes, times: times + 1 };
    this.#sinceMs = Infinity;
    options.logger.warn({ code: 'DISK_FULL' }, GOING_BACK);
    pageRepair.rewind.begin(false);
  }
}
