import { CordwoodError } from '../../../../protocol/errors.ts';
import { partsOfBase, readBase } from '../../../backup/images.ts';
import { hasCommands, hasDigests, partsOfPiece } from '../../../backup/log-pieces.ts';
import { type Base, type History, Parts, type Piece, Pieces } from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import type { Index } from '../../../core/types.ts';

/** Fetching a piece takes as long as fetching this much of a base, however small the piece is. */
const MIN_PIECE_WEIGHT = 64 << 10;

/**
 * The restore cost of a byte of log, in bytes of a base. A new base is due when the log costs as much as the
 * base, that is, at a third of its size. A restore then takes no longer than one from a file: a file is read
 * two more times, but the log is written, checked and replayed at little more than half the speed of a base.
 */
export const LOG_BYTE_WEIGHT = 3;
/** Log below this weight is replayed in seconds, however small the base is. */
export const MIN_WEIGHT_FOR_BASE: number = 128 << 20;

/**
 * Returns what a piece adds to the time of a restore, in bytes of a base. The pieces of an idle cluster add
 * nothing.
 */
export function weightOf(piece: Piece): number {
  return hasCommands(piece) || hasDigests(piece)
    ? Math.max(LOG_BYTE_WEIGHT * piece.bytes, MIN_PIECE_WEIGHT)
    : 0;
}

/**
 * Checks that the objects for a restore of `lastIndex` are there, which a bucket's own rules for expiry may have deleted,
 * and that the present key is enough. Resolves to the weight of the pieces after `base`, or to why a new base is needed.
 */
export async function checkRestorable(
  repository: Repository,
  history: History,
  base: Base,
  lastIndex: Index,
): Promise<number | string> {
  try {
    const { about, parts } = await readBase(repository, history, base);
    if (about.keyId !== repository.keyId) return 'the encryption key has changed';
    const { takenMs, writer, kind } = partsOfBase(base);
    let found = 0;
    for await (const part of parts === 0 ? [] : Parts.list(repository, history, takenMs)) {
      if (part.takenMs > takenMs) break;
      if (part.writer === writer && part.kind === kind) found++;
    }
    if (found < parts) return 'parts of the last base snapshot are missing';
  } catch (error) {
    if (!CordwoodError.is(error) || (error.code !== 'WRONG_KEY' && error.code !== 'BACKUP_DAMAGED'))
      throw error;
    return error.message;
  }
  let reached = base.index;
  let weight = 0;
  const unseen = new Set<string>();
  for await (const piece of Pieces.list(repository, history, base.index + 1)) {
    if (piece.first <= reached + 1) reached = piece.index;
    weight += weightOf(piece);
    if (piece.index <= lastIndex) for (const name of partsOfPiece(history, piece)) unseen.add(name);
  }
  if (unseen.size > 0)
    for await (const name of Pieces.names(repository, history, base.index + 1, lastIndex + 1))
      unseen.delete(name);
  if (unseen.size > 0) return 'parts of the log are missing';
  return reached < lastIndex ? `entry ${reached + 1} is missing` : weight;
}
