import { CordwoodError } from '../../../protocol/errors.ts';
import { heirsOf, listExtents } from '../../backup/choose-history.ts';
import { clusterTagOf, listHistories } from '../../backup/object-names.ts';
import { Obstacle } from '../../backup/obstacle.ts';
import type { Repository } from '../../backup/repository.ts';
import { findRestorePoint, type Heir, lineageOf, type RestorePoint } from '../../backup/restore-point.ts';
import type { Client } from '../../client/client.ts';
import type { LogSlice } from '../../log/log-store.ts';
import { contentOf, type PastContent } from '../replay/past-state.ts';
import { awaitShipped } from '../source/await-shipped.ts';
import type { SourceOptions } from '../source/backup-source.ts';

/** The part of one history that follows a restore point. */
export interface LaterLog {
  readonly history: string;
  /** The entry after which this part begins. */
  readonly index: number;
  /** The last entry of the earlier logs that this one has inherited, if that is recorded. */
  readonly forkIndex: number | undefined;
  /**
   * Whether this log reaches the present state of the running cluster. Without a running cluster: whether no
   * other history has continued it.
   */
  isCurrent(): Promise<boolean>;
  entries(last?: number): AsyncIterable<LogSlice>;
  /** Resolves to the content of the state at the end of the history, from a base that is not after `index`. */
  content(): Promise<PastContent>;
}

/**
 * Ignores an `Obstacle` in a read of a later log that only adds warnings. The state just before damage, or
 * before two branches diverge, can still be restored.
 */
export function unlessObstacle(error: unknown): void {
  if (!(error instanceof Obstacle)) throw error;
}

/**
 * Resolves to the log after `point` in its own history, and then in each restored cluster that led to that of `client`. Such a
 * history begins at its first base, so the entries that its cluster applied before that base are in none of the logs.
 */
export async function laterLogs(
  client: Client | null,
  repository: Repository,
  point: RestorePoint,
  options: SourceOptions & { readonly timeout?: number },
): Promise<LaterLog[]> {
  const heirs =
    client &&
    (await lineageOf(repository, point, clusterTagOf(client.clusterId ?? '')).catch((error: unknown) => {
      // The running cluster's own history may be damaged, or have another key. That is no reason to refuse this one.
      if (CordwoodError.is(error) && error.code !== 'BACKUP_UNAVAILABLE') return [];
      throw error;
    }));
  return [point.extent, ...(heirs ?? [])].map(({ bases, forkIndex, history }: Heir, i) => {
    const readable = history.isEncrypted ? repository : repository.with({ keys: [] });
    const target = {
      // The option may select a branch of the history.
      history: i === 0 ? (options.history ?? history.name) : history.name,
      index: Math.max(forkIndex ?? point.end.index, bases[0]!.index),
      acceptsGaps: options.acceptGaps,
      skipsJournal: true,
    };
    return {
      history: history.name,
      index: target.index,
      forkIndex,
      // A cluster that restarted from older volumes repeats the indexes of this history in a newer one.
      isCurrent: async () =>
        client === null
          ? heirsOf(point.extent, await listExtents(repository)).all.length === 0
          : (await awaitShipped(client, readable, history, options.timeout ?? 0)) &&
            !(await listHistories(repository)).some(
              ({ cluster, generation }) => cluster === history.cluster && generation > history.generation,
            ),
      async *entries(last) {
        yield* (i === 0 ? point : await findRestorePoint(readable, target)).laterEntries(last);
      },
      content: async () => contentOf(await findRestorePoint(readable, { ...target, continues: true })),
    };
  });
}
