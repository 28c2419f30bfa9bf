import type { PagedPool } from '../../bytes/paging/paged-pool.ts';
import type { PoolContent } from '../../bytes/paging/pool-content.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { type PagedPart, pagedPartsOf, wordsFor } from '../../machine/paged-parts.ts';
import type { Askable } from '../../machine/router.ts';

/** A pool of the machine that other nodes can find, too. */
export interface Store {
  /** The same on every replica. The numbers of pools are not. */
  readonly name: string;
  /** Whose it is, in words for people. */
  readonly owner: string;
  readonly part: PagedPart;
  readonly pool: PagedPool;
  readonly content: PoolContent;
}

/** Leaves out pools that look alike, as those of namespaces do behind a wrapper that is written by hand. */
export function storesOf(machine: Askable): Store[] {
  const byName = new Map<string, Store | null>();
  for (const part of pagedPartsOf(machine))
    for (const pool of poolsOf(part.machine)) {
      const { content } = pool;
      if (content === null) continue;
      const name = JSON.stringify([part.namespace ?? '', part.machine.name ?? '', content.layout]);
      byName.set(name, byName.has(name) ? null : { name, owner: wordsFor(part), part, pool, content });
    }
  return [...byName.values()].filter((store) => store !== null);
}
