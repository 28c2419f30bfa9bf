import { type FlowJobs, type FlowPiece, type NewJob, PAGE_JOBS } from '../state/calls.ts';

/* Cuts what is too much for one command into pieces. */

/** So many characters fit into a request of 4 MiB, whatever they are. */
const PIECE_SIZE = 1 << 20;

export function* piecesOf<T>(
  items: Iterable<T>,
  sizeOf: (item: T) => number,
): Generator<T[], void, undefined> {
  let piece: T[] = [];
  let size = 0;
  for (const item of items) {
    const itemSize = sizeOf(item);
    if (piece.length >= PAGE_JOBS || (piece.length > 0 && size + itemSize > PIECE_SIZE)) {
      yield piece;
      [piece, size] = [[], 0];
    }
    piece.push(item);
    size += itemSize;
  }
  if (piece.length > 0) yield piece;
}

/** A placement repeats some of the options, and a piece of a flow repeats the keys of parents. */
export function sizeOfJob([id, name, data, options, , placement]: NewJob): number {
  const parentSize =
    placement?.parent === undefined ? 0 : placement.parent.queueKey.length + placement.parent.id.length;
  return (
    (id?.length ?? 0) +
    name.length +
    data.length +
    options.length * (placement === null ? 1 : 2) +
    2 * parentSize
  );
}

export function flowPieces(jobs: FlowJobs): FlowPiece[] {
  const pieces = [...piecesOf(jobs, ([queue, job]) => queue.length + sizeOfJob(job))];
  const parentKeys = (piece: FlowJobs): string[] =>
    piece.flatMap(([, job]) => (job[5]?.parent ? `${job[5].parent.queueKey}:${job[5].parent.id}` : []));
  const lastPieceOf = new Map(
    pieces.flatMap((piece, at) => parentKeys(piece).map((key) => [key, at] as const)),
  );
  return pieces.map((piece, at) => {
    const keys = new Set([...piece.map(([queue, [id]]) => `${queue}:${id}`), ...parentKeys(piece)]);
    return [piece, [...keys].filter((key) => (lastPieceOf.get(key) ?? at) > at)];
  });
}
