import type { BackupFile } from '../../log/snapshots/backup-file.ts';
import { counted } from '../../util/text.ts';

/** Names what a backup file lacks; null if it has everything. */
export function describeGaps(backup: BackupFile): string | null {
  const entries = describeLostEntries(backup);
  if (backup.gaps === 0) return entries;
  const data = `data that could not be read when the backup was made (${counted(backup.gaps, 'gap')})`;
  return entries === null ? data : `${data}, and ${entries}`;
}

/** Names the damaged entries that were left out of a backup's log; null if it has all up to `through`. */
export function describeLostEntries({ lostEntries }: BackupFile, through: number = Infinity): string | null {
  if (!lostEntries?.ranges.some(({ first }) => first <= through)) return null;
  const { count, ranges } = lostEntries;
  const names = ranges.map(({ first, last }) => (first === last ? `${first}` : `${first} to ${last}`));
  if (ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0) < count) names.push('and more');
  return `${counted(count, 'damaged entry', 'damaged entries')} of its log (${names.join(', ')})`;
}

export const WITHOUT_ENTRIES =
  'any key may be missing an update, and later commands may have different results when replayed';
