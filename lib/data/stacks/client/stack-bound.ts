import { badArgument } from '../../../../protocol/errors.ts';
import type { CommandOptions } from '../../../client/options.ts';
import { shown } from '../../../util/check-options.ts';

/** Limits the size of a stack for one push. The stack does not remember the limit. */
export interface StackBound {
  /**
   * If the stack would have more values than this, the push fails with `LIMIT`, and adds nothing.
   *
   * A value that returns from a worker can take the stack over this size.
   */
  readonly maxSize?: number | undefined;
  /** Deletes the oldest values instead of failing. It requires `maxSize`, and the permission to `trim`. */
  readonly dropOldest?: boolean | undefined;
}

export interface StackPushOptions extends CommandOptions, StackBound {}

export const BOUND_FIELDS: ReadonlySet<string> = new Set(['maxSize', 'dropOldest']);

/**
 * Returns the checked `maxSize` of a push; undefined if it has no bound.
 *
 * @throws RangeError or TypeError `BAD_OPTION`
 */
export function maxSizeIn(options: StackBound | undefined): number | undefined {
  const maxSize = options?.maxSize;
  const dropOldest: unknown = options?.dropOldest;
  if (dropOldest !== undefined && typeof dropOldest !== 'boolean')
    throw badArgument(new TypeError(`dropOldest must be true or false, not ${shown(dropOldest)}`));
  if (maxSize !== undefined) assertSize('maxSize', maxSize, 1);
  else if (dropOldest === true) throw badArgument(new TypeError('dropOldest requires maxSize'));
  return maxSize;
}

/** @throws RangeError `BAD_OPTION` */
export function assertSize(what: string, size: number, min: number): void {
  if (!Number.isSafeInteger(size) || size < min)
    throw badArgument(new RangeError(`${what} must be an integer of at least ${min}, not ${shown(size)}`));
}
