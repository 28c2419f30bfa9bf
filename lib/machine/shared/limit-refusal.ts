import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { AT_LIMIT } from '../../../protocol/total-limits.ts';
import { writeText } from '../../bytes/msgpack-in-place.ts';

/** The length of " of 9007199254740991 stacks". */
export const MAX_LIMIT_DETAIL_BYTES = 27;
const AT_LIMIT_BYTES = Object.values(AT_LIMIT).map((text) => new TextEncoder().encode(text));
let areLimitsDetailed = false;

/**
 * Selects the texts of a log of 0.10.0 for the duration of one batch: see `sessions/doubtful-refusals.ts`. This is no part of a
 * command's `meta`, which a program's own machine need not pass on to the machines that it wraps.
 */
export function detailLimits(isDetailed: boolean): void {
  areLimitsDetailed = isDetailed;
}

/** Refuses a command because the stacks or the maps have reached `limit`. */
export function refuseAtLimit(
  out: ByteWriter,
  what: keyof typeof AT_LIMIT,
  limit: number,
  unit: 'stacks' | 'bytes',
): number {
  writeText(out, areLimitsDetailed ? `${AT_LIMIT[what].slice(0, -1)} of ${limit} ${unit}.` : AT_LIMIT[what]);
  return Status.limit;
}

/** Whether `body` is a refusal of `refuseAtLimit` without details, or a transaction's refusal that ends with one. */
export function isAtLimit(body: Uint8Array): boolean {
  return AT_LIMIT_BYTES.some((text) => text.every((byte, i) => body[body.length - text.length + i] === byte));
}
