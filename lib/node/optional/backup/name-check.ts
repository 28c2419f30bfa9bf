import { CordwoodError } from '../../../../protocol/errors.ts';
import { HistoryName } from '../../../backup/history-name.ts';
import { clusterTagOf, type History } from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import { acceptedNames, NAME_ADVICE, nameText, type OwnNames } from '../../start/cluster-name.ts';

/**
 * Refuses the backup of a cluster with another name, before a node restores from it, claims it or writes to it. If some
 * of `all` histories are those of `clusterId`, only they count, because versions before 0.15.0 let clusters share a path.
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

/**
 * Refuses to rename a history that was written from another copy of this node's directory: the original may still be running
 * under the former name.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export async function refuseRenamedCopy(
  repository: Repository,
  history: History,
  own: OwnNames,
): Promise<void> {
  const { clusterName = '', formerClusterName = clusterName } = own;
  if (formerClusterName === clusterName) return;
  if ((await HistoryName.latestOf(repository, [history]))?.is(formerClusterName) !== true) return;
  throw new CordwoodError(
    'WRONG_CLUSTER',
    `${repository.shown} is the backup of a cluster with ${nameText(formerClusterName)}, but this node has ${nameText(clusterName)}, ` +
      'and its directory was copied or moved since it wrote there. The original may still be running, so give this cluster another backup path',
  );
}
