import { type FlowPiece, List, type NewJob, PAGE_ENTRIES, Refusal } from './calls.ts';
import { deduplicate } from './deduplication.ts';
import * as flows from './flows.ts';
import * as moves from './moves.ts';
import { type JobRecord, keyPart, numberAt, type QueueRecord, text, whole } from './records.ts';
import { Lease, type Store } from './store.ts';

/*
 * How jobs and flows are added. A flow that is too large for one command is first stored in pieces, which nobody sees and
 * which are dropped if the client goes. From its first added piece on, the others follow: by commands of the client, or
 * by ticks if that has gone. So a flow is added whole or not at all.
 */

/** The texts of the lease of a flow. `call`: the pieces are those of a large call. */
export const FlowPhase = {
  staging: 'staging',
  adding: 'adding',
  dropping: 'dropping',
  call: 'call',
} as const;

/** How long the cluster waits for the next piece. */
export const STAGING_MS = 60_000;

export function piecePrefix(flowId: string): string {
  return `\0${flowId}\0`;
}

/** Adds jobs to several queues. Returns their ids. */
export function addPiece(store: Store, [jobs, unfinished]: FlowPiece, atMs: number): (string | Refusal)[] {
  const ids = jobs.map(([queue, job]) => addOne(store, store.queue(keyPart(queue)), job, false));
  const parents = jobs.map(([, job]) => store.jobAt(parentKeyOf(job)));
  for (const parent of parents) if (parent?.details?.lacksChildren) parent.note({ lacksChildren: undefined });
  for (const key of unfinished) store.jobAt(key)?.note({ lacksChildren: true });
  // Only now, because a parent whose first child has completed before must wait for the others. One that could not get
  // a child does not run.
  const incomplete = new Set(parents.filter((_, at) => ids[at] === Refusal.otherParent));
  for (const parent of new Set<JobRecord | undefined>(parents))
    if (parent !== undefined && !incomplete.has(parent)) flows.releaseIfDone(store, parent, whole(atMs));
  return ids;
}

/** Adds the first stored piece of a flow. Returns its number and the ids of its jobs; null if none is left. */
export function addNextPiece(
  store: Store,
  flowId: string,
  atMs: number,
): [number: number, ids: (string | Refusal)[]] | null {
  const { successors } = store.tables;
  const prefix = piecePrefix(flowId);
  const [key, piece] = successors.first({ prefix }) ?? [];
  if (key === undefined) {
    store.endLease(Lease.flow + flowId);
    return null;
  }
  successors.delete(key);
  const ids = addPiece(store, piece as FlowPiece, atMs);
  store.budget -= PAGE_ENTRIES;
  return [numberAt(key, prefix.length), ids];
}

/** Returns a piece in which nothing can make `addPiece` throw. In a tick, that would stop all nodes. */
export function checkedPiece([jobs, unfinished]: FlowPiece): FlowPiece {
  const checked = ([id, name, data, options, timestamp, placement]: NewJob): NewJob => {
    const { delay = 0, priority = 0, parent, scheduler, deduplication: how } = placement ?? {};
    return [
      id === null ? null : text(id),
      text(name),
      text(data),
      text(options),
      whole(timestamp),
      {
        ...placement,
        delay: whole(delay),
        priority: whole(priority),
        parent:
          parent === undefined
            ? undefined
            : { ...parent, id: text(parent.id), queueKey: text(parent.queueKey) },
        scheduler: scheduler === undefined ? undefined : text(scheduler),
        deduplication: how === undefined ? undefined : { ...how, id: text(how.id), ttl: whole(how.ttl ?? 0) },
      },
    ];
  };
  return [jobs.map(([queue, job]) => [keyPart(queue), checked(job)]), unfinished.map(text)];
}

function parentKeyOf([, , , , , placement]: NewJob): string | null {
  const parent = placement?.parent;
  return parent === undefined ? null : `${text(parent.queueKey)}:${text(parent.id)}`;
}

/** Returns the id of the new job, or of the one that stands for it. */
export function addOne(
  store: Store,
  queue: QueueRecord,
  given: NewJob,
  releasesParent: boolean,
): string | Refusal {
  const [givenId, , , , , placement] = given;
  const timestamp = whole(given[4]);
  const parent = store.jobAt(parentKeyOf(given));
  if (parent === undefined && placement?.parent !== undefined) return Refusal.noParent;

  // The counter also counts jobs with ids of their own, and those that are not added.
  queue.isChanged = true;
  let id = String(++queue.lastId);
  if (givenId !== null) id = text(givenId);
  // A parent may outlive the obliteration of its queue, after which the counter begins again.
  else while (store.job(queue, id) !== undefined) id = String(++queue.lastId);

  const existing = givenId === null ? undefined : store.job(queue, id);
  if (existing !== undefined) {
    if (parent !== undefined) {
      if ((store.jobAt(existing.parentKey) ?? parent) !== parent) return Refusal.otherParent;
      flows.adopt(store, parent, existing, placement!.parent!);
      if (releasesParent && existing.state === List.completed) flows.releaseIfDone(store, parent, timestamp);
    }
    queue.emit(['duplicated', id]);
    return id;
  }
  const holderId = placement?.deduplication === undefined ? null : deduplicate(store, queue, id, given);
  if (holderId !== null) return holderId;

  const job = moves.create(store, queue, id, given, timestamp);
  if (placement?.awaitsChildren === true) {
    moves.putByTime(store, job, List.waitingChildren, timestamp);
    queue.emit(['waiting-children', id]);
  } else moves.admit(store, job, placement?.lifo === true);
  if (parent !== undefined) flows.adopt(store, parent, job, placement!.parent!);
  return id;
}

/** Returns the pieces that are stored for a large call (`large-calls.ts`), joined. */
export function stagedBytes({ successors }: Store['tables'], callId: string): Buffer {
  const pieces = [...successors.entries({ prefix: piecePrefix(callId) })].map(([, piece]) => piece);
  return Buffer.concat(pieces.filter((piece) => piece instanceof Uint8Array));
}
