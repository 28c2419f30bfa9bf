import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import { COPY_IMPORTS } from '../../built-in/copy-imports.ts';
import type { Client } from '../../client/client.ts';
import type { ClusterOptions } from '../../command-line/cluster-options.ts';
import { connectOptions } from '../../command-line/connect-options.ts';
import { printLine } from '../../command-line/print.ts';
import { whileConnected } from '../../command-line/with-client.ts';
import { Maps } from '../../data/maps/operations.ts';
import { Namespaces } from '../../data/namespaces/operations.ts';
import { itemsOn, tryOn } from '../../operations/data-copy.ts';
import { NOTES_MAP, PAUSED_PREFIX } from '../../operations/restore-notes.ts';
import { oneLine } from '../../util/text.ts';
import { notesOn } from './receipts.ts';

/** `cordwood resume`: lets the queues run that a restore or recovery has paused. */
export async function resume(options: ClusterOptions): Promise<void> {
  const only = connectOptions(options).namespace;
  const resumed: { namespace: string; kind: string; name: string }[] = [];
  for (const namespace of only === undefined ? await whileConnected(options, namespacesOn) : [only])
    await whileConnected({ ...options, namespace }, async (client) => {
      // A custom machine may have no maps, and so no notes.
      if (client.whyNot('maps') !== null) return;
      for (const [kind, load] of Object.entries(COPY_IMPORTS)) {
        const { jobs, noun } = (await load()).copy;
        if (jobs === undefined) continue;
        const prefix = `${PAUSED_PREFIX}${kind}/`;
        for await (const { key } of notesOn(client, prefix)) {
          const name = (key as string).slice(prefix.length);
          await jobs.resume(client, name);
          await tryOn(client, Maps.delete, { name: NOTES_MAP, key });
          resumed.push({ namespace, kind, name });
          if (options.json !== true)
            printLine(`resumed the ${noun} ${oneLine(name)} in the namespace ${namespace}`);
        }
      }
    });
  if (options.json === true) printLine(JSON.stringify({ resumed }));
  else if (resumed.length === 0)
    printLine(
      'no queue is recorded as paused by a restore. To see all paused queues, run cordwood queue list --details',
    );
}

async function namespacesOn(client: Client): Promise<string[]> {
  const names = [DEFAULT_NAMESPACE];
  if (client.whyNot('namespaces') !== null) return names;
  for await (const { name } of itemsOn(client, Namespaces.namespaces)) names.push(name as string);
  return names;
}
