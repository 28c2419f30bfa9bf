import path from 'node:path';
import { currentOf, type Extent, listText } from '../../../backup/choose-history.ts';
import type { Repository } from '../../../backup/repository.ts';
import { shellCommand } from '../../../util/text.ts';
import type { LeaderTerm } from './leader-term.ts';

/** The settings of a node that determine its `cordwood restore` command. */
export interface RestoreLayout {
  /** An absolute path. For a replica, it is the directory that contains the slots. */
  readonly dataDir: string;
  readonly isReplica: boolean;
  /** Set for replicas that share a volume and have no list. `cluster` and `ownIds` are then unused. */
  readonly voters: number | undefined;
  readonly cluster: readonly string[];
  /** The positions in `cluster`, from 1, whose data belongs in `dataDir`. Empty if the node is not in the list. */
  readonly ownIds: readonly number[];
  readonly keyFile: string | undefined;
}

export function layoutOfLeader({
  node: { core, options },
  settings: { dataDir, keyFile },
}: LeaderTerm): RestoreLayout {
  const { id, slot } = options;
  const voters = core.config.members.filter(
    (member) => member.id === id || core.config.voters.includes(member.id),
  );
  const isTogether = voters.every(
    (member) => member.id === id || slot?.sharesVolume(member.peerAddress) === true,
  );
  return {
    dataDir: slot === null ? dataDir : path.dirname(dataDir),
    isReplica: slot !== null,
    voters: slot?.names && slot.voters,
    cluster: voters.map(({ peerAddress }) => peerAddress),
    ownIds: voters.flatMap((member, i) => (isTogether || member.id === id ? [i + 1] : [])),
    keyFile,
  };
}

/** Names the data in `extents` and the command that restores it. `instruction` introduces the command. */
export function describeRestore(
  { keyId, shown, url }: Repository,
  extents: readonly Extent[],
  layout: RestoreLayout,
  instruction: string,
): string {
  const current = currentOf(extents);
  const key = keyId === null ? [] : ['--backup-key-file', layout.keyFile ?? 'FILE'];
  const targets = targetsOf(layout);
  const commands = current.map(({ history }) =>
    targets
      .map((target) => shellCommand('cordwood', 'restore', url, ...key, '--history', history.name, ...target))
      .join(' && '),
  );
  const isPerNode = layout.voters === undefined && layout.ownIds.length < layout.cluster.length;
  return [
    `${shown} has a backup with data: ${listText(current)}`,
    targets.length === 0
      ? 'This node has no address in the cluster list: run cordwood restore ' +
        'for the listed nodes, whose warnings show the full command'
      : `${instruction}: ${commands.join('. Or, for the next history: ')}`,
    ...(keyId !== null && layout.keyFile === undefined
      ? ['FILE must contain the encryption key of the backup']
      : []),
    ...(isPerNode ? ['Restore every node with the same options, except for its own --id and --data'] : []),
    ...(isPerNode && layout.isReplica
      ? ['Once a majority is running, the remaining replicas join automatically and need no restore']
      : []),
    "If that data is not wanted here, give this cluster's backup another path",
  ].join('. ');
}

/** Returns the options that write the directory of one member. A replica keeps its data in a numbered slot. */
export function memberOptions({ dataDir, isReplica }: RestoreLayout, id: number): (string | number)[] {
  return ['--id', id, '--data', isReplica ? path.join(dataDir, String(id)) : dataDir];
}

/** Returns the options that say what to write, for each command that is needed. */
function targetsOf(layout: RestoreLayout): (string | number)[][] {
  const { cluster, dataDir, ownIds, voters } = layout;
  if (voters !== undefined) return [['--voters', voters, '--data', dataDir]];
  const list = ['--cluster', cluster.join()];
  if (ownIds.length > 1 && ownIds.length === cluster.length) return [[...list, '--data', dataDir]];
  return ownIds.map((id) => [...list, ...memberOptions(layout, id)]);
}
