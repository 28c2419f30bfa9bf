import type { TickMeta } from '../../../machine/state-machine.ts';
import { BullLevel } from './calls.ts';
import { addNextPiece, FlowPhase, piecePrefix } from './adding.ts';
import { numberIn } from './encoding.ts';
import { purgeOrphan } from './flows.ts';
import { numberAt, type QueueRecord, SORTABLE_LENGTH } from './records.ts';
import { activeJobs, sweepShelf } from './removal.ts';
import { firstOf, Lease, MAX_EVENT_SIZE, sizeOfRun, type Store, type Sweep, type Tables } from './store.ts';

/* What the part does automatically, when a lease ends or a leader begins. */

/** Most leases that one tick ends. */
const MAX_ENDED = 5000;
/** Readers get this long for an event, however large the events of its queue are. */
const EVENT_GRACE_MS = 10_000;

export function dueMs({ leaseEnds }: Tables): number | null {
  const first = leaseEnds.size === 0 ? undefined : leaseEnds.firstKey('');
  return first === undefined ? null : numberIn(first, '');
}

export function tick(store: Store, { newLeader }: TickMeta): void {
  const { general, leaseEnds } = store.tables;
  let left = MAX_ENDED;
  for (const key of leaseEnds.keys()) {
    if (numberAt(key, 0) > store.nowMs || left-- === 0 || store.budget <= 0) break;
    endLease(store, key.slice(SORTABLE_LENGTH));
  }
  // See `Store.holder`. Rules 1 renewed each lock here.
  if (newLeader && store.rules >= BullLevel.boundedSteps) general.set('leaderMs', store.nowMs);
  else if (newLeader)
    for (const job of activeJobs(store)) if (job.token !== null) job.lock(job.token, job.lockMs, store.nowMs);
}

/** A lease whose work exceeds the budget stays, and so is due again at once. */
function endLease(store: Store, key: string): void {
  const [text] = store.tables.leases.get(key)!;
  const name = key.slice(1);
  if (key.startsWith(Lease.events)) {
    const nextMs = shrinkEvents(store, store.queue(name), MAX_EVENT_SIZE, EVENT_GRACE_MS);
    if (nextMs === 0) store.endLease(key);
    else store.setLease(key, '', nextMs);
  } else if (key.startsWith(Lease.purge)) {
    store.endLease(key);
    purgeOrphan(store, text);
  } else if (key.startsWith(Lease.flow)) continueFlow(store, name, text);
  // A slot that is a hash begins with a zero byte.
  else if (
    !key.startsWith(Lease.sweep) ||
    sweepShelf(store, name.slice(name.indexOf('\0', 1) + 1), text as Sweep)
  )
    store.endLease(key);
}

/**
 * Trims events that are older than `graceMs` until they have `maxSize`. Returns when to continue; 0 if that
 * is reached.
 */
export function shrinkEvents(store: Store, queue: QueueRecord, maxSize: number, graceMs: number): number {
  const prefix = `${queue.name}\0`;
  let size = queue.eventSize;
  let last = queue.trimmedEvents;
  let nextMs = 0;
  for (const [key, run] of store.tables.events.entries({ prefix })) {
    if (size <= maxSize) break;
    const graceEndMs = numberAt(key, prefix.length) + graceMs;
    if (graceEndMs > store.nowMs || store.budget <= 0) {
      nextMs = Math.max(graceEndMs, store.nowMs + 1);
      break;
    }
    store.budget -= 1 + (run.length >> 12);
    size -= sizeOfRun(run.length);
    last = numberAt(key, prefix.length + SORTABLE_LENGTH);
  }
  if (last > queue.trimmedEvents) store.trimEvents(queue, queue.events - last, Infinity);
  return nextMs;
}

/** The client of a flow has gone. */
function continueFlow(store: Store, flowId: string, phase: string): void {
  if (phase === FlowPhase.adding) {
    addNextPiece(store, flowId, store.nowMs);
    return;
  }
  const { successors } = store.tables;
  const [key] = firstOf(successors.keys({ prefix: piecePrefix(flowId) }), 1);
  if (key === undefined) store.endLease(Lease.flow + flowId);
  else {
    successors.delete(key);
    store.setLease(Lease.flow + flowId, FlowPhase.dropping, store.nowMs + 1);
  }
}
