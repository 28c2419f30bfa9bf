import type { Extent } from '../../backup/choose-history.ts';
import { listHistories } from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import { findRestorePoint, type RestorePoint } from '../../backup/restore-point.ts';
import type { Client } from '../../client/client.ts';
import type { LogSlice } from '../../log/log-store.ts';
import { contentOf, type PastContent } from '../replay/past-state.ts';
import { awaitShipped } from '../source/await-shipped.ts';

/** The part of one history that follows a restore point. */
export interface LaterLog {
  readonly history: string;
  /** The entry after which this part begins. */
  readonly index: number;
  /** See `awaitShipped`. */
  isCurrent(): Promise<boolean>;
  entries(last?: number): AsyncIterable<LogSlice>;
  /** Resolves to the content of the state at `index`, or at the end of the history. */
  content(until: 'start' | 'end'): Promise<PastContent>;
}

/**
 * Returns the log after `point` in its own history, and then in each of `successors`. A successor begins at its first base,
 * so the entries that its cluster applied before that base are in none of the logs.
 */
export function laterLogs(
  client: Client,
  repository: Repository,
  point: RestorePoint,
  successors: readonly Extent[],
  options: { readonly history?: string; readonly acceptGaps?: boolean; readonly timeout: number },
): LaterLog[] {
  return [point.extent, ...successors].map(({ bases, history }, i) => {
    const readable = history.isEncrypted ? repository : repository.with({ keys: [] });
    const target = {
      // The option may select a branch of the history.
      history: i === 0 ? (options.history ?? history.name) : history.name,
      index: Math.max(point.end.index, bases[0]!.index),
      acceptsGaps: options.acceptGaps,
      skipsJournal: true,
    };
    return {
      history: history.name,
      index: target.index,
      // A cluster that restarted from older volumes repeats the indexes of this history in a newer one.
      isCurrent: async () =>
        (await awaitShipped(client, readable, history, options.timeout)) &&
        !(await listHistories(repository)).some(
          ({ cluster, generation }) => cluster === history.cluster && generation > history.generation,
        ),
      async *entries(last) {
        yield* (i === 0 ? point : await findRestorePoint(readable, target)).laterEntries(last);
      },
      content: async (until) =>
        contentOf(await findRestorePoint(readable, { ...target, continues: until === 'end' })),
    };
  });
}
