import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { Obstacle } from '../../backup/obstacle.ts';
import { MapOp, Maps } from '../../data/maps/operations.ts';
import { readableEntries } from '../../data/maps/readable-entries.ts';
import { idOf, isHead, workflowCopy } from '../../data/workflows/copy.ts';
import type { Head } from '../../data/workflows/layout.ts';
import { type CopySource, tryOn } from '../../operations/data-copy.ts';
import { counted, oneLine } from '../../util/text.ts';
import type { Client } from '../../client/client.ts';
import type { PlanFacts, Selection } from './plan-jobs.ts';
import { WINDOW } from '../copy/copy-sender.ts';
import { elementsOf, opIn, visitCommands } from '../replay/logged-commands.ts';

/**
 * Returns a sentence for each workflow with runs that a restore would take up again although they have, or may have, ended since.
 * They come back all the same: that is how a run that has failed for lost data is mended.
 */
export async function repeatedRuns(
  { items, namespace, source }: Selection,
  { client, logs: [later], repeats }: PlanFacts,
): Promise<string[]> {
  if (repeats || client === null) return [];
  const missing = new Map<unknown, Set<unknown>>();
  for (const { kind, name } of items)
    if (kind === 'map' && workflowCopy(kind, name) !== undefined)
      missing.set(name, await missingHeads(name, client, source));
  if ([...missing.values()].every(({ size }) => size === 0)) return [];
  const ended = new Map(Array.from(missing.keys(), (name) => [name, new Set<unknown>()]));
  let isCurrent = (await later?.isCurrent()) === true;
  if (isCurrent)
    await visitCommands(later!.entries(), (command) => {
      for (const change of command.namespace === namespace ? command.changes : []) {
        if (opIn(change) !== MapOp.put) continue;
        const [, name, key, head] = elementsOf(change);
        const { state } = (head ?? {}) as Partial<Head>;
        if (missing.get(name)?.has(key) === true && (state === 'done' || state === 'failed'))
          ended.get(name)!.add(key);
      }
    }).catch((error: unknown) => {
      // The state right before damage can still be restored.
      if (!(error instanceof Obstacle)) throw error;
      isCurrent = false;
    });
  return [...(isCurrent ? ended : missing)]
    .filter(([, keys]) => keys.size > 0)
    .map(([name, keys]) => {
      const ids = [...keys].slice(0, 10).map((key) => JSON.stringify(idOf(key as string)));
      return oneLine(
        `this restore repeats the later steps of ${counted(keys.size, 'run')} of ${name as string} that ` +
          `${isCurrent ? '' : 'may have '}ended since the restore point, such as ${ids.join(', ')}`,
      );
    });
}

/** Resolves to the keys of the runs that had not ended, and that the running cluster lacks. */
async function missingHeads(name: string, client: Client, source: CopySource): Promise<Set<unknown>> {
  const open: unknown[] = [];
  for (const entry of readableEntries(source, name, '', () => undefined))
    if (isHead(entry) && (decodeValue(entry['value'] as Uint8Array) as Head).endedMs === undefined)
      open.push(entry['key']);
  const missing = new Set<unknown>();
  // A head that cannot be read is there, and the copy reports what is wrong with it.
  const look = async (key: unknown): Promise<unknown> =>
    (await tryOn(client, Maps.get, { name, key }).catch(() => true)) ?? missing.add(key);
  while (open.length > 0) await Promise.all(open.splice(0, WINDOW).map(look));
  return missing;
}
