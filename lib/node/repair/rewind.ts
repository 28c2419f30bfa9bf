import type { Index } from '../../core/types.ts';
import type { StoredSnapshot } from '../../log/log-store.ts';
import type { CommonDeps } from '../common-deps.ts';

export interface RewindDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'wake'> {
  readonly snapshots: { readonly counts: { readonly running: boolean } };
  /** Replaces the state with that of a snapshot, even if it is older. */
  readonly reinstall: (snapshot: StoredSnapshot) => Promise<unknown>;
}

/**
 * Takes the state back to the node's own snapshot, from where the log is applied again: a restart without leaving the
 * cluster. That undoes half a command, writes anew all pages that the snapshot does not name, and reaches a state that a
 * peer asks for.
 */
export class Rewind {
  readonly #deps: RewindDeps;
  #wantedSinceMs = Infinity;
  #retryMs = 0;
  #isRunning = false;

  constructor(deps: RewindDeps) {
    this.#deps = deps;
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

  begin(): void {
    if (this.isWanted) return;
    this.#wantedSinceMs = this.#deps.options.runtime.now();
    this.#deps.wake();
  }

  /** Called when any snapshot has been installed. */
  end(): void {
    this.#wantedSinceMs = Infinity;
  }

  /** `hasSuccessor`: another voter could lead, so a leader first has some time to hand over. */
  turn(now: number, hasSuccessor: boolean): void {
    const { core, log, options, reinstall, snapshots, wake } = this.#deps;
    if (!this.isWanted || this.#isRunning || now < this.#retryMs || snapshots.counts.running) return;
    if (this.reach === Infinity) this.end();
    else if (core.role === 'leader') {
      if (hasSuccessor && now - this.#wantedSinceMs < options.electionTimeoutMs) return;
      core.stepDown();
      wake();
    } else {
      this.#isRunning = true;
      reinstall(log.snapshots.latest!)
        .catch((err: unknown) => {
          options.logger.warn({ err }, 'the snapshot cannot be opened; this is tried again');
          this.#retryMs = options.runtime.now() + options.electionTimeoutMs;
        })
        .finally(() => {
          this.#isRunning = false;
          core.campaignSoon();
          wake();
        });
    }
  }
}
