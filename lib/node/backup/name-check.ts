import { CordwoodError } from '../../../protocol/errors.ts';
import { HistoryName } from '../../backup/history-name.ts';
import { clusterTagOf, type History } from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import { acceptedNames, NAME_ADVICE, nameText, type OwnNames } from '../peers/cluster-name.ts';

/**
 * Refuses the backup of a cluster with another name, before a node restores from it, claims it or writes to it. If some
 * of `all` histories are those of `clusterId`, only they count: a cluster keeps its backup although another has written there.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export async function checkBackupName(
  repository: Repository,
  all: readonly History[],
  own: OwnNames,
  clusterId?: string,
): Promise<void> {
  const ofCluster = all.filter(
    ({ cluster }) => clusterId !== undefined && cluster === clusterTagOf(clusterId),
  );
  const stored = await HistoryName.latestOf(repository, ofCluster.length > 0 ? ofCluster : all);
  if (stored === null || acceptedNames(own).some((name) => stored.is(name))) return;
  const name = await stored.read();
  throw new CordwoodError(
    'WRONG_CLUSTER',
    `${repository.shown} is the backup of a cluster with ${name === undefined ? 'another clusterName' : nameText(name)}, ` +
      `but this node has ${nameText(own.clusterName)}, so it neither restores from nor writes to that backup. ` +
      'Give each cluster a backup path of its own. To copy the data, use cordwood restore with --cluster-name. ' +
      NAME_ADVICE,
  );
}
