import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { COPY_IMPORTS } from '../../built-in/copy-imports.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { Client } from '../../client/client.ts';
import { workflowCopy, storeName, upkeepName } from '../../built-in/stored-runs.ts';
import type { CopyOptions, CopySource, DataCopy } from '../../operations/data-copy.ts';
import { type CopyRecords, CopySender, type Item, WINDOW } from './copy-sender.ts';
import { StepProgress } from '../source/progress-disk.ts';

export const NEVER_COPIED = 'locks, CRDTs, idempotency keys and the results of finished jobs';

/** Finds the items to copy. Calls `onGap` if the backup lacks part of a list of names. */
export async function itemsOf(
  source: CopySource,
  only: string | undefined,
  options: { readonly as?: string; readonly skips?: (copy: DataCopy) => boolean },
  onGap: (what: string) => void,
): Promise<Item[]> {
  const wanted = only && (Reflect.get(options, only) as string);
  const as = options.as ?? wanted!;
  const chosen =
    only === 'workflow'
      ? [
          { kind: 'map', name: storeName(wanted!), as: storeName(as) },
          { kind: 'queue', name: storeName(wanted!), as: storeName(as) },
          { kind: 'queue', name: upkeepName(wanted!), as: upkeepName(as) },
        ]
      : only && [{ kind: only, name: wanted!, as }];
  const items: Item[] = [];
  let noun = only;
  for (const [kind, load] of Object.entries(COPY_IMPORTS)) {
    const ofKind = chosen ? chosen.filter((each) => each.kind === kind) : null;
    if (ofKind?.length === 0) continue;
    const { copy } = await load();
    if (options.skips?.(copy) === true) continue;
    if (kind === only) ({ noun } = copy);
    const names = new Set<string>();
    const isCut = unlessLost(() => {
      for (const name of copy.names(source)) names.add(name);
    });
    if (isCut && ofKind === null)
      onGap(`part of the list of ${copy.noun} names: specify each missing name with --${kind}`);
    const found =
      ofKind?.map((each) => withFullNames(copy, each)).filter(({ name }) => isCut || names.has(name)) ??
      Array.from(names, (name) => ({ name, as: name }));
    for (const each of found)
      items.push(newItem(kind, workflowCopy(kind, each.name) ?? copy, each.name, each.as));
  }
  if (chosen && items.length === 0)
    throw new CordwoodError(
      'NOT_FOUND',
      `the backup has no ${noun!} ${wanted!} at that time: check the name and --namespace, or choose an earlier time (--to)`,
    );
  return items;
}

export function newItem(kind: string, copy: DataCopy, name: string, as: string): Item {
  return { kind, copy, name, as, written: 0, kept: 0, lost: [], notes: [] };
}

/** Runs `work` for all items, many at a time: a namespace may have a million counters. */
export async function forAll<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += WINDOW) await Promise.all(items.slice(at, at + WINDOW).map(work));
}

/** Sets `Item.existing`. */
export function findExisting(client: Client, items: readonly Item[], onlyMissing = false): Promise<void> {
  return forAll(items, async (item) => {
    const { as, copy } = item;
    if (
      copy.accumulates !== undefined &&
      (await (onlyMissing ? copy.isThere!(client, as) : copy.exists(client, as)))
    )
      item.existing = onlyMissing ? 'kept' : 'added';
  });
}

function withFullNames(copy: DataCopy, given: Pick<Item, 'name' | 'as'>): Pick<Item, 'name' | 'as'> {
  const name = copy.fullName?.(given.name) ?? given.name;
  return { name, as: copy.fullName?.(given.as, name) ?? given.as };
}

/** Throws `cause` as the error of a command that may have changed the cluster. */
export function interrupted(cause: unknown, advice: string, what = 'data'): never {
  const message = `${messageOf(cause).replace(/\.$/, '')}. Some ${what} may have been restored: ${advice}`;
  const code = CordwoodError.is(cause) ? cause.code : 'OUTCOME_UNKNOWN';
  throw new CordwoodError(code, message, { outcome: 'unknown', cause });
}

export async function copyAll(
  source: CopySource,
  items: readonly Item[],
  options: Omit<CopyOptions, 'as' | 'onGap' | 'onLeft' | 'onNote'>,
  records: CopyRecords,
  onLeft?: (item: Item, what: string) => void,
): Promise<void> {
  const shown = new StepProgress('writing to the cluster', null);
  const sender = new CopySender(options.client, records, (bytes) => shown.add(bytes));
  try {
    for (const item of items) {
      const onGap = (what: string): void => void item.lost.push(what);
      const onNote = (text: string): void => void item.notes.push(text);
      try {
        for await (const step of item.copy.steps(source, item.name, {
          ...options,
          as: item.as,
          onGap,
          onNote,
          onLeft: (what) => onLeft?.(item, what),
          jobs: item.jobs,
        }))
          // Kept data gets empty steps, so that a repeated restore counts the same number of steps.
          await sender.add(item, item.existing === 'kept' ? { ...step, body: new Uint8Array(0) } : step);
      } catch (error) {
        if (!(error instanceof UnreadablePage)) throw error;
        onGap('all data after a gap in the backup');
      }
    }
    await sender.end();
  } finally {
    shown.end();
  }
}
