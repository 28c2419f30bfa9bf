import { readdirSync } from 'node:fs';
import path from 'node:path';
import { LOG_DIRECTORY, SNAPSHOT_DIRECTORY } from '../../../log/directory-layout.ts';
import { unusable } from '../../../log/directory/data-directory.ts';
import { IDENTITY_FILE } from '../../../log/directory/identity.ts';
import { UNFINISHED } from '../../../log/directory/new-directory.ts';

export interface StoredData {
  /** The directories that have the identity of a node. */
  readonly identified: string[];
  /** The directories that have a log or a snapshot, but no identity. */
  readonly unidentified: string[];
}

/**
 * Examines the directory of a node, and the slots of replicas in it.
 *
 * @throws CordwoodError if no identity was found and a directory cannot be read, because that one may have the data
 */
export function findStoredData(dataDir: string): StoredData {
  const errors: unknown[] = [];
  const namesIn = (directory: string): string[] => {
    try {
      return readdirSync(directory);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') errors.push(unusable(error, directory));
      return [];
    }
  };
  const found: StoredData = { identified: [], unidentified: [] };
  for (const slot of ['', ...namesIn(dataDir).filter((name) => /^\d+$/.test(name))]) {
    const directory = path.join(dataDir, slot);
    const names = namesIn(directory);
    const hasFiles = (folder: string): boolean => namesIn(path.join(directory, folder)).length > 0;
    if (names.includes(IDENTITY_FILE)) found.identified.push(directory);
    else if (!names.includes(UNFINISHED) && [LOG_DIRECTORY, SNAPSHOT_DIRECTORY].some(hasFiles))
      found.unidentified.push(directory);
  }
  if (found.identified.length === 0 && errors.length > 0) throw errors[0];
  return found;
}
