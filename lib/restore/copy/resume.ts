import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DEFAULT_NAMESPACE } from '../../../protocol/namespaces.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { COPY_IMPORTS } from '../../built-in/copy-imports.ts';
import type { Client } from '../../client/client.ts';
import type { ClusterOptions } from '../../command-line/cluster-options.ts';
import { connectOptions } from '../../command-line/connect-options.ts';
import { printLine } from '../../command-line/print.ts';
import { whileConnected } from '../../command-line/with-client.ts';
import { Maps } from '../../data/maps/operations.ts';
import { Namespaces } from '../../data/namespaces/operations.ts';
import { Queues } from '../../data/queues/operations.ts';
import { itemsOn, tryOn } from '../../operations/data-copy.ts';
import { MARKED_PAUSE, NOTES_MAP, PAUSED_PREFIX } from '../../operations/restore-notes.ts';
import { oneLine } from '../../util/text.ts';
import { notesOn } from './receipts.ts';

const NO_NOTES =
  'the state machine has no maps, so the restore could not record which queues it has paused. Nothing was resumed: ' +
  'list the queues with cordwood queue list --details, and resume each with cordwood queue resume NAME';

/** `cordwood resume`: lets the queues run that a restore or recovery has paused. */
export async function resume(options: ClusterOptions): Promise<void> {
  const only = connectOptions(options).namespace;
  const resumed: { namespace: string; kind: string; name: string }[] = [];
  const leftPaused: typeof resumed = [];
  for (const namespace of only === undefined ? await whileConnected(options, namespacesOn) : [only])
    await whileConnected({ ...options, namespace }, async (client) => {
      if (!(await hasType(client, 'maps', Maps.list, { name: NOTES_MAP, prefix: PAUSED_PREFIX }))) {
        if (await hasType(client, 'queues', Queues.queues)) throw new CordwoodError('UNSUPPORTED', NO_NOTES);
        return;
      }
      for (const [kind, load] of Object.entries(COPY_IMPORTS)) {
        const { jobs, noun } = (await load()).copy;
        if (jobs === undefined) continue;
        const prefix = `${PAUSED_PREFIX}${kind}/`;
        for await (const { key, value } of notesOn(client, prefix)) {
          const name = (key as string).slice(prefix.length);
          const runs = await jobs.resume(client, name, decodeValue(value as Uint8Array) === MARKED_PAUSE);
          await tryOn(client, Maps.delete, { name: NOTES_MAP, key });
          (runs ? resumed : leftPaused).push({ namespace, kind, name });
          const queue = `the ${noun} ${oneLine(name)} in the namespace ${namespace}`;
          if (options.json !== true)
            printLine(
              runs
                ? `resumed ${queue}`
                : `${queue} stays paused, because it was paused again after the restore`,
            );
        }
      }
    });
  if (options.json === true) printLine(JSON.stringify({ resumed, leftPaused }));
  else if (resumed.length + leftPaused.length === 0)
    printLine(
      'no queue is recorded as paused by a restore. To see all paused queues, run cordwood queue list --details',
    );
}

async function namespacesOn(client: Client): Promise<string[]> {
  const names = [DEFAULT_NAMESPACE];
  if (!(await hasType(client, 'namespaces', Namespaces.namespaces))) return names;
  for await (const { name } of itemsOn(client, Namespaces.namespaces)) names.push(name as string);
  return names;
}

/** Whether the machine has a data type. A custom machine does not announce all its parts, so this tries one of the type's lists. */
async function hasType(client: Client, type: string, list: Operation, fields: Fields = {}): Promise<boolean> {
  if (client.whyNot(type) !== null) return false;
  try {
    await tryOn(client, list, { ...fields, limit: 1 });
    return true;
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'BAD_COMMAND') return false;
    throw error;
  }
}
