import { posix } from 'node:path';
import type { Index, Term } from '../../core/types.ts';
import { JOURNAL_DIRECTORY, PAGE_DIRECTORY } from '../directory-layout.ts';
import { unreadable } from '../disk/disk-error.ts';
import { type Disk, readAt, withFile, writeFully } from '../disk/disk.ts';
import { decodeCheckedLine, encodeCheckedLine } from '../parity/checked-file.ts';

/**
 * Records how far a log had advanced, in a directory that may be copied or mounted separately from that log.
 * The mark of a node's log is in `pages/`, and also identifies the owner of the page files. The mark of its
 * journal is in the data directory.
 */
export interface AgeMark {
  /** See `ownerOf`. */
  readonly owner: number;
  readonly term: Term;
  /** An entry that was committed, and durable in the node's log. */
  readonly index: Index;
}

const FORMAT = 1;
/** The file has a fixed size within one sector, so that it can be overwritten in place. */
const BYTES = 128;

/** `path` is the directory that has `log/`. */
export function ageMarkPath(path: string, isJournal = false): string {
  return isJournal ? `${posix.dirname(path)}/journal-mark` : `${path}/${PAGE_DIRECTORY}/owner`;
}

/** Whether a data directory has had a journal, and no operator has given that up. A mark that cannot be read counts. */
export function hasJournalMark(disk: Disk, dataPath: string, owner: number): boolean {
  const found = read(disk, ageMarkPath(`${dataPath}/${JOURNAL_DIRECTORY}`, true));
  return typeof found === 'string' || found?.owner === owner;
}

/** Returns null if the file is missing or damaged. Then it proves nothing. */
export function readAgeMark(disk: Disk, path: string): AgeMark | null {
  const found = read(disk, path);
  return typeof found === 'string' ? null : found;
}

/** Returns an error message if the disk cannot read the file, and null if the file is missing or damaged. */
function read(disk: Disk, path: string): AgeMark | string | null {
  if (!disk.exists(path)) return null;
  try {
    const bytes = withFile(disk, disk.open(path, 'read'), (fd) => readAt(disk, fd, 0, BYTES));
    const found = decodeCheckedLine(bytes) as (AgeMark & { readonly format: unknown }) | undefined;
    return found?.format === FORMAT ? found : null;
  } catch (error) {
    return unreadable(error);
  }
}

/**
 * The mark is not synced, because appends would wait for that. A power cut leaves an older mark, which is
 * still true.
 */
export function writeAgeMark(disk: Disk, path: string, { owner, term, index }: AgeMark): void {
  const bytes = Buffer.alloc(BYTES, '\n');
  bytes.set(encodeCheckedLine({ format: FORMAT, owner, term, index }));
  withFile(disk, disk.open(path, disk.exists(path) ? 'write' : 'create'), (fd) =>
    writeFully(disk, fd, [bytes], 0),
  );
}

export function describeForeignPages(dataPath: string): string {
  return (
    `${dataPath}/${PAGE_DIRECTORY} belongs to another node. Mount or copy this ` +
    "node's own page directory, and start the node again. If you are sure that " +
    `these page files belong to this node, delete ${ageMarkPath(dataPath)}`
  );
}
