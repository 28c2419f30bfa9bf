import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { Maps } from '../operations.ts';
import { assertKnown } from '../../../util/check-options.ts';
import type { MapEvent, MapPage } from './map-codec.ts';
import type { ReadLevelName } from '../../../client/options.ts';
import { call, type Calls, listPages, type PartCalls, whileWaiting } from '../../../client/part-calls.ts';
import { leavable, untilLeft } from '../../../client/leavable.ts';
import { retry } from '../../../client/retry.ts';

/** Options of `map.watch`. */
export interface WatchOptions {
  /** Begin with the first change after this revision. Default: with the next one. */
  readonly after?: number | undefined;
  /** First report all entries as if they were put now, and then every change. */
  readonly initial?: boolean | undefined;
  /** Also report the revision that the watch has reached when nothing changes, as events of the type `progress`. */
  readonly progress?: boolean | undefined;
  /** Ends the watch with an error. */
  readonly signal?: AbortSignal | undefined;
}

/** How long a node waits for a change before it answers that there is none. */
const WAIT_MS = 20_000;
const PAGE_LENGTH = 1000;
/** Not enumerable, so that an initial entry can be compared and passed on like any other. */
const HIDDEN_TRUE = { value: true };

interface Changes {
  readonly position: number;
  /** A deletion has no value. */
  readonly changes: readonly { readonly key: string; readonly revision: number }[];
}

/** See `ReplicatedMap.watch`. */
export function watchMap<Value>(
  calls: PartCalls,
  name: string,
  prefix: string,
  options: WatchOptions,
): AsyncGenerator<MapEvent<Value>, void, undefined> {
  assertKnown(options, ['after', 'initial', 'progress', 'signal']);
  const { after, initial = false } = options;
  if (after !== undefined && (initial || !Number.isSafeInteger(after) || after < 0))
    throw badArgument(new RangeError('after must be a revision, and cannot be used with initial'));
  const leaving = new AbortController();
  const signal = untilLeft(options.signal, leaving);
  const persistent: Calls = {
    ...calls,
    read: (...query) => retry(calls.runtime, signal, () => calls.read(...query)),
  };
  // The level `local` is also used to find the first position. A linearizable read may be answered after a put that was
  // called later, and the watch would miss that put. A node that is behind only reports a few earlier changes.
  const ask = (position: number | null, level: ReadLevelName = 'local'): Promise<Changes> => {
    const fields = { name, prefix, position, waitMs: WAIT_MS };
    return call(persistent, Maps.changes, fields, {
      ...whileWaiting(WAIT_MS, signal),
      level,
      isWatch: position !== null,
    });
  };
  // The position is asked for at once, so that the watch includes changes made before its first event is awaited.
  const now = after === undefined && !initial ? ask(null) : null;
  now?.catch(() => undefined);
  return leavable(events(), leaving);

  async function* events(): AsyncGenerator<MapEvent<Value>, void, undefined> {
    const listed = new ListedKeys();
    let position = after ?? 0;
    try {
      if (after !== undefined)
        await requireReached(after, async (level) => (await ask(null, level)).position);
      if (initial) {
        const fields = { name, prefix, limit: PAGE_LENGTH };
        const pages = listPages<MapPage<Value>>(persistent, Maps.list, fields, { signal });
        for await (const { revision, entries } of pages) {
          listed.add(revision, entries.at(-1)?.key);
          for (const entry of entries)
            yield Object.defineProperty({ type: 'put', ...entry }, 'more', HIDDEN_TRUE);
        }
        position = listed.first;
        if (options.progress === true) yield { type: 'progress', revision: position };
      } else if (now !== null) position = (await now).position;
      for (;;) {
        const { position: next, changes } = await ask(position);
        const news = changes.filter(({ key, revision }) => revision > listed.revisionOf(key));
        for (const change of markMore(news))
          yield { type: 'value' in change ? 'put' : 'delete', ...change } as MapEvent<Value>;
        position = next;
        if (position >= listed.last) listed.clear();
        if (options.progress === true) yield { type: 'progress', revision: position };
      }
    } catch (error) {
      if (!leaving.signal.aborted) throw error;
    } finally {
      leaving.abort();
    }
  }
}

/** Gives `more` to each change that is not the last one of its revision. */
export function markMore<Change extends { readonly revision: number }>(changes: readonly Change[]): Change[] {
  return changes.map((change, i) =>
    changes[i + 1]?.revision === change.revision ? { ...change, more: true } : change,
  );
}

/**
 * Checks that the cluster has reached the revision from which a watch is to continue. After a backup was restored, it may
 * not have: the watch would be silent until then, and would miss all changes.
 *
 * @param reached returns the current revision
 * @throws CordwoodError `COMPACTED`
 */
export async function requireReached(
  after: number,
  reached: (level: 'local' | 'linearizable') => Promise<number>,
): Promise<void> {
  // Usually the local node has reached the revision, and need not ask the others.
  if (after <= (await reached('local'))) return;
  const revision = await reached('linearizable');
  if (after <= revision) return;
  throw new CordwoodError(
    'COMPACTED',
    `The cluster has not reached revision ${after}: perhaps a backup was restored. List the map, and continue from the ` +
      `revision of the list (${revision} now).`,
  );
}

/** Remembers which revision each page of a list has shown, so that a watch does not start before it. */
class ListedKeys {
  #pages: { readonly revision: number; readonly lastKey: Buffer | null }[] = [];

  get first(): number {
    return this.#pages[0]!.revision;
  }

  get last(): number {
    return this.#pages.at(-1)?.revision ?? 0;
  }

  add(revision: number, lastKey: string | undefined): void {
    this.#pages.push({ revision, lastKey: lastKey === undefined ? null : Buffer.from(lastKey) });
  }

  clear(): void {
    this.#pages = [];
  }

  revisionOf(key: string): number {
    if (this.#pages.length === 0) return 0;
    const bytes = Buffer.from(key);
    const page = this.#pages.find(({ lastKey }) => lastKey !== null && Buffer.compare(bytes, lastKey) <= 0);
    // The last page has shown that there was nothing after its last key.
    return page?.revision ?? this.last;
  }
}
