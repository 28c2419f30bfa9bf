import { randomUUID } from 'node:crypto';
import { Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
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
import { isBadSelector } from '../../operations/operation-request.ts';
import { MapOp, Maps } from './operations.ts';
import { ENDED_AT_ONCE } from './state/map-part.ts';

export const WRITING_OPS: readonly number[] = [
  MapOp.put,
  MapOp.delete,
  MapOp.transact,
  MapOp.clear,
  MapOp.clearAtOnce,
];

export function deletionOf([, name, given, after]: Elements): Deletion | null {
  if (typeof name !== 'string' || typeof after === 'string') return null;
  if (Maps.clear.takes.some((field) => field.name === 'prefix' && isBadSelector(field, given))) return null;
  const prefix = typeof given === 'string' ? given : '';
  return {
    text: `map clear ${name} ${prefix}`.trim(),
    name,
    capture: ({ source }) => captureClear(source, name, prefix),
  };
}

/** Puts an entry of a list into the stash, with the same expiry time. */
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
      // A key that was deliberately deleted later must not be restored, and only the later commands reveal
      // that.
      ops: WRITING_OPS,
      *supersede(command) {
        if (isClear(command)) {
          for (const key of command[1] === name ? clearedWithin(stash, command, prefix) : [])
            if (unstash(key)) yield `the key ${JSON.stringify(key)}, which has been cleared since`;
          return;
        }
        const changes = command[0] === MapOp.transact ? (command[2] as Elements[]) : [command.slice(1)];
        for (const [map, key] of changes)
          if (map === name && unstash(key))
            yield `the key ${JSON.stringify(key)}, which has been written or deleted since`;
      },
    },
  };
}

function isClear([op]: Elements): boolean {
  return op === MapOp.clear || op === MapOp.clearAtOnce;
}

/**
 * Yields the keys that a later clear deliberately deletes. A clear that is no narrower than the mistaken one
 * only repeats the mistake.
 */
function* clearedWithin(source: CopySource, [, name, prefix]: Elements, mistaken: string): Generator {
  if (typeof prefix !== 'string' || prefix.length <= mistaken.length) return;
  for (const { key } of itemsIn(source, Maps.list, { name, prefix, withValues: false })) yield key;
}

/**
 * Returns a reader of the commands after the drop of a namespace. It removes the keys that they delete from `source`, and yields
 * them in words for people. The drop itself may have made a condition fail, so such a deletion counts only after a later put.
 */
export function laterDeletions(
  source: CopySource,
  maps: ReadonlySet<unknown>,
): (command: Elements, hasConditions: boolean) => Generator<string> {
  // The keys that were put later are recorded in temporary maps of `source`, which is paged and so need not
  // fit in memory.
  const written = new Map(Array.from(maps, (name) => [name, randomUUID()]));
  const has = (name: unknown, key: unknown): boolean =>
    source.run(encoded(Maps.get, { name, key }), 'read').status === Status.ok;
  return function* (command, hasConditions) {
    const [op, first, second, ...rest] = command;
    let changes: Elements[] = [op === MapOp.put ? [first, second, rest[0]] : [first, second]];
    if (isClear(command)) changes = Array.from(clearedWithin(source, command, ''), (key) => [first, key]);
    else if (op === MapOp.transact) changes = second as Elements[];
    const ownConditions =
      op === MapOp.transact ? [...(first as Elements), ...rest] : isClear(command) ? [] : rest;
    const isCertain = !hasConditions && ownConditions.every((each) => each === null);
    for (const [name, key, ...value] of changes) {
      if (!maps.has(name) || !has(name, key)) continue;
      if (value.length > 0)
        runOn(source, Maps.put, { name: written.get(name), key, value: encodeValue(true) });
      else if (isCertain || has(written.get(name), key)) {
        runOn(source, Maps.delete, { name, key });
        yield `map ${String(name)}: the key ${JSON.stringify(key)}, which has been deleted since`;
      }
    }
  };
}
