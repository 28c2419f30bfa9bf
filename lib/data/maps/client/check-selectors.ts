import { badArgument } from '../../../../protocol/errors.ts';
import { shown } from '../../../util/check-options.ts';

/**
 * Refuses a condition that is named but has no value, as from `entry?.revision` or a failed `tryAcquire`. The change would be
 * made without it.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function checkConditions(
  options: { readonly ifRevision?: unknown; readonly ifLock?: unknown } | null | undefined,
): void {
  if (options === undefined || options === null) return;
  const { ifRevision, ifLock } = options;
  if ((ifRevision ?? null) === null && 'ifRevision' in options)
    throw missing('ifRevision', ifRevision, 'pass a revision, or 0 to require that the key does not exist');
  if ((ifLock ?? null) === null && 'ifLock' in options) throw missing('ifLock', ifLock, 'pass a held lock');
}

function missing(name: string, given: unknown, advice: string): TypeError {
  return badArgument(
    new TypeError(`${name} is ${String(given)}: ${advice}; for a change without this condition, omit it`),
  );
}

/**
 * Returns the prefix of a `clear`; undefined for all keys. An empty one may come from a variable that is not set.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function checkedPrefix(prefix: unknown): string | undefined {
  if (prefix === undefined || (typeof prefix === 'string' && prefix !== '')) return prefix;
  throw badArgument(
    new TypeError(`the prefix must be a non-empty string, not ${shown(prefix)}; omit it to delete all keys`),
  );
}
