import type { Pager } from '../../../bytes/paging/pager.ts';
import { SlabPool } from '../../../bytes/slab-pool.ts';
import { SlabWiper } from '../../../bytes/slab-wiper.ts';

/** A generator that yields what it waits for, or null if it can continue at once. */
export type Steps<Result> = Generator<string | null, Result, undefined>;

/**
 * Moves all slabs out of the page files that there are, and zeroes what they do not use (docs/internals/paging.md). Returns
 * the number of the first file that is free of deleted data; null if a bad page was in the way. The earlier files are
 * removed with the next snapshot.
 */
export function* vacuumPages(pager: Pager): Steps<number | null> {
  const files = pager.files!;
  const pools = [...pager.pools.all].filter((pool) => pool instanceof SlabPool);
  pager.memory.clears = true;
  try {
    for (const pool of pools) pool.wiper = new SlabWiper(pool.numbers);
    for (const pool of pools)
      if (pool.survey !== null && !(yield* whileInUse(pool, pool.survey(pool.wiper!)))) return null;
    // Views that are older than the survey have slabs that it has not seen.
    for (const isOver of pools.map((pool) => pool.watchViews()))
      while (!isOver()) yield 'the node is waiting for a backup, a snapshot or a transaction to finish';

    files.endFile();
    const first = (files.firstKept = files.reserveNumber());
    const left = (): number =>
      [...files.byNumber.values()].reduce((sum, file) => sum + (file.number < first ? file.liveBytes : 0), 0);
    for (let bytes = left(); bytes > 0; bytes = left()) {
      const mib = Math.ceil(bytes / 2 ** 20);
      yield `the node has ${mib} MiB left to rewrite${pager.room.level === 'ample' ? '' : ', and its disk is nearly full'}`;
    }
    // This comes last: until now, slabs could be loaded that were not wiped.
    for (const pool of pools) yield* whileInUse(pool, pool.wipeMemory());
    return first;
  } finally {
    files.firstKept = 0;
    for (const pool of pools) pool.wiper = null;
  }
}

/** A pool is retired with its namespace, and its slabs are gone then. Returns false if `steps` do. */
function* whileInUse(pool: SlabPool, steps: Generator<void, unknown, undefined>): Steps<boolean> {
  try {
    while (!pool.isRetired) {
      const step = steps.next();
      if (step.done === true) return step.value !== false;
      yield null;
    }
    return true;
  } finally {
    steps.return(undefined);
  }
}
