import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { LOG_DIRECTORY } from '../directory-layout.ts';
import type { LogDamage, LogSlice, LogStore } from '../log-store.ts';

/**
 * Called after a read from the entry `from` on has failed with `error`. Resolves to that single entry if
 * `fetchEntry` can supply it. Otherwise it reports damage in the log of the directory `path`, and rejects
 * with the error.
 */
export async function fetchUnread(
  error: unknown,
  from: Index,
  { fetchEntry }: Pick<LogStore, 'fetchEntry'>,
  path: string,
  report: (damage: LogDamage) => void,
): Promise<LogSlice> {
  if (!CordwoodError.is(error) || error.code !== 'LOG_DAMAGED') throw error;
  const slice = (await fetchEntry?.(from)) ?? null;
  if (slice !== null) return slice;
  report({ file: `${path}/${LOG_DIRECTORY}`, offset: 0, reason: error.message });
  throw error;
}
