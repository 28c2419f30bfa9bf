import { readFileSync } from 'node:fs';
import { messageOf } from '../../protocol/errors.ts';

/** A server with the default limits needs this many files, with those of its node. */
const USUAL_FILES = 10_320;
const SHARE_FOR_PAGES = 1 / 8;
/** There are never more page files. */
const MAX_PAGE_FILES = 4096;

/** How many files and sockets this process may have open; Infinity if the system has no file that says so. */
export function maxOpenFiles(): number {
  let limits: string;
  try {
    limits = readFileSync('/proc/self/limits', 'latin1');
  } catch {
    return Infinity;
  }
  const soft = Number(/^Max open files +(\d+)/m.exec(limits)?.[1]);
  return soft > 0 ? soft : Infinity;
}

/**
 * Whether an error says that no file descriptor was free. An error of a thread or of its start has the system's code only
 * in its message. A quoted path does not count, because it may contain any text.
 */
export function lackedDescriptors(error: unknown): boolean {
  return /\bE[MN]FILE\b/.test(messageOf(error).replace(/ '[^']*'/g, ''));
}

/** How many page files a node may keep open beyond the few that it always may. Opening one for each read costs a third of the speed. */
export function morePageFiles(maxFiles: number): number {
  if (maxFiles === Infinity) return 0;
  return Math.min(Math.max(Math.floor(SHARE_FOR_PAGES * (maxFiles - USUAL_FILES)), 0), MAX_PAGE_FILES);
}
