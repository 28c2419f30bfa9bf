import { GROWTH, type SpaceUse } from '../../../machine/abilities.ts';
import type { Siblings } from '../../../machine/combined/combine.ts';
import { spaceUseOf } from '../../../machine/lookups.ts';
import { ask, type Askable } from '../../../machine/router.ts';

interface Change {
  readonly owner: Askable;
  readonly bytes: Buffer;
  readonly use: SpaceUse | null;
}

/**
 * Classifies a transaction by its changes, whose starts and ends are in `bounds`. One that acknowledges a job and notes
 * that in a map frees space, although one of its steps adds data. If it were refused, no worker could empty a full queue.
 */
export function spaceUseOfChanges(
  siblings: Siblings,
  bytes: Uint8Array,
  bounds: readonly number[],
  resultBytes: number,
): SpaceUse {
  const changes: Change[] = [];
  for (let i = 0; i < bounds.length; i += 2) {
    const [start, end] = [bounds[i]!, bounds[i + 1]!];
    const owner = siblings.ownerOf(bytes, start, end);
    if (owner?.dryRun === undefined) return 'adds';
    const own = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    changes.push({ owner, bytes: own, use: spaceUseOf(owner, bytes, start, end) });
  }
  const frees = ({ use }: Change): boolean => use === 'frees';
  if (changes.every(frees)) return 'frees';
  if (changes.some(frees) && growthOf(changes) + resultBytes <= 0) return 'offsets';
  return changes.every(addsNothing) ? 'replaces' : 'adds';
}

function addsNothing({ use }: Change): boolean {
  return use === 'frees' || use === 'replaces';
}

/**
 * Each change is weighed against the data as it is now, so a key that is deleted twice must be counted once. It remains an
 * estimate: a key that is deleted and put again seems to be gone.
 */
function growthOf(changes: readonly Change[]): number {
  const removals = new Map<string, number>();
  let sum = 0;
  for (const change of changes) {
    const { owner, bytes } = change;
    const growth = ask(owner, GROWTH, bytes, 0, bytes.length) ?? (addsNothing(change) ? 0 : bytes.length);
    if (growth < 0) removals.set(bytes.toString('latin1'), growth);
    else sum += growth;
  }
  for (const growth of removals.values()) sum += growth;
  return sum;
}
