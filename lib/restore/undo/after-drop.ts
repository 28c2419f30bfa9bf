import { laterDeletions, WRITING_OPS } from '../../data/maps/undo.ts';
import { workflowCopy } from '../../built-in/stored-runs.ts';
import type { LogSlice } from '../../log/log-store.ts';
import type { Selection } from '../plan/plan-facts.ts';
import { namespaceDroppedBy, opIn, readChange, visitCommands } from '../replay/logged-commands.ts';

/** Removes the keys from `source` that the app has deleted since the drop of their namespace, with which `entries` begin. */
export async function followDrop(
  entries: AsyncIterable<LogSlice>,
  { items, namespace, source }: Selection,
  onLeft: (what: string) => void,
): Promise<void> {
  // Workflow maps are excluded, because a run is restored whole or not at all.
  const maps = new Set(
    items.filter(({ kind, name }) => kind === 'map' && !workflowCopy(kind, name)).map(({ name }) => name),
  );
  if (maps.size === 0) return;
  const deletedBy = laterDeletions(source, maps);
  let isDropped = false;
  await visitCommands(entries, (command) => {
    isDropped ||= command.changes.some((change) => namespaceDroppedBy(change) === namespace);
    if (!isDropped || command.namespace !== namespace) return;
    for (const change of command.changes.filter((each) => WRITING_OPS.includes(opIn(each))))
      for (const what of readChange(change, (elements) => [
        ...deletedBy(elements, Boolean(command.conditions?.length)),
      ]) ?? [])
        onLeft(what);
  });
}
