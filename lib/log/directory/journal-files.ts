import { hasJournal, ownerOf } from '../directory-layout.ts';
import { type Disk, replaceSmallFile } from '../disk/disk.ts';
import type { LogEvents, LogStore } from '../log-store.ts';
import { IDENTITY_FILE, readIdentity } from './identity.ts';
import { type SalvagedJournal, salvageJournal } from './salvage-log.ts';

/** The directory of a removed node is kept beside that of its successor, under the same name with this ending. */
export const REMOVED_SUFFIX = '.removed';
/** A file in the removed node's directory: its successor has dealt with the journal. */
const INHERITED_FILE = 'inherited';

/** The place of a node's journal (journal-format.ts). */
export interface JournalFiles {
  exists(): boolean;
  /** See `hasJournalMark`. */
  readonly hadMark?: boolean;
  /** Opens the journal, or creates an empty one if there is none. */
  open(events: LogEvents): Promise<LogStore>;
  /** See `inheritedJournal`. */
  inherited?(): InheritedJournal | null;
}

/** The journal of a removed node, which may have changes that no member has. */
export interface InheritedJournal {
  readonly path: string;
  read(): SalvagedJournal;
  /** Durably records that the successor needs this journal no more. */
  finish(): void;
}

/** Returns the journal that the node in `directory` inherits; null if there is none, or it is finished. */
export function inheritedJournal(disk: Disk, directory: string, clusterId: string): InheritedJournal | null {
  const path = directory + REMOVED_SUFFIX;
  if (!hasJournal(disk, path) || !disk.exists(`${path}/${IDENTITY_FILE}`)) return null;
  if (disk.exists(`${path}/${INHERITED_FILE}`)) return null;
  const identity = readIdentity(disk, path);
  if (identity.clusterId !== clusterId) return null;
  return {
    path,
    read: () => salvageJournal(disk, path, ownerOf(identity))!,
    finish: () => replaceSmallFile(disk, path, INHERITED_FILE, new Uint8Array(0)),
  };
}
