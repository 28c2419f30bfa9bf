import { GROWTH, type SpaceUse } from '../../../machine/abilities.ts';
import type { Siblings } from '../../../machine/combined/combine.ts';
import { spaceUseOf } from '../../../machine/questions.ts';
import { ask } from '../../../machine/router.ts';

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
  const uses = new Set<SpaceUse | null>();
  const removals = new Set<string>();
  let sum = resultBytes;
  for (let i = 0; i < bounds.length; i += 2) {
    const [start, end] = [bounds[i]!, bounds[i + 1]!];
    const owner = siblings.ownerOf(bytes, start, end);
    if (owner?.dryRun === undefined) return 'adds';
    const use = spaceUseOf(owner, bytes, start, end);
    uses.add(use);
    const growth = ask(owner, GROWTH, bytes, start, end) ?? (use === 'frees' || use === 'replaces' ? 0 : end - start);
    if (growth < 0) {
      // Each step is weighed against the data as it is now, but a key that is deleted twice is freed once.
      const step = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1');
      if (removals.has(step)) continue;
      removals.add(step);
    }
    sum += growth;
  }
  const onlyFrees = [...uses].every((use) => use === 'frees');
  if (onlyFrees || (uses.has('frees') && sum <= 0)) return 'frees';
  return [...uses].every((use) => use === 'frees' || use === 'replaces') ? 'replaces' : 'adds';
}
