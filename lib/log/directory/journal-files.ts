import { hasJournal, ownerOf } from '../directory-layout.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, readSmallFile, replaceSmallFile } from '../disk/disk.ts';
import type { LogEvents, LogStore } from '../log-store.ts';
import { IDENTITY_FILE, readIdentity } from './identity.ts';
import type { LeavingMark } from './leaving-mark.ts';
import { type SalvagedJournal, salvageJournal } from './salvage-log.ts';

/** The directory of a removed node is kept beside that of its successor, under the same name with this ending. */
export const REMOVED_SUFFIX = '.removed';
/** A file in the removed node's directory: its successor has dealt with the journal. */
const INHERITED_FILE = 'inherited';
const GAP_FILE = 'journal-gap';

/** The place of a node's journal (journal-format.ts). */
export interface JournalFiles {
  exists(): boolean;
  /** See `hasJournalMark`. */
  readonly hadMark?: boolean;
  readonly gap?: JournalGap;
  /** @internal */
  readonly leaving?: LeavingMark;
  /** See `UnreadJournals`. */
  readonly unread?: { add(): void; list(): InheritedJournal[] };
  /** Opens the journal, or creates an empty one if there is none. */
  open(events: LogEvents): Promise<LogStore>;
  /** See `inheritedJournal`. */
  inherited?(): InheritedJournal | null;
}

/**
 * A number that identifies the last time that the node continued without a part of its journal. Neither call
 * throws.
 */
export interface JournalGap {
  read(): number | null;
  write(gap: number): void;
}

export function journalGap(disk: Disk, directory: string): JournalGap {
  const path = `${directory}/${GAP_FILE}`;
  return {
    read: () => {
      try {
        return disk.exists(path) ? Number(Buffer.from(readSmallFile(disk, path, 16)).toString()) : null;
      } catch {
        // A file that cannot be read still shows that there was a gap. Any other number keeps the earlier replicas open.
        return 0;
      }
    },
    write: (gap) => void attempt(() => replaceSmallFile(disk, directory, GAP_FILE, Buffer.from(`${gap}\n`))),
  };
}

/** The journal of a removed node, which may have changes that no member has. */
export interface InheritedJournal {
  readonly path: string;
  /** Set if it is instead an earlier journal of this node, see `UnreadJournals`. */
  readonly isOwn?: boolean;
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
