import { poolsOf } from '../../../../bytes/slab-pool.ts';
import type { Index } from '../../../../core/types.ts';
import type { StoredSnapshot } from '../../../../log/log-store.ts';
import type { LinkChecks } from '../../../3-apply-writes/links/link-checks.ts';
import { stepDown } from '../../../5-leadership/step-down.ts';
import { KeptState, type KeptStateDeps } from './kept-state.ts';
import { UnchangedSlabs } from './unchanged-slabs.ts';
import type { ReachProbe } from '../../../1-sensors/telemetry/reach-probe.ts';

export interface RewindDeps extends KeptStateDeps {
  readonly links: Pick<LinkChecks, 'announceResignation'>;
  readonly reachProbe: Pick<ReachProbe, 'startedMs'>;
  /** Replaces the state with that of a snapshot, even if it is older. */
  readonly reinstall: (snapshot: StoredSnapshot) => Promise<unknown>;
}

/**
 * Reloads the node's own snapshot, after which the log is replayed: a restart without leaving the cluster. A
 * rewind undoes a half-applied command, rebuilds all pages that the snapshot does not reference, and reaches
 * an earlier state that a peer asks for.
 */
export class Rewind {
  readonly unchanged: UnchangedSlabs = new UnchangedSlabs();
  readonly kept: KeptState;
  readonly #deps: RewindDeps;
  #wantedSinceMs = Infinity;
  #keepsState = true;
  #retryMs = 0;
  #isRunning = false;
  #repeatResignation: (() => void) | null = null;

  constructor(deps: RewindDeps) {
    this.#deps = deps;
    this.kept = new KeptState(deps);
  }

  get isWanted(): boolean {
    return this.#wantedSinceMs < Infinity;
  }

  /** The earliest entry that the state can be taken back to; `Infinity` if there is none. */
  get reach(): Index {
    const { core, log } = this.#deps;
    const index = log.snapshots.latest?.meta.index ?? Infinity;
    return core.quarantined || index < core.prevIndex ? Infinity : index;
  }

  /** `keepsState`: see `KeptState`. */
  begin(keepsState = true): void {
    if (this.isWanted) return;
    this.#keepsState = keepsState;
    this.#wantedSinceMs = this.#deps.options.runtime.now();
    this.#deps.wake();
  }

  /** Returns to the kept state, because the replay can no longer reach it. */
  undo(): void {
    if (this.isWanted) return;
    const restore = (): void => {
      this.unchanged.clear();
      this.begin();
    };
    // A snapshot from the leader may have been stored without being installed.
    if (this.reach > this.#deps.applier.applied) restore();
    else this.kept.commit(restore);
  }

  /** Called when any snapshot has been installed. */
  end(): void {
    this.#wantedSinceMs = Infinity;
  }

  /** `hasSuccessor`: another voter could lead, so a leader first has some time to hand over. */
  turn(now: number, hasSuccessor: boolean): void {
    const { applier, core, log, options, reinstall, snapshots, state, wake } = this.#deps;
    this.kept.turn(this.isWanted);
    if (
      !this.isWanted ||
      this.#isRunning ||
      this.kept.isCommitting ||
      now < this.#retryMs ||
      snapshots.isRunning
    )
      return;
    if (this.reach === Infinity) this.end();
    else if (core.role === 'leader') {
      // If all nodes have damage, none is fit to take over, and each wait would add to the outage.
      const isChoosing = now - this.#deps.reachProbe.startedMs < options.electionTimeoutMs / 2;
      const patienceMs = core.transferring || isChoosing ? options.electionTimeoutMs : options.heartbeatMs;
      if (hasSuccessor && now - this.#wantedSinceMs < patienceMs) return;
      this.#repeatResignation = stepDown(
        this.#deps,
        core.config.members.map(({ id }) => id),
      );
    } else {
      this.#isRunning = true;
      const snapshot = log.snapshots.latest!;
      if (!core.installing && applier.applied > snapshot.meta.index)
        this.unchanged.record(applier.applied, poolsOf(state.machine), snapshot.pages ?? []);
      const saving = this.#keepsState ? this.kept.save() : Promise.resolve();
      saving
        .then(() => reinstall(snapshot))
        .catch((err: unknown) => {
          options.logger.warn({ err }, 'the snapshot cannot be opened; the node will retry');
          this.#retryMs = options.runtime.now() + options.electionTimeoutMs;
        })
        .finally(() => {
          this.#isRunning = false;
          // A leader's snapshot may have ended the repair meanwhile. No further turn would then release the files.
          this.kept.turn(this.isWanted);
          // A follower may have missed the first announcement.
          this.#repeatResignation?.();
          core.campaignSoon();
          wake();
        });
    }
  }
}
