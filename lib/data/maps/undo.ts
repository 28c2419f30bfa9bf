import { Status } from '../../../protocol/constants.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import {
  type Capture,
  type CopySource,
  type Deletion,
  type Elements,
  encoded,
  itemsIn,
  runOn,
} from '../../operations/data-copy.ts';
import { MapOp, Maps } from './operations.ts';
import { ENDED_AT_ONCE } from './state/map-part.ts';

export function deletionOf([, name, given, after]: Elements): Deletion | null {
  if (typeof name !== 'string' || typeof after === 'string') return null;
  const prefix = typeof given === 'string' ? given : '';
  return {
    text: `map clear ${name} ${prefix}`.trim(),
    name,
    capture: ({ source }) => captureClear(source, name, prefix),
  };
}

/** Puts an entry of a list into the stash, with the same end. */
export function stashEntry(stash: CopySource, name: string, { key, value, endMs }: Result): void {
  const ttlMs = typeof endMs === 'number' ? Math.max(1, endMs - stash.timeMs) : undefined;
  runOn(stash, Maps.put, { name, key, value, ttlMs });
}

/** A large map is cleared in pieces, which also remove keys that were written after the first of them. */
function captureClear(stash: CopySource, name: string, prefix: string): Capture {
  let count = 0;
  const unstash = (key: unknown): boolean => {
    const isThere = stash.run(encoded(Maps.delete, { name, key }), 'write').status === Status.ok;
    count -= Number(isThere);
    return isThere;
  };
  return {
    get count() {
      return count;
    },
    piece([op, , , after], state, run) {
      const keys: string[] = [];
      for (const entry of itemsIn(state, Maps.list, {
        name,
        prefix,
        after: after ?? undefined,
        withValues: true,
      })) {
        stashEntry(stash, name, entry);
        count++;
        if (keys.push(entry['key'] as string) === ENDED_AT_ONCE && op === MapOp.clear) break;
      }
      const answer = run();
      const last = op === MapOp.clear ? ((answer as [number, string | null] | undefined)?.[1] ?? null) : null;
      const isBeyond = (key: string): boolean =>
        last !== null && Buffer.from(key).compare(Buffer.from(last)) > 0;
      for (const key of keys) if (answer === undefined || isBeyond(key)) unstash(key);
      if (last === null) return null;
      return (next) => next[1] === name && (next[2] ?? '') === prefix && next[3] === last;
    },
    later: {
      // A key that has since been deleted on purpose must stay away, and the running map cannot show that.
      ops: [MapOp.put, MapOp.delete, MapOp.transact],
      *supersede(command) {
        const changes = command[0] === MapOp.transact ? (command[2] as Elements[]) : [command.slice(1)];
        for (const [map, key] of changes)
          if (map === name && unstash(key))
            yield `the key ${JSON.stringify(key)}, which has been written or deleted since`;
      },
    },
  };
}
