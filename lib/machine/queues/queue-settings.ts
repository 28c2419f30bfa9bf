import { FIRST_SETTINGS, QUEUE_SETTINGS } from '../../../protocol/machines/queues.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { RELEASE_2 } from '../features.ts';
import type { QueueNumbers } from './queue-head.ts';

/** The settings that are kept in the second head of a queue. */
export const RULE_SETTINGS = [
  'perMinute',
  'groupMaxTaken',
  'groupPerMinute',
  'timeLimitMs',
  'keepResultMs',
] as const;
type Setting = keyof QueueNumbers | (typeof RULE_SETTINGS)[number];

/** A feature that the queues have had since their second version: the setting `maxTaken`. */
export const MAX_TAKEN = 'maxTaken';

/** Returns the feature that an array of this many settings needs. */
export function featureOfSettings(count: number): string | null {
  if (count <= FIRST_SETTINGS) return null;
  return count === FIRST_SETTINGS + 1 ? MAX_TAKEN : RELEASE_2;
}

/**
 * Reads an array of settings, in which nil keeps the present value. Returns a string if something is wrong with it.
 * Until all nodes support `maxTaken`, all of them refuse it with the same message.
 */
export function readSettings(
  bytes: Uint8Array,
  start: number,
  end: number,
  knowsMaxTaken: boolean,
): Partial<Record<Setting, number>> | string {
  const known = knowsMaxTaken ? QUEUE_SETTINGS : QUEUE_SETTINGS.slice(0, FIRST_SETTINGS);
  let values: unknown;
  try {
    values = decodeValue(bytes, start, end);
  } catch (error) {
    return (error as Error).message;
  }
  if (!Array.isArray(values) || values.length > known.length)
    return `The settings are an array: ${known.map(({ name }) => name).join(', ')}.`;
  const settings: Partial<Record<Setting, number>> = {};
  for (const [i, value] of (values as unknown[]).entries()) {
    const { name, min: least, max: most } = known[i]!;
    if (value === null) continue;
    if (typeof value !== 'number' || !Number.isInteger(value) || value < least || value > most)
      return `The setting ${name} is a whole number from ${least} to ${most}.`;
    settings[name as Setting] = value;
  }
  return settings;
}
