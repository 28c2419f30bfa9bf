import type { RecentFile } from '../../log/directory/recent-file.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import type { SnapshotStore } from '../../log/log-store.ts';
import { RECENT } from '../../machine/abilities.ts';
import { type Child, holdersOf } from '../../machine/router.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { CommonDeps } from '../common-deps.ts';

/**
 * Preserves the recent changes that parts keep in memory (`RECENT`) across a clean restart. Replay rebuilds only the
 * changes after the latest snapshot, which may have been taken at shutdown.
 */
export class RecentChanges {
  readonly #file: RecentFile;
  readonly #snapshots: SnapshotStore;
  readonly #logger: CommonDeps['logger'];
  /** Changes up to this revision are never saved, because they may contain values that a vacuum has removed. */
  #vacuumedRevision = 0;

  constructor(file: RecentFile, snapshots: SnapshotStore, logger: CommonDeps['logger']) {
    this.#file = file;
    this.#snapshots = snapshots;
    this.#logger = logger;
  }

  /** Called at startup, after the latest snapshot has been restored and before any entry is applied. */
  load({ machine }: ReplicatedState): void {
    const { latest } = this.#snapshots;
    const sections = latest && this.#file.read(latest);
    if (sections === null) {
      attempt(() => this.#file.remove());
      return;
    }
    for (const part of holdersOf(machine, RECENT)) {
      const saved = sections.get(nameOf(part));
      if (saved !== undefined) part.machine[RECENT].load(saved);
    }
  }

  /** Called at shutdown, after the last snapshot. It never throws. */
  save({ appliedIndex, machine }: ReplicatedState): void {
    const { latest } = this.#snapshots;
    if (latest === null || latest.meta.index > appliedIndex) return;
    try {
      const sections = new Map<string, readonly Uint8Array[]>();
      for (const part of holdersOf(machine, RECENT)) {
        const pieces = part.machine[RECENT].save(this.#vacuumedRevision);
        if (pieces.length > 0) sections.set(nameOf(part), pieces);
      }
      this.#file.remove();
      if (sections.size > 0) this.#file.write(latest, sections);
    } catch (error) {
      attempt(() => this.#file.remove());
      this.#logger.warn({ err: error }, NOT_SAVED);
    }
  }

  /** Permanently keeps the changes up to `revision` off the disk. They remain available in memory. */
  vacuum(revision: number): void {
    this.#vacuumedRevision = Math.max(this.#vacuumedRevision, revision);
    this.#file.remove();
  }
}

function nameOf({ machine, namespace = '' }: Child): string {
  return `${namespace}/${machine.name ?? ''}`;
}

const NOT_SAVED =
  'recent changes could not be saved: no data is lost, but watches may fail with COMPACTED after the next start';
