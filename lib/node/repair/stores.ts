import type { PagedPool } from '../../bytes/paging/paged-pool.ts';
import type { PoolContent } from '../../bytes/paging/pool-content.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { type Container, INSIDE } from '../../machine/published/offered-members.ts';
import { type Askable, holdersOf } from '../../machine/router.ts';

/** A pool of the machine that other nodes can find, too. */
export interface Store {
  /** The same on every replica. The numbers of pools are not. */
  readonly name: string;
  /** Whose it is, in words for people. */
  readonly owner: string;
  readonly pool: PagedPool;
  readonly content: PoolContent;
}

/** Leaves out pools that look alike, as those of namespaces do behind a wrapper that is written by hand. */
export function storesOf(machine: Askable): Store[] {
  const byName = new Map<string, Store | null>();
  for (const { machine: part, namespace } of partsOf(machine))
    for (const pool of poolsOf(part)) {
      const { content } = pool;
      if (content === null) continue;
      const name = JSON.stringify([namespace ?? '', part.name ?? '', content.layout]);
      const owner = `"${part.name}"${namespace === undefined ? '' : ` in the namespace "${namespace}"`}`;
      byName.set(name, byName.has(name) ? null : { name, owner, pool, content });
    }
  return [...byName.values()].filter((store) => store !== null);
}

/** A machine that contains others offers all their pools as its own. */
function* partsOf(
  machine: Askable,
  outer?: string,
): Generator<{ machine: Askable; namespace: string | undefined }> {
  for (const holder of holdersOf((machine as Partial<Container>)[INSIDE] ?? machine, 'pools')) {
    const namespace = holder.namespace ?? outer;
    if (INSIDE in holder.machine) yield* partsOf(holder.machine, namespace);
    else yield { machine: holder.machine, namespace };
  }
}
