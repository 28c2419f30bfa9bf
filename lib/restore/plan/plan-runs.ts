import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { MapOp, Maps } from '../../data/maps/operations.ts';
import { readableEntries } from '../../data/maps/readable-entries.ts';
import { idOf, isHead, workflowCopy, type Head, RunKeys } from '../../built-in/stored-runs.ts';
import { type CopySource, tryOn } from '../../operations/data-copy.ts';
import { forAll } from '../copy/copy-items.ts';
import type { Item } from '../copy/copy-sender.ts';
import { elementsOf, opIn, visitCommands } from '../replay/logged-commands.ts';
import { unlessObstacle } from './later-log.ts';
import type { PlanFacts, Selection } from './plan-facts.ts';

/** Whether the item is a queue, or the map with the runs of a workflow. */
export function hasWork({ copy, kind, name }: Item): boolean {
  return copy.jobs !== undefined || (kind === 'map' && workflowCopy(kind, name) !== undefined);
}

/**
 * Sets `runs` of each workflow. A workflow job only wakes its run, so the run is what a restore may repeat.
 * Every restored run is listed, because a step may have begun without a record. A run that has ended since
 * the restore point is restored too, which repairs a run that failed because of lost data.
 */
export async function planRuns(selections: readonly Selection[], facts: PlanFacts): Promise<void> {
  const { client, logs, mode } = facts;
  const missing = new Map<string, NonNullable<Item['runs']>>();
  for (const { items, namespace, source } of selections)
    for (const item of items.filter((each) => each.kind === 'map' && hasWork(each))) {
      const ids = openRunsIn(source, item.name);
      const runs = (item.runs = { present: 0, finished: [], unknown: new Set(ids) });
      if (client !== null && mode !== 'replace')
        await forAll(ids, async (id) => {
          const head = tryOn(client, Maps.get, { name: item.as, key: new RunKeys(id).head });
          // An unreadable head counts as present, and the copy reports the error.
          if ((await head.catch(() => true)) !== null) runs.present += Number(runs.unknown.delete(id));
        });
      if (runs.unknown.size > 0) missing.set(`${namespace} ${item.name}`, runs);
    }
  if (missing.size === 0 || logs.length === 0) return;
  // The runs are listed in any case, so damage to the log must not stop the restore.
  await visitCommands(logs[0]!.entries(), ({ changes, namespace }) => {
    for (const change of changes.filter((each) => opIn(each) === MapOp.put)) {
      const [, name, key, head] = elementsOf(change);
      const runs = missing.get(`${namespace} ${String(name)}`);
      const { state } = (head ?? {}) as Partial<Head>;
      if (runs === undefined || (state !== 'done' && state !== 'failed')) continue;
      const id = idOf(String(key)) ?? '';
      if (key === new RunKeys(id).head && runs.unknown.delete(id)) runs.finished.push(id);
    }
  }).catch(unlessObstacle);
}

/** Returns the IDs of the runs that have not ended. */
export function openRunsIn(source: CopySource, name: string): string[] {
  const ids: string[] = [];
  for (const entry of readableEntries(source, name, '', () => undefined))
    if (isHead(entry) && (decodeValue(entry['value'] as Uint8Array) as Head).endedMs === undefined)
      ids.push(idOf(entry['key'] as string)!);
  return ids;
}
