import fs from 'node:fs';
import { Readable } from 'node:stream';
import { BackupFile } from '../../log/snapshots/backup-file.ts';
import { describeState, type StateDescription } from '../../machine/sessions/state-snapshot.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { ProgressDisk } from './progress-disk.ts';

/** A backup that has been read from its first byte to its last. */
export interface CheckedBackup {
  readonly backup: BackupFile;
  readonly state: StateDescription;
}

/** Throws if any part of the backup is damaged. The caller closes it. */
export function openBackup(disk: ProgressDisk, file: string): Promise<CheckedBackup> {
  const size = fs.statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  return disk.during(`checking ${file}`, 2 * size, () => readBackup(disk, file));
}

async function readBackup(disk: ProgressDisk, file: string): Promise<CheckedBackup> {
  const opened = BackupFile.open(disk, file);
  try {
    const state = await describeState(Readable.from(opened.content()));
    if (state.appliedIndex !== opened.meta.index)
      throw new CordwoodError(
        'SNAPSHOT_DAMAGED',
        `${file} is damaged: its state and its header have different log indexes. Use another backup`,
      );
    return { backup: opened, state };
  } catch (error) {
    opened.close();
    throw error;
  }
}
