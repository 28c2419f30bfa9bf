import { type Extent, timeText } from './choose-history.ts';
import { type History, listHistories, Pieces, Signs } from './object-names.ts';
import type { Repository } from './repository.ts';

/** A history that a cluster has written to from `fromMs` until `toMs`, and of which nothing can be restored. */
export interface Baseless {
  readonly history: History;
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Lists the histories without a base that continue after `afterMs`. Ignoring one would restore an older state
 * as if it were the latest.
 */
export async function listBaseless(
  repository: Repository,
  extents: readonly Extent[],
  afterMs: number,
): Promise<Baseless[]> {
  const found: Baseless[] = [];
  for (const history of await listHistories(repository)) {
    if (extents.some((extent) => extent.history.name === history.name)) continue;
    let [fromMs, toMs] = [Infinity, 0];
    for (const objects of [Pieces.list(repository, history), Signs.list(repository, history)])
      for await (const { timeMs } of objects)
        [fromMs, toMs] = [Math.min(fromMs, timeMs), Math.max(toMs, timeMs)];
    if (toMs > afterMs) found.push({ history, fromMs, toMs });
  }
  return found;
}

export function baselessText({ history, toMs }: Baseless): string {
  return (
    `the history ${history.name} continues until ${timeText(toMs)}, ` +
    'but its base snapshot is missing or not yet complete'
  );
}
