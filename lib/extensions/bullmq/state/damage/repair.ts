import type { CollectionLoss } from '../../../../machine/defined/collection-machine.ts';
import { List, Standing } from '../calls.ts';
import { listPrefix } from '../encoding.ts';
import { abandon, childPrefix, hasChild, isLinked, link, readLink } from '../flows.ts';
import { configure } from '../queue-commands.ts';
import { type JobRecord, MIDDLE, numberAt, type QueueRecord, sortable, SORTABLE_LENGTH } from '../records.ts';
import { replaceNextJob } from '../scheduling.ts';
import { Lease, slotKey, type Store, type Tables } from '../store.ts';

/*
 * Repairs the state after a discard of lost keys. A job is removed if its row or its content is among them.
 * Lists, counts, links and timers are derived from the jobs, and are rebuilt.
 */

/**
 * Runs `step` with a store of its own, saves that, and lets the pager evict. Otherwise all jobs would stay in memory until
 * the discard ends.
 */
export type InStore = (step: (store: Store) => void) => void;

const HASHED = '\0#';

export function repair(tables: Tables, loss: CollectionLoss, inStore: InStore): void {
  repairLeases(tables, inStore);
  const lacks = (...names: (keyof Tables)[]): boolean => names.some((name) => loss.names.has(name));
  if (!lacks('queues', 'settings', 'jobs', 'contents', 'lists', 'children', 'schedulers')) return;
  const known = new Set(tables.queues.keys());
  const { hashed, gone } = pruneLists(tables, inStore);
  relist(tables, hashed, inStore);
  recount(tables, known, loss, inStore);
  repairSchedulers(tables, gone, inStore);
  repairFlows(tables, lacks('children'), inStore);
}

function repairLeases({ leases, leaseEnds }: Tables, inStore: InStore): void {
  for (const key of leaseEnds.keys())
    inStore(() => leases.has(key.slice(SORTABLE_LENGTH)) || leaseEnds.delete(key));
  for (const [key, [, endMs]] of leases.entries()) {
    const end = sortable(endMs) + key;
    if (endMs !== 0) inStore(() => leaseEnds.has(end) || leaseEnds.set(end, true));
  }
}

function readListKey(key: string): { list: List; name: string; place: string } {
  const end = key.indexOf('\0');
  return { list: Number(key[0]) as List, name: key.slice(1, end), place: key.slice(end + 1) };
}

/**
 * Removes the list entries of lost jobs and schedulers. Returns `hashed`, the remaining slots that are
 * hashes, whose IDs only a list entry records; and `gone`, the keys of the unfinished jobs that were lost.
 */
function pruneLists(
  { lists, contents, schedulers }: Tables,
  inStore: InStore,
): Record<'hashed' | 'gone', Set<string>> {
  const [hashed, gone] = [new Set<string>(), new Set<string>()];
  for (const [key, id] of lists.entries())
    inStore((store) => {
      const { list, name } = readListKey(key);
      const isScheduler = list === List.schedulers;
      const job = isScheduler ? undefined : store.job(store.queue(name), id);
      const slot = isScheduler ? `${name}\0${store.slotOf(id)}` : (job?.slot ?? '');
      const exists = isScheduler ? schedulers.has(slot) : job && contents.has(slotKey(job) as string);
      if (exists !== true && list <= List.active) gone.add(`${name}:${id}`);
      if (exists !== true) lists.delete(key);
      else if (slot.includes(HASHED)) hashed.add(slot);
    });
  return { hashed, gone };
}

/**
 * Restores the list entry of each job and scheduler, and removes the jobs that have lost their row or their
 * content.
 */
function relist(tables: Tables, listed: ReadonlySet<string>, inStore: InStore): void {
  const { jobs, contents, lists, schedulers } = tables;
  const place = (key: string, id: string): unknown => lists.has(key) || lists.set(key, id);
  for (const key of contents.keys()) inStore(() => jobs.has(key) || contents.delete(key));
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
        // `pruneLists` has removed the job from its list, so `erase` must not change that list's count.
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

/**
 * Recounts all lists. A queue's row and its settings overlap, so whichever is lost is rebuilt from the other.
 */
function recount(
  { lists, settings, events }: Tables,
  known: ReadonlySet<string>,
  loss: CollectionLoss,
  inStore: InStore,
): void {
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
      // A queue whose settings and row are both lost is paused, because it would otherwise run without its
      // limits.
      if (loss.has('settings', name))
        configure(store, queue, known.has(name) ? settingsIn(queue) : [['paused', '1']]);
      if (known.has(name)) return;
      queue.lastId = Math.max(queue.lastId, lastId);
      queue.places = places;
      configure(store, queue, []);
      // The event numbers restart with the new row, so later events must have later times than the old
      // events.
      for (const key of events.keys({ prefix: `${name}\0` })) {
        queue.eventMs = Math.max(queue.eventMs, numberAt(key, name.length + 1) + 1);
        events.delete(key);
      }
    });
}

function settingsIn(queue: QueueRecord): [name: string, value: string][] {
  const numbers = {
    paused: queue.isPaused ? 1 : -1,
    concurrency: queue.concurrency,
    max: queue.limitMax,
    duration: queue.limitMs,
    'opts.maxLenEvents': queue.maxEvents,
  };
  return Object.entries(numbers).flatMap(([name, number]) => (number < 0 ? [] : [[name, String(number)]]));
}

/**
 * Replaces the lost next job of each scheduler. Only that job's worker advances the scheduler, which would
 * otherwise never fire again.
 */
function repairSchedulers({ lists }: Tables, gone: ReadonlySet<string>, inStore: InStore): void {
  const places = [...lists.entries({ prefix: String(List.schedulers) })];
  for (const [key, id] of places)
    inStore((store) => replaceNextJob(store, store.queue(readListKey(key).name), id, (job) => gone.has(job)));
}

/**
 * Restores lost links to children, fails each parent of a lost child, and deletes the links and logs of lost
 * jobs.
 */
function repairFlows({ lists, children, logs, leases }: Tables, lacksLinks: boolean, inStore: InStore): void {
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
  const shelves = new Set([...leases.keys({ prefix: Lease.sweep })].map((key) => afterSlot(key.slice(1))));
  eachJob('', (store, job) => {
    const { isParent, logs: lines } = job.details ?? {};
    if (isParent === true || lines !== undefined) shelves.add(job.shelf);
    if (isParent !== true) return;
    const prefix = childPrefix(job, Standing.unprocessed);
    const gone: string[] = [];
    for (const [key, value] of children.entries({ prefix }))
      inStore((own) => own.jobAt(readLink(key.slice(prefix.length), value)[0]) ?? gone.push(key));
    for (const key of gone) children.delete(key);
    const isStranded =
      job.state === List.waitingChildren && lacksLinks && !hasChild(store, job, Standing.unprocessed);
    if (gone.length > 0 || isStranded) abandon(store, job, 'a child was lost with damaged data');
  });
  // A job that is added again with the same ID would otherwise inherit the lost job's children and logs.
  for (const table of [children, logs])
    for (const key of table.keys())
      if (!shelves.has(key.slice(0, key.length - afterSlot(key).length))) inStore(() => table.delete(key));
}

/**
 * Returns the part of a key after its slot or shelf. Both end with a zero byte, and a hashed slot or a
 * generation's shelf also begins with one.
 */
function afterSlot(key: string): string {
  return key.slice(key.indexOf('\0', 1) + 1);
}
