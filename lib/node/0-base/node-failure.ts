import { type ErrorCode, messageOf } from '../../../protocol/errors.ts';
import type { InvariantCode } from '../../core/invariant.ts';

/**
 * The failure that stopped a node. It is a `CordwoodError`, unless a bug in this package is the reason: the
 * code is then that of the violated invariant, or `INTERNAL`.
 */
export interface NodeFailure extends Error {
  readonly code: ErrorCode | InvariantCode | 'INTERNAL';
}

/** Gives whatever was thrown a code, unless it has one. */
export function failureOf(thrown: unknown): NodeFailure {
  const error = Error.isError(thrown) ? thrown : new Error(messageOf(thrown), { cause: thrown });
  if (!('code' in error)) Reflect.set(error, 'code', 'INTERNAL');
  return error as NodeFailure;
}
