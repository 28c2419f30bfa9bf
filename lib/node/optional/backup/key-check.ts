import { CordwoodError } from '../../../../protocol/errors.ts';
import { readBase } from '../../../backup/images.ts';
import { type Base, Bases, type History } from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';

const NEW_PATH_ADVICE = 'To continue without that key, set --backup-to to another path';

/**
 * Refuses a node that has none of the keys of the latest of `histories`, which are its cluster's. It would ship all data in
 * plain text, or under a key that nobody knows to keep. One that has only the older key of a rotation passes.
 *
 * @throws CordwoodError `WRONG_KEY`
 */
export async function checkKeys(repository: Repository, histories: readonly History[]): Promise<void> {
  for (const history of histories.toReversed()) {
    if (!history.isEncrypted) return;
    const lacks = `the backup of this cluster in ${repository.shown} is encrypted, and this node`;
    if (repository.keyId === null)
      throw new CordwoodError(
        'WRONG_KEY',
        `${lacks} has no key, so it uploads nothing. Start it with --backup-key-file. ${NEW_PATH_ADVICE}`,
      );
    const bases = await Bases.all(repository, history);
    for (const base of bases.toReversed()) if (await hasKeyOf(repository, history, base)) return;
    if (bases.length > 0)
      throw new CordwoodError(
        'WRONG_KEY',
        `${lacks} has none of the backup's keys, so it uploads nothing. Add ` +
          `the key to the node's key file, and restart the node. ${NEW_PATH_ADVICE}`,
      );
  }
}

export async function hasKeyOf(repository: Repository, history: History, base: Base): Promise<boolean> {
  try {
    await readBase(repository, history, base);
  } catch (error) {
    if (!CordwoodError.is(error)) throw error;
    if (error.code === 'WRONG_KEY') return false;
    // A damaged base is no key problem: a new base replaces it.
    if (error.code !== 'BACKUP_DAMAGED') throw error;
  }
  return true;
}
