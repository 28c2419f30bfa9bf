// Whether a volume belongs to the cluster that a replica's settings describe. A replica runs whatever directory it finds, and
// its list may change completely, so only the cluster's name keeps two programs with the same `dataDir` apart.
import { acceptedNames, nameText, otherDirectory, otherNameIn } from '../../start/cluster-name.ts';
import type { Placement } from './placement.ts';
import { hasData } from './slot-choice.ts';
import type { Note, SlotState } from './volume.ts';
import type { VolumeFiles } from './volume-files.ts';

type Own = Pick<Placement, 'clusterName' | 'formerClusterName' | 'hasNames' | 'list'>;

/** Returns the fields of a note by which later replicas recognize its cluster. */
export function noteOfCluster({ clusterName, hasNames, list }: Own): Note {
  return { clusterName, list: hasNames ? undefined : list };
}

/**
 * Refuses a volume whose data has neither the replica's name nor its former one. Returns a warning if the data may belong to
 * another cluster although the names agree.
 *
 * @throws CordwoodError `WRONG_CLUSTER`
 */
export function refuseOtherCluster(
  slots: readonly SlotState[],
  own: Own,
  files: Pick<VolumeFiles, 'directoryOf'>,
): string | null {
  const filled = slots.filter(hasData);
  for (const state of filled) {
    const other = otherNameOf(state, slots, own);
    if (other !== null) throw otherDirectory(files.directoryOf(state.slot), other, own);
  }
  if (own.clusterName !== '' || own.hasNames) return null;
  const apart = filled.find(
    ({ isCurrent, note }) => isCurrent && note.list?.some((address) => own.list.includes(address)) === false,
  );
  if (apart === undefined) return null;
  return (
    `this replica uses the data in ${files.directoryOf(apart.slot)}, although the directory's replica runs with the ` +
    `cluster list ${apart.note.list!.join(',')}. If the data belongs to another cluster, stop this replica, and ` +
    'give each cluster a dataDir and a clusterName of its own'
  );
}

/** Describes the name of a slot's data if the replica may not use it; otherwise null. */
function otherNameOf({ identity, note }: SlotState, slots: readonly SlotState[], own: Own): string | null {
  // A slot that has lost its note, or was unused when the cluster got its first name, must not stop all replicas.
  const isVouchedFor = slots.some(
    (other) =>
      other.note.clusterName === own.clusterName && other.identity?.clusterId === identity?.clusterId,
  );
  const { clusterName: name } = note;
  if (isVouchedFor && (name ?? '') === '') return null;
  // The note comes first, because it also names a slot that has no identity yet, and because 0.14.0 renames only there.
  if (name !== undefined) return acceptedNames(own).includes(name) ? null : nameText(name);
  return identity === null ? null : otherNameIn(identity, own);
}
