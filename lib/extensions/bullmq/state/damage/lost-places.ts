import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import { quoted } from '../../../../bytes/paging/pool-content.ts';
import type { Tables } from '../store.ts';

/** What the other tables hold, in words for an operator. */
const CONTENTS: Readonly<Record<Exclude<keyof Tables, 'jobs' | 'contents'>, string>> = {
  queues: 'list of queues',
  settings: 'settings of queues',
  lists: 'lists of jobs by state',
  children: 'links from parents to their children',
  logs: 'logs of jobs',
  events: 'events',
  metrics: 'metrics',
  points: 'metrics by the minute',
  schedulers: 'job schedulers',
  successors: 'jobs that are yet to be added',
  leases: 'deduplication ids and list of workers',
  leaseEnds: 'timers',
  general: 'counters for all queues',
};

/** Names a job, the jobs on a page of keys, or a part of another table. */
export function nameOfPlace(table: keyof Tables, { key, before }: LostRange, isValue: boolean): string {
  if (table !== 'jobs' && table !== 'contents') {
    const end = before === null ? 'on' : `up to ${quoted(before)}`;
    const from = key.length === 0 ? 'the start' : quoted(key);
    return `BullMQ's ${CONTENTS[table]} ${isValue ? `at ${from}` : `from ${from} ${end}`}`;
  }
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
  // A page boundary may be a truncated key, so the number is padded with zeros.
  const job = digits === '' ? JSON.stringify(id) : (id || '1').padEnd(digits.charCodeAt(0) - 0x30, '0');
  return `job ${job} in the BullMQ queue ${JSON.stringify(prefix === 'bull' ? queue : `${prefix}:${queue}`)}`;
}
