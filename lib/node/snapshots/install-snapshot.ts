import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { ClusterClock } from '../clock/cluster-clock.ts';
import { eventChannel } from '../../util/diagnostics.ts';
import type { Applier } from '../loop/applier.ts';
import type { EntryCache } from '../loop/entry-cache.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { readAll } from './read-all.ts';

const installedChannel = eventChannel('cordwood:snapshot:installed');

/** The parts of a node that a snapshot changes. */
export interface InstallParts {
  readonly core: RaftCore;
  readonly log: LogStore;
  readonly state: ReplicatedState;
  readonly cache: EntryCache;
  readonly applier: Applier;
  readonly clock: ClusterClock;
  readonly options: Pick<ResolvedOptions, 'id' | 'logger' | 'runtime'>;
  /** Called when the next turn has something to do. */
  wake(): void;
  /** Called when the state is lost and the node cannot continue. */
  failed(error: Error): void;
}

/**
 * Replaces the state with a leader's snapshot that is durable here. Resolves to whether the state is now at least as
 * new.
 *
 * @param onInstalled called as soon as the state is that of the snapshot
 */
export async function installSnapshot(
  meta: SnapshotMeta,
  parts: InstallParts,
  onInstalled: () => void,
): Promise<boolean> {
  const { clock, core, log, state, cache, applier, options } = parts;
  const stored = log.snapshots.latest;
  if (stored?.meta.index !== meta.index || meta.index <= core.commitIndex)
    return core.commitIndex >= meta.index;
  // Open the snapshot before the installation begins, because a started installation must be completed. If the disk
  // fails here, nothing has changed yet.
  const reader = await log.snapshots.open(stored);
  if (!core.beginInstall(meta)) {
    await reader.close();
    return core.commitIndex >= meta.index;
  }
  options.logger.info({ index: meta.index, term: meta.term }, 'installing a snapshot');
  try {
    await state.restore(readAll(reader, options.runtime));
    if (state.appliedIndex !== meta.index)
      throw new CordwoodError(
        'SNAPSHOT_DAMAGED',
        `it holds the state at ${state.appliedIndex}, not ${meta.index}`,
      );
  } catch (error) {
    // The old state may be partly replaced, so nothing can be served from it.
    parts.failed(error as Error);
    return false;
  } finally {
    await reader.close();
  }
  clock.observe(state.timeMs);
  const keepsLog = core.termAt(meta.index) === meta.term;
  core.snapshotInstalled();
  if (!keepsLog) cache.reset(meta.index + 1);
  applier.reset(meta.index);
  onInstalled();
  if (installedChannel.hasSubscribers)
    installedChannel.publish({ node: options.id, index: meta.index, term: meta.term });
  if (keepsLog) log.compact(meta.index);
  parts.wake();
  return true;
}
