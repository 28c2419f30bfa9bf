import { MAX_JOB_RATE, MAX_LEASE_MS, QueueOp } from '../../../protocol/machines/queues.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { arrayLength, headerBytes, readUint, strLength } from '../../bytes/msgpack-in-place.ts';
import { RELEASE_2 } from '../features.ts';
import { MAX_TRIES } from './job-store.ts';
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

/** The settings in the order in which they are sent, with the minimum and maximum value of each. */
export const SETTINGS: readonly (readonly [name: Setting, least: number, most: number])[] = [
  ['leaseMs', 1, MAX_LEASE_MS],
  ['maxTries', 1, MAX_TRIES],
  ['backoffMs', 0, MAX_LEASE_MS],
  ['maxBackoffMs', 0, MAX_LEASE_MS],
  ['maxJobs', 0, 0xffffffff],
  ['maxTaken', 0, 0xffff],
  ['perMinute', 0, MAX_JOB_RATE],
  ['groupMaxTaken', 0, MAX_JOB_RATE],
  ['groupPerMinute', 0, MAX_JOB_RATE],
  ['timeLimitMs', 0, MAX_LEASE_MS],
  ['keepResultMs', 0, MAX_LEASE_MS],
];

/** A feature that the queues have had since their second version: the setting `maxTaken`. */
export const MAX_TAKEN = 'maxTaken';
/** Number of settings in the first version. */
export const FIRST_SETTINGS = 5;

/** Returns the feature that a command needs because it changes a setting that the first version does not have. */
export function featureOfSettings(bytes: Uint8Array, start: number, end: number): string | null {
  const opAt = start + headerBytes(bytes[start]!);
  if (arrayLength(bytes, start, end) !== 3 || readUint(bytes, opAt, end) !== QueueOp.set) return null;
  // The op takes one byte, like all numbers below 128.
  const nameAt = opAt + 1;
  const length = strLength(bytes, nameAt, end);
  if (length < 0) return null;
  const count = arrayLength(bytes, nameAt + headerBytes(bytes[nameAt]!) + length, end);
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
  const known = knowsMaxTaken ? SETTINGS : SETTINGS.slice(0, FIRST_SETTINGS);
  let values: unknown;
  try {
    values = decodeValue(bytes, start, end);
  } catch (error) {
    return (error as Error).message;
  }
  if (!Array.isArray(values) || values.length > known.length)
    return `The settings are an array: ${known.map(([name]) => name).join(', ')}.`;
  const settings: Partial<Record<Setting, number>> = {};
  for (const [i, value] of (values as unknown[]).entries()) {
    const [name, least, most] = SETTINGS[i]!;
    if (value === null) continue;
    if (typeof value !== 'number' || !Number.isInteger(value) || value < least || value > most)
      return `The setting ${name} is a whole number from ${least} to ${most}.`;
    settings[name] = value;
  }
  return settings;
}
