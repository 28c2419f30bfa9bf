import { type BadPage, unlessLost, UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import type { PagedPool } from '../../../bytes/paging/paged-pool.ts';
import type { Place, PoolContent } from '../../../bytes/paging/pool-content.ts';
import { poolsOf } from '../../../bytes/slab-pool.ts';
import { LOSS } from '../../../machine/abilities.ts';
import { type PagedPart, pagedPartsOf, wordsFor } from '../../../machine/paged-parts.ts';
import type { Askable } from '../../../machine/router.ts';

/** A pool of the machine that other nodes can find, too. */
export interface Store {
  /** The same on every replica, unlike the pool's number. */
  readonly name: string;
  /** The part that owns the pool, in words for messages. */
  readonly owner: string;
  readonly part: PagedPart;
  readonly pool: PagedPool;
  readonly content: PoolContent;
}

/**
 * Returns the stores of a machine. Omits pools whose names collide, as those of namespaces do behind a
 * handwritten wrapper.
 */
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

/** Describes the content of a place, for messages. */
export function describePlace({ part, content, owner }: Store, place: Place | null): string {
  if (place === null) return `a value below another damaged page of ${owner}`;
  const name = nameOf(part, place);
  if (name === null && content.layout !== 'stacks') return `${content.describe(place)} of ${owner}`;
  const own = name ?? content.describe(place);
  return part.namespace === undefined ? own : `${own} in the namespace "${part.namespace}"`;
}

function nameOf({ machine }: PagedPart, place: Place): string | null {
  // The name may be on a bad page, too.
  const name = unlessLost(() => machine[LOSS]?.nameKeys?.(place, place.span !== null) ?? null);
  return name instanceof UnreadablePage ? null : name;
}

/** Whether a bad page is still in that place; null while a page above it is bad. */
export function holds({ content }: Store, { slab }: BadPage, place: Place): boolean | null {
  const result = unlessLost(() => content.holds(slab, place));
  return result instanceof UnreadablePage ? null : result;
}
