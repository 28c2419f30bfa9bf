// Whether a volume belongs to the cluster that a replica's settings describe. A replica runs whatever directory it finds, and
// its list may change completely, so two programs with the same `dataDir` would otherwise serve each other's data.
import { CordwoodError } from '../../../protocol/errors.ts';
import { clusterIdOf } from '../peers/cluster-list.ts';
import type { Placement } from './placement.ts';
import { hasData } from './slot-choice.ts';
import type { Note, SlotState } from './volume.ts';
import type { VolumeFiles } from './volume-files.ts';

type Own = Pick<Placement, 'clusterName' | 'hasNames' | 'list'>;
type Files = Pick<VolumeFiles, 'directoryOf' | 'mark'>;

/** Returns the fields of a note by which later replicas recognize its cluster. */
export function noteOfCluster({ clusterName, hasNames, list }: Own, { mark }: Files): Note {
  return { clusterName, list: hasNames ? undefined : list, volume: mark };
}

/**
 * Refuses a volume with the data of another cluster.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export function refuseOtherCluster(slots: readonly SlotState[], own: Own, files: Files): void {
  for (const state of slots.filter(hasData)) {
    const why = whyOther(state, own, files);
    if (why === null) continue;
    throw new CordwoodError(
      'WRONG_CLUSTER',
      `${files.directoryOf(state.slot)} belongs to another cluster: ${why}. Give each cluster a dataDir of its own`,
    );
  }
}

function whyOther({ identity, isCurrent, note }: SlotState, own: Own, { mark }: Files): string | null {
  // A copy of a volume becomes a cluster of its own, whatever it is called.
  if (note.volume !== undefined && mark !== undefined && note.volume !== mark && !isCurrent) return null;
  const isApart = (list: readonly string[] | undefined): boolean =>
    list !== undefined && !own.hasNames && !list.some((address) => own.list.includes(address));
  const { clusterName: name, list } = note;
  if (name === undefined) {
    // Notes of earlier versions have no name, but the id of a cluster is made of its name and its first list.
    if (identity === null || identity.joined === true || identity.origin !== undefined) return null;
    const { clusterId, members } = identity;
    const isOfName = clusterId === clusterIdOf({ clusterName: own.clusterName, members });
    const known = [...members.map(({ peerAddress }) => peerAddress), note.peerAddress ?? ''];
    return !isOfName && isApart(known) ? 'it was created with another clusterName and other addresses' : null;
  }
  if (name === own.clusterName)
    return name === '' && isCurrent && isApart(list)
      ? `its replica runs with the list ${list!.join(',')}. To change all addresses at once, stop all replicas first`
      : null;
  // A cluster may get a name later, or lose it.
  if ((name === '' || own.clusterName === '') && !isApart(list)) return null;
  return `it has ${nameText(name)}, and this replica ${nameText(own.clusterName)}`;
}

function nameText(name: string): string {
  return name === '' ? 'no clusterName' : `the clusterName ${JSON.stringify(name)}`;
}
