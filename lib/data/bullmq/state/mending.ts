import { List, Standing } from './calls.ts';
import { listPrefix } from './encoding.ts';
import { abandon, childPrefix, hasChild, isLinked, link, readLink } from './flows.ts';
import { configure } from './queue-commands.ts';
import { type JobRecord, MIDDLE, numberAt, type QueueRecord, sortable, SORTABLE_LENGTH } from './records.ts';
import { slotKey, type Store, type Tables } from './store.ts';

/*
 * What follows a discard of lost keys. A job goes if its row or its content is among them. Lists, counts, links and timers
 * follow from the jobs, and are rebuilt.
 */

/** Runs `step` with a store of its own, and saves that. One store would keep all jobs in memory. */
export type InStore = (step: (store: Store) => void) => void;

const HASHED = '\0#';

export function mend(tables: Tables, lost: ReadonlySet<keyof Tables>, inStore: InStore): void {
  mendLeases(tables);
  const needsJobs = (['queues', 'jobs', 'contents', 'lists', 'children', 'schedulers'] as const).some(
    (name) => lost.has(name),
  );
  if (!needsJobs) return;
  const known = new Set(tables.queues.keys());
  const listed = pruneLists(tables, inStore);
  relist(tables, listed, inStore);
  recount(tables, known, inStore);
  mendFlows(tables, lost.has('children'), inStore);
}

function mendLeases({ leases, leaseEnds }: Tables): void {
  for (const key of leaseEnds.keys()) if (!leases.has(key.slice(SORTABLE_LENGTH))) leaseEnds.delete(key);
  for (const [key, [, endMs]] of leases.entries())
    if (endMs !== 0) leaseEnds.set(sortable(endMs) + key, true);
}

function readListKey(key: string): { list: List; name: string; place: string } {
  const end = key.indexOf('\0');
  return { list: Number(key[0]) as List, name: key.slice(1, end), place: key.slice(end + 1) };
}

/** Removes the places of lost jobs and schedulers. Returns the keys of the others that are hashes: only a place has their ids. */
function pruneLists({ lists, contents, schedulers }: Tables, inStore: InStore): Set<string> {
  const hashed = new Set<string>();
  for (const [key, id] of lists.entries())
    inStore((store) => {
      const { list, name } = readListKey(key);
      const isScheduler = list === List.schedulers;
      const job = isScheduler ? undefined : store.job(store.queue(name), id);
      const slot = isScheduler ? `${name}\0${store.slotOf(id)}` : (job?.slot ?? '');
      const exists = isScheduler ? schedulers.has(slot) : job && contents.has(slotKey(job) as string);
      if (exists !== true) lists.delete(key);
      else if (slot.includes(HASHED)) hashed.add(slot);
    });
  return hashed;
}

/** Gives each job and scheduler its place, and removes the halves of jobs. */
function relist(tables: Tables, listed: ReadonlySet<string>, inStore: InStore): void {
  const { jobs, contents, lists, schedulers } = tables;
  const place = (key: string, id: string): unknown => lists.has(key) || lists.set(key, id);
  for (const key of contents.keys()) if (!jobs.has(key)) contents.delete(key);
  for (const key of jobs.keys()) {
    if (key.startsWith(HASHED)) {
      if (!listed.has(key)) for (const table of [jobs, contents]) table.delete(key);
      continue;
    }
    inStore((store) => {
      // See `numberedKey`.
      const job = store.jobAt(key.replace(/\0./s, ':'))!;
      if (contents.has(key)) place(listPrefix(job.queue, job.state!) + job.place, job.id);
      else {
        // It has no place any more, and is not counted again.
        job.state = null;
        store.erase(job);
      }
    });
  }
  for (const [key, { next }] of schedulers.entries()) {
    const [name, slot] = [key.slice(0, key.indexOf('\0')), key.slice(key.indexOf('\0') + 1)];
    if (!slot.startsWith(HASHED)) place(`${List.schedulers}${name}\0${sortable(next)}${slot}`, slot);
    else if (!listed.has(key)) schedulers.delete(key);
  }
}

type Tally = Pick<QueueRecord, 'counts' | 'lastId' | 'places'>;

/** Sets the lengths of all lists, and makes a new row for each queue that has lost its own. */
function recount({ lists, settings, events }: Tables, known: ReadonlySet<string>, inStore: InStore): void {
  const tallies = new Map<string, Tally>();
  const tallyOf = (name: string): Tally => {
    if (!tallies.has(name))
      tallies.set(name, { counts: Object.values(List).map(() => 0), lastId: 0, places: 0 });
    return tallies.get(name)!;
  };
  for (const name of [...known, ...settings.keys()]) tallyOf(name);
  for (const [key, id] of lists.entries()) {
    const { list, name, place } = readListKey(key);
    const tally = tallyOf(name);
    tally.counts[list]!++;
    if (list === List.schedulers) continue;
    if (/^\d{1,15}$/.test(id)) tally.lastId = Math.max(tally.lastId, Number(id));
    if (list === List.completed || list === List.failed || list === List.waitingChildren) continue;
    const distance = Math.abs(numberAt(place, place.length - SORTABLE_LENGTH) - MIDDLE);
    tally.places = Math.max(tally.places, distance);
  }
  for (const [name, { counts, lastId, places }] of tallies)
    inStore((store) => {
      const queue = store.queue(name);
      queue.counts.splice(0, Infinity, ...counts);
      queue.isChanged = true;
      if (known.has(name)) return;
      queue.lastId = Math.max(queue.lastId, lastId);
      queue.places = places;
      configure(store, queue, []);
      // Their numbers would begin again, so later events must have later times.
      for (const key of events.keys({ prefix: `${name}\0` })) {
        queue.eventMs = Math.max(queue.eventMs, numberAt(key, name.length + 1) + 1);
        events.delete(key);
      }
    });
}

/** Links children again, and fails each parent that waits for a child which is gone. */
function mendFlows({ lists, children }: Tables, lacksLinks: boolean, inStore: InStore): void {
  const eachJob = (prefix: string, visit: (store: Store, job: JobRecord) => void): void => {
    for (const [key, id] of lists.entries({ prefix })) {
      const { list, name } = readListKey(key);
      if (list !== List.schedulers) inStore((store) => visit(store, store.job(store.queue(name), id)!));
    }
  };
  if (lacksLinks)
    eachJob('', (store, job) => {
      const parent = store.jobAt(job.parentKey);
      if (
        parent === undefined ||
        Object.values(Standing).some((one) => isLinked(store, parent, one, job.key))
      )
        return;
      if (job.state === List.completed) link(store, parent, Standing.processed, job.key, job.returnValue!);
      else if (job.state !== List.failed) link(store, parent, Standing.unprocessed, job.key);
    });
  eachJob(String(List.waitingChildren), (store, parent) => {
    const prefix = childPrefix(parent, Standing.unprocessed);
    const gone = [...children.entries({ prefix })].filter(
      ([key, value]) => store.jobAt(readLink(key.slice(prefix.length), value)[0]) === undefined,
    );
    for (const [key] of gone) children.delete(key);
    if (gone.length > 0 || !hasChild(store, parent, Standing.unprocessed))
      abandon(store, parent, 'a child was lost with damaged data');
  });
}
