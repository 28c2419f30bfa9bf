import { CommandError } from '../../../machine/faults/command-error.ts';
import { addNextPiece, checkedPiece, FlowPhase, piecePrefix, STAGING_MS } from './adding.ts';
import {
  type Batched,
  type FlowPiece,
  type ImportedJob,
  List,
  type Refusal,
  type Scheduler,
  Standing,
  type StoredJob,
} from './calls.ts';
import { claimKey } from './deduplication.ts';
import { link } from './flows.ts';
import { add, log, setProgress } from './job-commands.ts';
import * as moves from './moves.ts';
import { type JobRecord, keyPart, type QueueRecord, sortable, text, whole } from './records.ts';
import { schedulerOf, storeScheduler } from './scheduling.ts';
import { Lease, type Store } from './store.ts';
import { shrinkEvents } from './upkeep.ts';
import { complete, fail, postpone, retry } from './worker-commands.ts';

/* Commands for many calls at once, large flows, and queues from another store. Every export is a command since rules 2. */

/** How long the cluster waits for the command that adds the next piece of a flow. */
const ADDING_MS = 5000;
/** Far below where adding 1 no longer changes a number, and the search for a free id would not end. */
const MAX_RESERVED_ID = 2 ** 48;
/** What `dropOldEvents` leaves: so many characters, and all that is younger than this. */
const FULL_EVENT_SIZE = 1 << 18;
const FULL_GRACE_MS = 1000;

const BATCHED: Record<Batched, unknown> = { add, complete, fail, log, postpone, retry, setProgress };

/**
 * Runs calls that were made at the same time. They read and store their queue once, and share an entry of events. Returns
 * the results of those that it has run: the client sends the others again.
 */
export function batch(
  store: Store,
  queue: QueueRecord,
  calls: readonly (readonly [name: Batched, inputs: readonly unknown[]])[],
): unknown[] {
  const results: unknown[] = [];
  let size = 0;
  for (const [name, inputs] of calls) {
    if (!Object.hasOwn(BATCHED, name)) throw new CommandError('This command cannot be in a batch.');
    const result = (BATCHED[name] as (...all: unknown[]) => unknown)(store, queue, ...inputs);
    results.push(result);
    if (name !== 'add' && Array.isArray(result) && result.length > 2)
      size += moves.sizeOfTaken(result as unknown as StoredJob);
    if (results.length === calls.length || moves.isAnswerFull(store, size) || store.isPageFull) break;
  }
  return results;
}

/** For a full memory: drops most of the events that readers have had a moment for. They hold results, also of jobs that are gone. */
export function dropOldEvents(store: Store, queue: QueueRecord): void {
  shrinkEvents(store, queue, FULL_EVENT_SIZE, FULL_GRACE_MS);
}

/** Stores a piece of a flow. Returns false if the earlier ones were dropped, because this one came too late. */
export function stageFlow(
  store: Store,
  _queue: QueueRecord,
  flowId: string,
  number: number,
  piece: FlowPiece,
): boolean {
  const key = Lease.flow + keyPart(flowId);
  if (store.tables.leases.get(key)?.[0] !== (number === 0 ? undefined : FlowPhase.staging)) return false;
  store.tables.successors.set(piecePrefix(flowId) + sortable(whole(number)), checkedPiece(piece));
  store.setLease(key, FlowPhase.staging, store.nowMs + STAGING_MS);
  return true;
}

/** Adds the next stored piece of a flow. Returns its number and the ids of its jobs; null if there is none. */
export function addStagedFlow(
  store: Store,
  _queue: QueueRecord,
  flowId: string,
  atMs: number,
): [number: number, ids: (string | Refusal)[]] | null {
  const key = Lease.flow + keyPart(flowId);
  const phase = store.tables.leases.get(key)?.[0];
  if (phase !== FlowPhase.staging && phase !== FlowPhase.adding) return null;
  store.setLease(key, FlowPhase.adding, store.nowMs + ADDING_MS);
  return addNextPiece(store, flowId, atMs);
}

/** Lets the ids that the queue gives begin above `lastId`. Returns the last one that counts as given. */
export function reserveIds(_store: Store, queue: QueueRecord, lastId: number): number {
  queue.lastId = Math.max(queue.lastId, Math.min(whole(lastId), MAX_RESERVED_ID));
  queue.isChanged = true;
  return queue.lastId;
}

/**
 * Stores jobs as they were in another store, without events. For each, it returns whether the job with its id is now this
 * one: false if the id belongs to a job with another name or time.
 */
export function importJobs(store: Store, queue: QueueRecord, jobs: readonly ImportedJob[]): boolean[] {
  return jobs.map((imported) => {
    const [[id, name, , , timestamp]] = imported;
    const existing = store.job(queue, text(id));
    if (existing === undefined) importJob(store, queue, imported);
    return existing === undefined || (existing.timestamp === timestamp && store.show(existing)[1] === name);
  });
}

function importJob(store: Store, queue: QueueRecord, [stored, list, sortMs, claimMs]: ImportedJob): void {
  // prettier-ignore
  const [
    id, name, data, options, timestamp, delay, priority, attemptsStarted, attemptsMade, processedOn, finishedOn,
    returnValue, details,
  ] = stored;
  const optional = (given: unknown): string | undefined => (given === undefined ? undefined : text(given));
  const job = store.create(queue, id, name, data, options);
  job.timestamp = whole(timestamp);
  job.delay = whole(delay);
  job.priority = whole(priority);
  job.attemptsStarted = whole(attemptsStarted);
  job.attemptsMade = whole(attemptsMade);
  job.processedOn = whole(processedOn);
  job.finishedOn = whole(finishedOn);
  job.returnValue = returnValue === null && list !== List.completed ? null : text(returnValue ?? 'null');
  const { parent, stalls, ...texts } = details ?? {};
  job.note({
    parent:
      parent === undefined ? undefined : { ...parent, id: text(parent.id), queueKey: text(parent.queueKey) },
    stalls: stalls === undefined ? undefined : whole(stalls),
    scheduler: optional(texts.scheduler),
    deduplicationId: optional(texts.deduplicationId),
    progress: optional(texts.progress),
    failedReason: optional(texts.failedReason),
    stacktrace: optional(texts.stacktrace),
    deferredFailure: optional(texts.deferredFailure),
    processedBy: optional(texts.processedBy),
  });
  place(store, job, list, whole(sortMs));
  store.onFate?.(job, 'restored');
  if (claimMs === null) return;
  const key = claimKey(store, queue, text(texts.deduplicationId));
  if (store.lease(key) === undefined)
    store.setLease(key, id, whole(claimMs) === 0 ? 0 : whole(store.nowMs + claimMs));
}

function place(store: Store, job: JobRecord, list: List, sortMs: number): void {
  if (list === List.completed || list === List.failed || list === List.waitingChildren)
    moves.putByTime(store, job, list, sortMs);
  else if (list === List.delayed) store.put(job, list, sortable(sortMs) + job.queue.nextPlace());
  else if (list === List.prioritized) moves.enqueue(store, job, false);
  else store.put(job, List.wait, job.queue.nextPlace());
}

/** Stores lines of the log of an imported job, from the line `first` on. */
export function importLogs(
  store: Store,
  queue: QueueRecord,
  id: string,
  first: number,
  lines: readonly string[],
): void {
  const job = store.job(queue, id);
  if (job === undefined || (job.details?.logs?.[1] ?? 0) !== first) return;
  const shelf = store.openShelf(job);
  for (const [at, line] of lines.entries()) store.tables.logs.set(shelf + sortable(first + at), text(line));
  job.note({ logs: [job.details?.logs?.[0] ?? 0, first + lines.length] });
}

/** Links children to an imported job, each with its result or the reason why it failed. */
export function importChildren(
  store: Store,
  queue: QueueRecord,
  id: string,
  children: readonly (readonly [standing: Standing, key: string, value: string])[],
): void {
  const job = store.job(queue, id);
  if (job === undefined) return;
  for (const [standing, key, value] of children)
    if (Object.values(Standing).includes(standing))
      link(store, job, standing, text(key), standing === Standing.failed ? sortable(0) : text(value));
}

/** Stores a scheduler without its next job. Returns false if the queue has one with this id already. */
export function importScheduler(store: Store, queue: QueueRecord, id: string, scheduler: Scheduler): boolean {
  if (schedulerOf(store, queue, id) !== undefined) return false;
  storeScheduler(store, queue, id, { ...scheduler, next: whole(scheduler.next) });
  return true;
}
