import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { Tables } from '../store.ts';

/** Names a job, or the jobs on a page of keys. Returns null for other collections. */
export function nameOfPlace(
  table: keyof Tables,
  { key, before }: LostRange,
  isValue: boolean,
): string | null {
  if (table !== 'jobs' && table !== 'contents') return null;
  if (isValue)
    return `${table === 'jobs' ? 'the state of ' : ''}${nameOfJob(key) ?? 'a job of BullMQ with a very long id'}`;
  const bound = (at: Uint8Array): string =>
    nameOfJob(at) ?? `the queues at ${JSON.stringify(Buffer.from(at).toString())}`;
  const from = key.length === 0 ? 'the first one of all queues' : bound(key);
  return `the jobs of BullMQ from ${from} up to ${before === null ? 'the last one of all queues' : bound(before)}`;
}

/** See `numberedKey`. BullMQ allows no colon in the name of a queue. */
function nameOfJob(stored: Uint8Array): string | null {
  const key = Buffer.from(stored).toString();
  const match = /^(.*):([^:]*)\0(.)(\d*)$/s.exec(key) ?? /^([^:]*):([^:]*):()(.*)$/s.exec(key);
  if (match === null) return null;
  const [prefix, queue, digits, id] = match.slice(1) as [string, string, string, string];
  // The bound of a page is as short as can be.
  const job = digits === '' ? JSON.stringify(id) : (id || '1').padEnd(digits.charCodeAt(0) - 0x30, '0');
  return `job ${job} in the BullMQ queue ${JSON.stringify(prefix === 'bull' ? queue : `${prefix}:${queue}`)}`;
}
