import type { Client } from '../../client/client.ts';
import { Counters } from '../../data/counters/operations.ts';
import { Maps } from '../../data/maps/operations.ts';
import { readableEntries } from '../../data/maps/readable-entries.ts';
import { encoded, itemsOn, PROGRESS_PREFIX, tryOn } from '../../operations/data-copy.ts';
import { counted } from '../../util/text.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { hashOf } from '../copy/copy-progress.ts';
import { WINDOW, WINDOW_BYTES } from '../copy/copy-sender.ts';
import type { PartRestore } from './part-restore.ts';

/** What has become of the lost keys of one map. */
export interface Refilled {
  readonly name: string;
  /** Keys that were restored with exactly the value that was lost. */
  readonly exact: string[];
  /** Keys of discarded pages. Nobody knows whether they had changed since the backup. */
  readonly asInBackup: string[];
  /** How many keys can be written only after a discard. */
  noted: number;
  /** Absent keys next to those of a discarded page. They were deleted, or another leader has discarded a wider range. */
  readonly absent: { first: string; last: string; count: number }[];
  /** What else is still lost, in words for people. */
  readonly left: string[];
}

type KeyState = 'discarded' | 'absent' | 'other';

/**
 * Writes those keys of a map in a backup that the running cluster has lost, and no others.
 *
 * A lost value still has its revision, which shows whether the backup has the same value. The keys of a lost
 * page must be discarded first, and then look like keys that were deleted on purpose. So this call records a
 * *note* for each, and the call after the discard restores the noted keys. A note is a counter, because a map
 * might fall into the lost range. Its value is the log index of the backup's state.
 */
export async function refillMap({ client, origin, source }: PartRestore, name: string): Promise<Refilled> {
  const result: Refilled = { name, exact: [], asInBackup: [], noted: 0, absent: [], left: [] };
  const prefix = `${PROGRESS_PREFIX}lost:${hashOf(name)}:`;
  const notes = new Map<string, number>();
  await scan(itemsOn(client, Counters.counters, { prefix }), (note) =>
    notes.set(note['name'] as string, note['value'] as number),
  );
  const firstLoss = (): Promise<string | null> =>
    scan(itemsOn(client, Maps.list, { name, withValues: true }));
  if (notes.size === 0 && (await firstLoss()) === null) return result;

  const refillKey = async (entry: Result): Promise<KeyState> => {
    const key = entry['key'] as string;
    const note = prefix + hashOf(key, 24);
    const isNoted = notes.delete(note);
    const loss = await lossOf(client, name, entry);
    if (loss === 'page') {
      if (!isNoted) await tryOn(client, Counters.add, { name: note, by: origin.index });
      result.noted++;
      return 'other';
    }
    if (loss === 'another value')
      result.left.push(
        `the key ${JSON.stringify(key)}, because this backup contains another revision of it, not the lost revision`,
      );
    else if (loss === 'this value') {
      const written = put(client, name, entry, entry['revision'] as number);
      // The write may need a lost page, such as the list of maps. The other keys must get their notes before that is discarded.
      if ((await lossIn(written)) !== null) result.noted++;
      else if (await written) result.exact.push(key);
    } else if (isNoted && (await put(client, name, entry, 0))) result.asInBackup.push(key);
    if (isNoted) await tryOn(client, Counters.delete, { name: note });
    if (isNoted) return 'discarded';
    return loss === 'absent' ? loss : 'other';
  };
  const see = neighbourFinder(result.absent);
  const gaps: string[] = [];
  for (const entries of windowsOf(readableEntries(source, name, '', (what) => gaps.push(what)))) {
    const states = await Promise.all(entries.map(refillKey));
    for (const [i, state] of states.entries()) see(entries[i]!['key'] as string, state);
  }

  if (notes.size > 0) {
    const entries = [...new Set(notes.values())].join(', ');
    result.left.push(
      `${counted(notes.size, 'key')} found in the backup at entry ${entries}, ` +
        'but not at this restore point: select that entry with --to, or abandon ' +
        `those keys by deleting the counters that begin with ${prefix}`,
    );
  }
  // A gap in the backup matters only where the cluster has lost the same data. `firstLoss` detects that, but
  // not after a discard, so the gaps are reported before one.
  for (const what of result.noted > 0 ? gaps : [])
    result.left.push(
      `possibly ${what}, which this backup lacks: try an older backup before the discard (cordwood discard)`,
    );
  const rest = result.noted + result.left.length === 0 ? await firstLoss() : null;
  if (rest !== null) result.left.push(`data that this backup lacks. ${rest}`);
  return result;
}

/** Returns a function to be called with all keys in order. It adds each run of absent keys that touches a discarded one to `found`. */
function neighbourFinder(found: Refilled['absent']): (key: string, state: KeyState) => void {
  let before: KeyState = 'other';
  let run = { first: '', last: '', count: 0 };
  return (key, state) => {
    if (state === 'absent') {
      if (before !== 'absent') run = { first: key, last: key, count: 0 };
      run.last = key;
      run.count++;
    }
    const touches = state !== before && state !== 'other' && before !== 'other';
    if (touches && found.at(-1) !== run) found.push(run);
    before = state;
  };
}

/** Says what the cluster has lost of an entry in the backup. */
async function lossOf(
  client: Client,
  name: string,
  { key, revision }: Result,
): Promise<'page' | 'this value' | 'another value' | 'absent' | null> {
  const got = tryOn(client, Maps.get, { name, key });
  if ((await lossIn(got)) === null) return (await got) === null ? 'absent' : null;
  const expected = client.query(encoded(Maps.expect, { name, key, revision }));
  if ((await lossIn(expected)) !== null) return 'page';
  return (await expected).status === Status.ok ? 'this value' : 'another value';
}

/** Resolves to false if the entry has expired, or a client has changed the key. */
async function put(
  client: Client,
  name: string,
  { key, value, endMs }: Result,
  ifRevision: number,
): Promise<boolean> {
  const ttlMs = typeof endMs === 'number' ? endMs - Date.now() : undefined;
  if (ttlMs !== undefined && ttlMs <= 0) return false;
  try {
    return (await tryOn(client, Maps.put, { name, key, value, ifRevision, ttlMs })) !== null;
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'CONFLICT') return false;
    throw error;
  }
}

/** Resolves to the message if a call fails with `DATA_LOST`, and to null if it succeeds. */
async function lossIn(call: Promise<unknown>): Promise<string | null> {
  try {
    await call;
    return null;
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'DATA_LOST') return error.message;
    throw error;
  }
}

/** Reads a list to its end, and resolves as `lossIn` does. */
function scan(list: AsyncIterable<Result>, visit?: (item: Result) => unknown): Promise<string | null> {
  const read = async (): Promise<void> => {
    for await (const item of list) visit?.(item);
  };
  return lossIn(read());
}

function* windowsOf(entries: Iterable<Result>): Generator<Result[]> {
  let [window, bytes] = [[] as Result[], 0];
  for (const entry of entries) {
    bytes += (entry['value'] as Uint8Array).length;
    if (window.push(entry) < WINDOW && bytes < WINDOW_BYTES) continue;
    yield window;
    [window, bytes] = [[], 0];
  }
  yield window;
}
