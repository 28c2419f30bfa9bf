import { CordwoodError } from '../../../protocol/errors.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import type { Identity } from '../../log/directory/identity.ts';
import type { NodeOptions } from '../0-base/options/node-options.ts';
import { clusterIdOf, directoryRefusal } from '../8-api/status/cluster-list.ts';

/** The options that decide which directories, members and backups a node accepts. */
export type OwnNames = Pick<NodeOptions, 'clusterName' | 'formerClusterName'>;

/** Returns the names that a node accepts: its own, and its former one during a renaming. */
export function acceptedNames({ clusterName = '', formerClusterName = clusterName }: OwnNames): string[] {
  return [clusterName, formerClusterName];
}

/** Describes a cluster's name in a message. */
export function nameText(name = ''): string {
  return name === '' ? 'no clusterName' : `the clusterName ${JSON.stringify(name)}`;
}

/** The next step for a node that has met another name than its own. */
export const NAME_ADVICE: string =
  'If it is the same cluster, correct clusterName (--cluster-name) or, to rename the cluster, ' +
  "set formerClusterName (--former-cluster-name) to the previous name ('' for no name)";

/**
 * Describes the name of a directory if a node with the names `own` may not use it; otherwise returns null.
 *
 * A directory of 0.14.0 or earlier has recorded no name. Its cluster ID then shows whether the cluster began with an accepted
 * name, unless the node has joined or was restored.
 */
export function otherNameIn(identity: Identity, own: OwnNames): string | null {
  const { clusterId, clusterName, joined, members, origin } = identity;
  const accepted = acceptedNames(own);
  if (clusterName !== undefined) return accepted.includes(clusterName) ? null : nameText(clusterName);
  const beganAs = (name: string): boolean => clusterId === clusterIdOf({ clusterName: name, members });
  if (joined === true || origin !== undefined || accepted.some(beganAs)) return null;
  return beganAs('') ? nameText('') : 'another clusterName';
}

/**
 * Refuses the directory of a cluster with another name.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export function checkStoredName(path: string, identity: Identity, own: OwnNames): void {
  const other = otherNameIn(identity, own);
  if (other !== null) throw otherDirectory(path, other, own);
}

/** Returns the error for a directory whose name, described by `other`, is not accepted. */
export function otherDirectory(path: string, other: string, { clusterName }: OwnNames): CordwoodError {
  return directoryRefusal(
    `${path} belongs to another cluster: the directory has ${other}, but this node has ${nameText(clusterName)}. ` +
      `Give each cluster a data directory of its own. ${NAME_ADVICE}`,
  );
}

/**
 * Keeps an empty node from joining a cluster with another name.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export function mustHaveName(members: readonly Introduction[], own: OwnNames): void {
  // During a renaming, the members state different names. If any has a name, unnamed members are ignored, so
  // that they cannot admit a node to a named cluster.
  const stating = members.filter((member) => member.clusterName !== undefined);
  const named = stating.filter((member) => member.clusterName !== '');
  const deciding = named.length > 0 ? named : stating;
  const [first] = deciding;
  if (first === undefined || deciding.some((one) => acceptedNames(own).includes(one.clusterName!))) return;
  throw new CordwoodError(
    'WRONG_CLUSTER',
    `the member at ${first.peerAddress} has ${nameText(first.clusterName)}, but this node has ${nameText(own.clusterName)}, ` +
      `so it has not joined. Give each cluster addresses of its own. ${NAME_ADVICE}`,
  );
}
