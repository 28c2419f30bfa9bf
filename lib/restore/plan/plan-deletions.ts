import { messageOf } from '../../../protocol/errors.ts';
import type { Client } from '../../client/client.ts';
import { Maps } from '../../data/maps/operations.ts';
import { idInList, listPrefix } from '../../built-in/stored-runs.ts';
import { type CopySource, itemsOn, type JobId } from '../../operations/data-copy.ts';
import { oneLine } from '../../util/text.ts';
import type { Item } from '../copy/copy-sender.ts';
import type { PlanFacts, Selection } from './plan-facts.ts';
import { hasWork, openRunsIn } from './plan-runs.ts';

/** Limits the list, because a queue may be replaced after a bug has flooded it with jobs. */
const MOST_LISTED = 100_000;

/** Sets `deleted` of each queue and workflow that `--replace` deletes in the cluster of `client`. */
export async function planDeletions(
  client: Client,
  { items, source }: Selection,
  facts: PlanFacts,
): Promise<void> {
  for (const item of items.filter(hasWork)) {
    item.deleted = [];
    try {
      for await (const id of newerIds(client, source, item, facts))
        if (item.deleted.push(id) === MOST_LISTED) throw new Error(`the list ends after ${MOST_LISTED} IDs`);
    } catch (error) {
      // Only a warning, because `--replace` is also the remedy for data that cannot be read.
      const what = `the ${item.copy.noun} ${item.as}`;
      facts.warn(oneLine(`--replace may delete more of ${what} than is listed: ${messageOf(error)}`));
    }
  }
}

async function* newerIds(
  client: Client,
  source: CopySource,
  { as, copy: { jobs }, name }: Item,
  { isBeside = false, isRelated }: PlanFacts,
): AsyncGenerator<JobId> {
  const restored = new Set<JobId>(jobs === undefined ? openRunsIn(source, name) : []);
  if (jobs === undefined) {
    for await (const { key } of itemsOn(client, Maps.list, { name: as, prefix: listPrefix('running') }))
      if (!restored.has(idInList(key as string))) yield idInList(key as string);
    return;
  }
  for await (const { id, isLive } of isBeside ? [] : jobs.compare(source, name, client, isRelated))
    if (isLive === true) restored.add(id);
  for await (const id of jobs.idsOn(client, as)) if (!restored.has(id)) yield id;
}
