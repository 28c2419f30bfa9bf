import type { Index, Term } from '../../core/types.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import { type Disk, readAt, withFile, writeFully } from '../disk/disk.ts';
import { decodeCheckedLine, encodeCheckedLine } from '../parity/checked-file.ts';

/** Whose page files these are, and how far that node had come. `pages/` may be a volume of its own, and get mixed up. */
export interface PageOwner {
  /** See `ownerOf`. */
  readonly owner: number;
  readonly term: Term;
  /** An entry that was committed, and durable in the node's log. */
  readonly index: Index;
}

const FORMAT = 1;
/** The file has a fixed size within one sector, so that it can be overwritten in place. */
const BYTES = 128;

export function pageOwnerPath(dataPath: string): string {
  return `${dataPath}/${PAGE_DIRECTORY}/owner`;
}

/** Returns null if the file is missing, as earlier versions leave it, or damaged. Then it proves nothing. */
export function readPageOwner(disk: Disk, dataPath: string): PageOwner | null {
  const path = pageOwnerPath(dataPath);
  if (!disk.exists(path)) return null;
  try {
    const bytes = withFile(disk, disk.open(path, 'read'), (fd) => readAt(disk, fd, 0, BYTES));
    const found = decodeCheckedLine(bytes) as (PageOwner & { readonly format: unknown }) | undefined;
    return found?.format === FORMAT ? found : null;
  } catch (error) {
    if (diskErrorCode(error) !== 'EIO') throw error;
    return null;
  }
}

/** It is not synced, because appends would wait for that. What a power cut leaves is older, and so still true. */
export function writePageOwner(disk: Disk, dataPath: string, { owner, term, index }: PageOwner): void {
  const path = pageOwnerPath(dataPath);
  const bytes = Buffer.alloc(BYTES, '\n');
  bytes.set(encodeCheckedLine({ format: FORMAT, owner, term, index }));
  withFile(disk, disk.open(path, disk.exists(path) ? 'write' : 'create'), (fd) => writeFully(disk, fd, [bytes], 0));
}

export function describeForeignPages(dataPath: string): string {
  return (
    `${dataPath}/${PAGE_DIRECTORY} belongs to another node. Mount or copy this node's own, and start it again. ` +
    `If you are sure that these are its page files, delete ${pageOwnerPath(dataPath)}`
  );
}
