import {
  beganEmpty,
  type Extent,
  isSuccession,
  listExtents,
  originIn,
} from '../../../backup/choose-history.ts';
import {
  type History,
  listHistories,
  numberOf,
  Origins,
  Relation,
  Sources,
} from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import { describeRestore, type RestoreLayout } from './restore-advice.ts';

/** Where the data of a new history comes from. */
export interface Descent {
  /** Null if no history has it. */
  readonly parent: History | null;
  /** Whether an operator has chosen it, with `restore` or `recover`. */
  readonly isChosen: boolean;
}

/**
 * Records the relation of a new history to each of the others. The history gets no base until that is
 * complete.
 */
export async function recordOrigins(
  repository: Repository,
  history: History,
  { parent, isChosen }: Descent,
): Promise<void> {
  const extents = await listExtents(repository);
  const ownLine = extents.filter((extent) => extent.history.line === history.line);
  const relationTo = (other: Extent): number => {
    if (other.history.name === parent?.name) return Relation.descends;
    if (ownLine.includes(other) || (isChosen && beganEmpty(other))) return Relation.replaces;
    if (isChosen) return Relation.unrelated;
    if (ownLine.length === 0) return Relation.lacks;
    // The records of a line must outlast its first history, which expires.
    const inherited = originIn(ownLine.at(-1)!, other);
    return inherited?.seenMs === other.seenMs ? inherited.relation : Relation.unrelated;
  };
  for (const other of extents) {
    const origin = { other: numberOf(other.history), relation: relationTo(other), seenMs: other.seenMs };
    await repository.put(Origins.nameOf(history, origin), new Uint8Array(0));
  }
}

/** Resolves to what an operator must know of the other lines beside `history`; to null if there is nothing. */
export async function describeOthers(
  repository: Repository,
  history: History,
  layout: RestoreLayout,
): Promise<string | null> {
  if ((await listHistories(repository)).every(({ line }) => line === history.line)) return null;
  const extents = await listExtents(repository);
  const own = extents.find((extent) => extent.history.name === history.name);
  if (own === undefined) return null;
  const others = extents.filter((other) => {
    const origin = originIn(own, other);
    const isReplaced = origin !== undefined && isSuccession(origin) && other.seenMs <= origin.seenMs;
    return other.history.line !== history.line && !isReplaced;
  });
  if (others.length === 0) return null;
  const lacked = others.filter((other) => originIn(own, other)?.relation === Relation.lacks);
  if (lacked.length > 0) {
    // With --voters, the restore moves the old slots aside itself.
    const steps = `stop all nodes, ${layout.voters === undefined ? 'move their data directories aside, ' : ''}and run`;
    const newer = await writtenByOwnNodes(repository, history, lacked);
    if (newer.length === 0)
      return `this cluster began empty, but ${describeRestore(repository, lacked, layout, `If all disks were lost, ${steps}`)}`;
    return (
      'this cluster was started from an older copy of its data directories, and lacks the newer writes in its backup. ' +
      describeRestore(
        repository,
        newer,
        layout,
        `To restore those writes and discard the writes made since this start, ${steps}`,
      )
    );
  }
  return (
    `${repository.shown} also holds the backup of a copy or of another cluster ` +
    `(${others.at(-1)!.history.name}), so a restore of this cluster may need ` +
    `--history ${history.name}. Give each cluster its own backup path`
  );
}

/** Selects the histories that a data directory of `own` has also written. A copy of a directory keeps its incarnation. */
async function writtenByOwnNodes(
  repository: Repository,
  own: History,
  others: readonly Extent[],
): Promise<Extent[]> {
  const incarnations = new Set((await Sources.all(repository, own)).map(({ incarnation }) => incarnation));
  const found: Extent[] = [];
  for (const other of others)
    if (
      (await Sources.all(repository, other.history)).some(({ incarnation }) => incarnations.has(incarnation))
    )
      found.push(other);
  return found;
}
