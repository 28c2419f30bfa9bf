import fs from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { LOG_DIRECTORY } from '../engine/open-log-files.ts';
import { hasNumber, startOf } from './process-mark.ts';
import type { LockNote } from './lock-note.ts';
import { VOTE_FILE } from '../recovery/vote-file.ts';

/** A node that serves clients writes more often than this. */
const WATCH_MS = 1_000;
const WATCH_STEP_MS = 100;

/**
 * Whether a node of version 0.1.0 still uses a directory in which it has left its process id; such a node makes no
 * claim. After a crash the id stays, and may belong to another process by now.
 */
export async function isUsedByEarlierVersion(directory: string, note: LockNote): Promise<boolean> {
  if (process.platform !== 'linux') return isWriter(note);
  // A container may number processes differently, so the only evidence is the process's effect on the files.
  return hasFilesOpen(directory, note.pid) || (await isWrittenTo(directory));
}

/** Whether the process may have written the note: not if it started after that. */
function isWriter({ pid, writtenMs }: LockNote): boolean {
  if (pid === process.pid || !hasNumber(pid)) return false;
  const started = Date.parse(startOf(pid) ?? '');
  return Number.isNaN(started) || started <= writtenMs;
}

function hasFilesOpen(directory: string, pid: number): boolean {
  if (pid === process.pid) return false;
  const open = `/proc/${pid}/fd`;
  let names: string[];
  try {
    names = fs.readdirSync(open);
  } catch {
    // There is no such process, or it belongs to another user.
    return false;
  }
  const files = new Set(filesOf(directory).map(idOf));
  return names.some((name) => {
    const id = idOf(`${open}/${name}`);
    return id !== null && files.has(id);
  });
}

async function isWrittenTo(directory: string): Promise<boolean> {
  const before = lastWrite(directory);
  for (let waited = 0; waited < WATCH_MS; waited += WATCH_STEP_MS) {
    await pause(WATCH_STEP_MS);
    if (lastWrite(directory) !== before) return true;
  }
  return false;
}

function lastWrite(directory: string): string {
  return filesOf(directory)
    .map((file) => `${file} ${String(fs.statSync(file, { bigint: true, throwIfNoEntry: false })?.mtimeNs)}`)
    .join();
}

function filesOf(directory: string): string[] {
  const log = `${directory}/${LOG_DIRECTORY}`;
  const segments = fs.existsSync(log) ? fs.readdirSync(log).map((name) => `${log}/${name}`) : [];
  return [`${directory}/${VOTE_FILE}`, ...segments];
}

function idOf(file: string): string | null {
  try {
    const { dev, ino } = fs.statSync(file, { bigint: true });
    return `${dev.toString()}:${ino.toString()}`;
  } catch {
    return null;
  }
}
