/**
 * Windows and SMB shares refuse to rename over, move or remove a file while another process has it open. Virus scanners
 * open each new file for a moment, and replicas read each other's files, so the refusal is no failure of the disk.
 */
import fs from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { diskErrorCode } from './disk-error.ts';

const INTERVAL_MS = 20;
/** For a thread that has other work, and for one that waits without blocking. */
const BLOCKING_TIMEOUT_MS = 500;
const TIMEOUT_MS = 5_000;

const sleeper = new Int32Array(new SharedArrayBuffer(4));

export function isSharingViolation(error: unknown): boolean {
  const code = diskErrorCode(error);
  return code === 'EBUSY' || (process.platform === 'win32' && (code === 'EPERM' || code === 'EACCES'));
}

/** Retries a change of a name while the file is in use. Blocks the thread meanwhile. */
export function whenUnshared(change: () => void, timeoutMs: number = BLOCKING_TIMEOUT_MS): void {
  for (let waitedMs = 0; ; waitedMs += INTERVAL_MS) {
    try {
      change();
      return;
    } catch (error) {
      if (!isSharingViolation(error) || waitedMs >= timeoutMs) throw error;
    }
    Atomics.wait(sleeper, 0, 0, INTERVAL_MS);
  }
}

/** Renames a file or directory, and retries while either name is in use. */
export async function renameWhenUnshared(from: string, to: string): Promise<void> {
  for (let waitedMs = 0; ; waitedMs += INTERVAL_MS) {
    try {
      await fs.promises.rename(from, to);
      return;
    } catch (error) {
      if (!isSharingViolation(error) || waitedMs >= TIMEOUT_MS) throw error;
    }
    await pause(INTERVAL_MS);
  }
}
