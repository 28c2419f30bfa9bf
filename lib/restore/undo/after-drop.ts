import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { laterDeletions, WRITING_OPS } from '../../data/maps/undo.ts';
import { workflowCopy } from '../../data/workflows/copy.ts';
import type { LogSlice } from '../../log/log-store.ts';
import type { CopySource, JobId } from '../../operations/data-copy.ts';
import type { Item } from '../copy/copy-sender.ts';
import { EndedJobs } from '../copy/ended-jobs.ts';
import { opIn, readChange, visitCommands } from '../replay/logged-commands.ts';

/**
 * Finds what must not come back of a dropped queue or namespace: jobs that have ended since become spent, and keys that the app
 * has deleted since are removed from `source`. `entries` begin with that of the drop.
 */
export async function followDrop(
  entries: AsyncIterable<LogSlice>,
  source: CopySource,
  namespace: string,
  items: readonly Item[],
  onLeft: (what: string) => void,
): Promise<void> {
  const missing = new Map<Item, Set<JobId>>();
  for (const item of items.filter(({ copy }) => copy.jobs !== undefined)) {
    item.jobs = { live: new Set(), spent: new Set() };
    missing.set(item, await idsOf(source, item));
  }
  // A run comes back whole, or not at all.
  const maps = new Set(
    items.filter(({ kind, name }) => kind === 'map' && !workflowCopy(kind, name)).map(({ name }) => name),
  );
  if (missing.size + maps.size === 0) return;
  const ended = new EndedJobs(source, namespace, missing);
  const deletedBy = laterDeletions(source, maps);
  await visitCommands(entries, (command, entriesBefore) => {
    ended.read(command, entriesBefore);
    if (ended.namespaceDrops === 0 || command.namespace !== namespace) return;
    for (const change of command.changes.filter((each) => WRITING_OPS.includes(opIn(each))))
      for (const what of readChange(change, (elements) => [
        ...deletedBy(elements, Boolean(command.conditions?.length)),
      ]) ?? [])
        onLeft(what);
  });
  for (const [{ jobs }, ids] of ended.cancelled) for (const id of ids) jobs!.spent.add(id);
}

async function idsOf(source: CopySource, { copy, name }: Item): Promise<Set<JobId>> {
  const ids = new Set<JobId>();
  try {
    for await (const { id } of copy.jobs!.compare(source, name, null)) ids.add(id);
  } catch (error) {
    // The copy will end at the same gap.
    if (!(error instanceof UnreadablePage)) throw error;
  }
  return ids;
}
