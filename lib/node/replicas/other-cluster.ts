// Whether a volume belongs to the cluster that a replica's settings describe. A replica runs whatever directory it finds, and
// its list may change completely, so two programs with the same `dataDir` would otherwise serve each other's data.
// A first name, a new list, and a copy of a volume under any name are changes that operators make on purpose.
import { CordwoodError } from '../../../protocol/errors.ts';
import { clusterIdOf } from '../peers/cluster-list.ts';
import type { Placement } from './placement.ts';
import { hasData } from './slot-choice.ts';
import type { Note, SlotState } from './volume.ts';
import type { VolumeFiles } from './volume-files.ts';

type Own = Pick<
  Placement,
  'clusterName' | 'formerClusterName' | 'wasUnnamed' | 'isStrict' | 'hasNames' | 'list'
>;
type Files = Pick<VolumeFiles, 'directoryOf' | 'mark'>;

/** Why a directory may be that of another cluster. */
interface Sign {
  readonly why: string;
  readonly isCertain: boolean;
}

/** Returns the fields of a note by which later replicas recognize its cluster. */
export function noteOfCluster(
  { clusterName, wasUnnamed, isStrict, hasNames, list }: Own,
  { mark }: Files,
): Note {
  return { clusterName, wasUnnamed, isStrict, list: hasNames ? undefined : list, volume: mark };
}

/** Returns true if the replica's name is the first that the data on this volume has got. Such a change can be rolled back. */
export function wasUnnamed(slots: readonly SlotState[], { clusterName }: Own): true | undefined {
  const isFirstName = ({ identity, note }: SlotState): boolean =>
    note.clusterName === undefined
      ? identity?.clusterId === clusterIdOf({ clusterName: '', members: identity?.members ?? [] })
      : note.clusterName === '' || (note.clusterName === clusterName && note.wasUnnamed === true);
  return (clusterName !== '' && slots.filter(hasData).some(isFirstName)) || undefined;
}

/**
 * Refuses a volume with the data of another cluster. Returns a warning if it only may be such a volume.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export function refuseOtherCluster(slots: readonly SlotState[], own: Own, files: Files): string | null {
  let warning: string | null = null;
  for (const state of slots.filter(hasData)) {
    // One lost note must not stop all replicas of a renamed cluster.
    const isVouchedFor = slots.some(
      ({ identity, note }) =>
        note.clusterName === own.clusterName && identity?.clusterId === state.identity?.clusterId,
    );
    const sign = signOfOther(state, own, files, isVouchedFor);
    if (sign === null) continue;
    const directory = files.directoryOf(state.slot);
    if (sign.isCertain)
      throw new CordwoodError(
        'WRONG_CLUSTER',
        `${directory} belongs to another cluster: ${sign.why}. Give each cluster a dataDir ` +
          'of its own. If it is the same cluster, set clusterName to the name that the data ' +
          'was created with or, to rename the cluster, set formerClusterName to that name',
      );
    warning ??=
      `this replica uses the data in ${directory}, although ${sign.why}. If the ` +
      'data belongs to another cluster, stop this replica, and give each cluster ' +
      'a dataDir and a clusterName of its own, and set strictClusterName';
  }
  return warning;
}

/** @param isVouchedFor whether a directory of the same cluster has a note with the replica's name */
function signOfOther(
  { identity, isCurrent, note }: SlotState,
  own: Own,
  { mark }: Files,
  isVouchedFor: boolean,
): Sign | null {
  const isApart = (list: readonly string[] | undefined): boolean =>
    list !== undefined && !own.hasNames && !list.some((address) => own.list.includes(address));
  // The id of a cluster is made of its name and its first list.
  const first =
    identity === null || identity.joined === true || identity.origin !== undefined ? null : identity;
  const wasCreatedAs = (clusterName: string): boolean =>
    first !== null && first.clusterId === clusterIdOf({ clusterName, members: first.members });
  const former = own.formerClusterName;
  if (
    former !== undefined &&
    (note.clusterName === undefined ? wasCreatedAs(former) : note.clusterName === former)
  )
    return null;
  const { clusterName: name, list } = note;
  if (name === undefined) {
    // The first format of notes has no name, and nothing that tells the volume from a copy.
    if (first === null || wasCreatedAs(own.clusterName)) return null;
    // A directory that was copied or mounted by itself has no note either.
    if (own.isStrict === true && !isVouchedFor && !wasCreatedAs(''))
      return { why: 'the directory was created with another clusterName', isCertain: true };
    if (own.hasNames)
      return {
        why: 'the directory was created with other settings or another clusterName',
        isCertain: false,
      };
    const known = [...first.members.map(({ peerAddress }) => peerAddress), note.peerAddress ?? ''];
    const why = 'the directory was created with another clusterName and other addresses';
    if (isApart(known)) return { why, isCertain: isCurrent };
    // Such a note does not record a change of the name.
    return wasCreatedAs('')
      ? null
      : { why: 'the directory was created with another clusterName', isCertain: false };
  }
  if (name === own.clusterName) {
    const isDoubtful = name === '' && isCurrent && isApart(list);
    return isDoubtful
      ? { why: `the directory's replica runs with the cluster list ${list!.join(',')}`, isCertain: false }
      : null;
  }
  const why = `the directory has ${nameText(name)}, but this replica has ${nameText(own.clusterName)}`;
  if (name !== '' && (note.isStrict === true || own.isStrict === true)) return { why, isCertain: true };
  // Without two lists to compare, a cluster that gets its first name, or takes that back, looks the same as a stranger.
  const mayBeRenamed = name === '' || (own.clusterName === '' && note.wasUnnamed === true);
  if (mayBeRenamed && !isApart(list))
    return own.hasNames || list === undefined || name !== '' ? { why, isCertain: false } : null;
  // A copy becomes a cluster of its own. The name that the data was created with proves nothing: it may have been given up.
  return { why, isCertain: isCurrent || note.volume === mark };
}

function nameText(name: string): string {
  return name === '' ? 'no clusterName' : `the clusterName ${JSON.stringify(name)}`;
}
