import type { Place } from '../../../../bytes/paging/pool-content.ts';
import { readInput } from '../../../../machine/defined/read-input.ts';
import { stagedBytes } from '../adding.ts';
import { BullLevel, List, type NewJob, PAGE_JOBS, Standing } from '../calls.ts';
import { claimKey } from '../deduplication.ts';
import { lastEventKey, listKey, numberedKey } from '../encoding.ts';
import { hasChild, isLinked } from '../flows.ts';
import { isKeyPart, type JobRow, numberAt, type QueueRecord, sortable, whole } from '../records.ts';
import { slotKey, type Store, type Tables } from '../store.ts';

/* What a command may read, so that the leader can keep it out of the log (`LossHandling.reads`). */

export type Call = readonly [name: unknown, inputs: readonly unknown[]];

/** For each command that can take a job: the positions of the time and the consumer among its inputs. */
const TAKING = new Map<unknown, readonly [atMs: number, consumer: number]>([
  ['take', [0, 1]],
  ['complete', [2, 6]],
  ['fail', [2, 7]],
  ['postpone', [2, 5]],
]);
/** The commands whose first input is a job ID, and that read that job's row. */
const OF_ONE_JOB = new Set<unknown>([
  'complete',
  'fail',
  'postpone',
  'retry',
  'giveBack',
  'log',
  'setProgress',
]);
const OTHERS = new Set<unknown>(['add', 'extendLocks', 'batch', 'runStaged']);
/** A take in flight may come from a worker whose clock is ahead. */
const SKEW_MS = 60_000;
/**
 * If rows or lists are damaged, a job's position is unknown. The forecast then reads this many jobs more than
 * the command takes.
 */
const IN_FLIGHT_JOBS = 256;

/**
 * Returns the calls in the command `bytes[start, end)`, which is named `name`; none if it has no forecast, or
 * is malformed.
 */
export function callsIn(name: string | null, bytes: Uint8Array, start: number, end: number): Call[] {
  if (!TAKING.has(name) && !OF_ONE_JOB.has(name) && !OTHERS.has(name)) return [];
  const input = listOf(listOf(decoded(bytes, start, end))[2]).slice(1);
  return name === 'batch' ? listOf(input[0]).map(callOf) : [[name, input]];
}

/**
 * Whether a call may take a job. A staged call counts, because its name is stored in the state and unknown
 * here.
 */
export function mayTake([name, inputs]: Call): boolean {
  return name === 'runStaged' || Array.isArray(inputs[TAKING.get(name)?.[1] ?? -1]);
}

/**
 * Reads what the calls need whether or not they take a job. It advances the counters in `queue`, so `store`
 * must not be saved.
 */
export function readCertain(store: Store, queue: QueueRecord, given: readonly Call[]): void {
  for (const [name, [first]] of given.map((each) => unstaged(store, each))) {
    const ids = name === 'extendLocks' ? listOf(first) : OF_ONE_JOB.has(name) ? [first] : [];
    for (const id of ids) if (isId(id)) store.job(queue, id);
    if (name === 'add') for (const job of listOf(first)) readAdded(store, queue, listOf(job));
  }
}

/** See `addOne`. */
function readAdded(
  store: Store,
  queue: QueueRecord,
  [givenId, , , , timestamp, given]: readonly unknown[],
): void {
  const { contents, events, leases, lists } = store.tables;
  const {
    awaitsChildren,
    deduplication,
    delay = 0,
    lifo,
    parent,
    priority = 0,
  } = (given ?? {}) as NonNullable<NewJob[5]>;
  queue.lastId++;
  const id = givenId ?? String(queue.lastId);
  if (!isId(id) || parent !== undefined || store.job(queue, id) !== undefined) return;
  if (deduplication && leases.has(claimKey(store, queue, deduplication.id))) return;
  const key = `${queue.name}:${id}`;
  if (!isKeyPart(key)) return;
  contents.longBytes((store.rules >= BullLevel.boundedSteps ? numberedKey(queue.name, id) : null) ?? key);
  queue.events++;
  events.longBytes(lastEventKey(queue));
  if (awaitsChildren === true) return;
  const list = whole(delay) > 0 ? List.delayed : whole(priority) === 0 ? List.wait : List.prioritized;
  const rank = list === List.wait ? '' : sortable(delay > 0 ? whole(whole(timestamp) + delay) : priority);
  lists.longBytes(listKey(queue, list, rank + queue.nextPlace(list === List.wait && lifo === true)));
}

/** Throws if the calls may need a bad page. `tables` has the collection of each `owner`. */
export function readAhead(
  store: Store,
  queue: QueueRecord,
  given: readonly Call[],
  damage: readonly Place[],
  tables: readonly (keyof Tables)[],
): void {
  let [count, untilMs] = [0, 0];
  for (const call of given.map((each) => unstaged(store, each))) {
    const [name, inputs] = call;
    if (!TAKING.has(name)) continue;
    if (name === 'complete') readRetired(store, queue, List.completed, inputs, inputs[4]);
    if (name === 'complete') readFamily(store, queue, inputs);
    if (name === 'fail') readRetired(store, queue, List.failed, inputs, inputs[5]);
    const atMs = inputs[TAKING.get(name)![0]];
    if (!mayTake(call) || typeof atMs !== 'number') continue;
    count += 1 + (name === 'take' ? listOf(inputs[2]).length : 0);
    untilMs = Math.max(untilMs, Math.floor(atMs) + SKEW_MS);
  }
  if (count === 0) return;
  let lacksRows = false;
  for (const place of damage) {
    const table = tables[place.owner];
    if (table === 'lists') lacksRows = true;
    else if ((table !== 'jobs' && table !== 'contents') || !mayBeOf(queue, place)) continue;
    else if (table === 'jobs') lacksRows = true;
    else readUnfinished(store, queue, place, untilMs);
  }
  // This also finds the pages whose repair has no outcome yet.
  const most = Math.min(count, PAGE_JOBS) + (lacksRows ? IN_FLIGHT_JOBS : 0);
  for (const list of [List.wait, List.prioritized, List.delayed])
    for (const job of store.jobs(queue, list, most, list === List.delayed ? { untilMs } : {}).slice(0, count))
      store.tables.contents.getEncoded(slotKey(job));
}

/** Reads what the completion of a running job needs of its flow. */
function readFamily(store: Store, queue: QueueRecord, [id]: Call[1]): void {
  const job = isId(id) ? store.job(queue, id) : undefined;
  if (job?.state !== List.active) return;
  if (hasChild(store, job, Standing.unprocessed) || hasChild(store, job, Standing.failed)) return;
  const parent = store.jobAt(job.parentKey);
  if (parent?.details?.isParent === true && isLinked(store, parent, Standing.unprocessed, job.key))
    isLinked(store, parent, Standing.processed, job.key);
}

/** Reads the keys of the first job that the `retention` limit removes when this job completes or fails. */
function readRetired(store: Store, queue: QueueRecord, list: List, [id]: Call[1], retention: unknown): void {
  const [count] = listOf(retention);
  if (typeof count !== 'number' || !isId(id)) return;
  const isFull = count > 0 && queue.count(list) >= count;
  const job = count === 0 ? store.job(queue, id) : isFull ? store.first(queue, list) : undefined;
  if (job !== undefined) store.tables.contents.longBytes(slotKey(job));
}

/**
 * Whether a place may hold jobs of the queue. A hashed slot begins with a zero byte, and any other slot with
 * the name of its queue.
 */
function mayBeOf({ name }: QueueRecord, { key, before, span }: Place): boolean {
  const last = span === null ? before : key;
  const isBelow = last !== null && Buffer.from(name).compare(last) > 0;
  return (key[0] ?? 0) === 0 || (!isBelow && Buffer.from(`${name};`).compare(key) > 0);
}

/**
 * Reads the content of each job at `place` that commands in flight may move to the front: any unfinished job
 * that is not delayed beyond `untilMs`.
 */
function readUnfinished(store: Store, queue: QueueRecord, place: Place, untilMs: number): void {
  const { contents, lists } = store.tables;
  for (const [key, [, list, position]] of rowsAt(store.tables, place)) {
    if (list === List.completed || list === List.failed) continue;
    if (list === List.delayed && numberAt(position, 0) > untilMs) continue;
    const id = lists.get(listKey(queue, list, position));
    const isOwn =
      id !== undefined && [key, key.replace(/\0./s, ':')].includes(store.slotOf(`${queue.name}:${id}`));
    if (isOwn) contents.getEncoded(key);
  }
}

function* rowsAt({ jobs }: Tables, { key, before, span }: Place): Generator<[string, JobRow]> {
  const text = Buffer.from(key).toString();
  const row = span === null ? undefined : jobs.get(text);
  if (row !== undefined) yield [text, row];
  if (span !== null) return;
  // A page boundary may end within a multi-byte character.
  for (const entry of jobs.entries({ from: text.replace(/\ufffd$/, '') })) {
    if (before !== null && Buffer.from(entry[0]).compare(before) >= 0) return;
    yield entry;
  }
}

function unstaged({ tables }: Store, call: Call): Call {
  const [name, [id]] = call;
  if (name !== 'runStaged' || !isId(id)) return call;
  const bytes = stagedBytes(tables, id);
  return callOf(decoded(bytes, 0, bytes.length));
}

function decoded(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return readInput(bytes, start, end);
  } catch {
    return null;
  }
}

const isId = (given: unknown): given is string => typeof given === 'string' && isKeyPart(given);
const listOf = (given: unknown): readonly unknown[] => (Array.isArray(given) ? given : []);
const callOf = (given: unknown): Call => [listOf(given)[0], listOf(listOf(given)[1])];
