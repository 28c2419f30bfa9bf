import {
  beganEmpty,
  currentOf,
  type Extent,
  isSuccession,
  listExtents,
  listText,
  originIn,
} from '../../backup/choose-history.ts';
import { type History, listHistories, numberOf, Origins, Relation } from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import { shellCommand } from '../../util/text.ts';

/** Where the data of a new history comes from. */
export interface Descent {
  /** Null if no history has it. */
  readonly parent: History | null;
  /** Whether an operator has chosen it, with `restore` or `recover`. */
  readonly isChosen: boolean;
}

/** Records what a new history is to each of the others. It has no base before that is complete. */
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
  voters: number | undefined,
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
  if (lacked.length > 0)
    return `this cluster began empty, but ${describeRestore(repository, lacked, voters, 'stop all nodes, and run')}`;
  return (
    `${repository.shown} also holds the backup of a copy or of another cluster (${others.at(-1)!.history.name}), so a restore ` +
    `of this one may need --history ${history.name}. Give each cluster a path of its own`
  );
}

/** Names the data in `extents`, and the command that restores it. `voters` is set for replicas that share a volume. */
export function describeRestore(
  { keyId, shown, url }: Repository,
  extents: readonly Extent[],
  voters: number | undefined,
  verb = 'run',
): string {
  const current = currentOf(extents);
  const name = current.length === 1 ? current[0]!.history.name : 'NAME';
  const nodes = voters === undefined ? ['--cluster', 'LIST', '--id', 'N'] : ['--voters', voters];
  const key = keyId === null ? [] : ['--backup-key-file', 'FILE'];
  const command = shellCommand(
    'cordwood',
    'restore',
    url,
    ...key,
    '--history',
    name,
    ...nodes,
    '--data',
    'DIR',
    '--paused',
  );
  return (
    `${shown} has a backup with data: ${listText(current)}. If all disks were lost, ${verb}: ${command}. ` +
    "If that data is not wanted here, give this cluster's backup another path"
  );
}
