import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { writeArrayHeader } from '../../bytes/msgpack-in-place.ts';
import {
  commandIn,
  type CopySource,
  type CopyStep,
  type DataCopy,
  encoded,
  runOn,
} from '../../operations/data-copy.ts';
import { copy as mapCopy } from '../../data/maps/copy.ts';
import { MapOp, Maps } from '../../data/maps/operations.ts';
import { readableEntries } from '../../data/maps/readable-entries.ts';
import { isPausedOn, pauseUntilResume, queueCopy } from '../../data/queues/copy.ts';
import { Queues } from '../../data/queues/operations.ts';
import { listedOf } from './client/run-edit.ts';
import {
  awaitsChild,
  type Head,
  idInList,
  listKey,
  listPrefix,
  LISTS,
  rejoinKey,
  RUN_STATES,
  type RunJob,
  RunKeys,
  type StepRecord,
  storeName,
  REMOVING,
  TAKEN,
  type UpkeepJob,
  upkeepName,
} from './layout.ts';

/** Returns how a map or a queue with the runs of a workflow is copied; undefined for any other. */
export function workflowCopy(kind: string, name: string): DataCopy | undefined {
  if (!name.startsWith(storeName('')) || name.includes('/')) return undefined;
  return kind === 'map' ? runs : kind === 'queue' ? jobs : undefined;
}

/**
 * A run is copied whole, or not at all if the cluster has one with its id. Key by key, a live run would get back the events
 * that it has received, and the steps of an earlier run with its id. So each key is written only while the run has no head, and
 * the heads come last: until then, no worker sees the run. Its entries in the lists and ids come with the head, or it would look lost.
 */
const runs: DataCopy = {
  ...mapCopy,
  async *steps(source, name, { as, client, destination, isPaused, onGap, onLeft, onNote }) {
    // Pause the queue first, or workers would add jobs for the copied runs before the queue's own jobs are
    // copied.
    if (isPaused) yield* pauseUntilResume(client, as);
    if (isPaused || (await isPausedOn(client, as)))
      onNote(`the queue ${as} is paused. To resume it: ${commandIn(destination, 'queue', 'resume', as)}`);
    const ignore = (): void => undefined;
    let last = { range: '', isWhole: true };
    /**
     * Skip a run that is incomplete. Without its input or a step, its replay would differ from what it has
     * already done.
     */
    const isOfWholeRun = ({ key }: Result): boolean => {
      const keys = source.hasGaps ? keysOf(key as string) : undefined;
      if (keys === undefined) return true;
      if (keys.range !== last.range) {
        last = { range: keys.range, isWhole: true };
        Array.from(readableEntries(source, name, keys.range, () => (last.isWhole = false)));
      }
      return last.isWhole;
    };
    const entries = function* (onLost: typeof onGap): Generator<Result> {
      for (const entry of readableEntries(source, name, '', onLost)) if (isOfWholeRun(entry)) yield entry;
    };
    function* put({ key, value, endMs }: Result): Generator<CopyStep> {
      const ttlMs = typeof endMs === 'number' ? endMs - source.nowMs : undefined;
      if (ttlMs !== undefined && ttlMs <= 0) return;
      const listed = isHead({ key }) ? listingOf(as, key as string, value as Uint8Array) : [];
      const body = putUnlessLive(as, key as string, value as Uint8Array, ttlMs, listed);
      const items = 1 + listed.length;
      yield {
        body,
        items,
        kept: ({ status }) => (status === Status.conflict ? items : 0),
        onAnswer({ status }) {
          if (status === Status.conflict && isHead({ key }))
            onLeft(`the run ${JSON.stringify(idOf(key as string))}, whose ID is in use by a newer run`);
        },
      };
    }
    const all = entries((what) => onGap(`${what}, and therefore the whole run`));
    let hasParents = false;
    for (const entry of inOrderOfArrival(source, name, all)) {
      hasParents ||= waitingParent(entry) !== undefined;
      if (!isHead(entry) && ![LISTS, TAKEN].some((prefix) => (entry['key'] as string).startsWith(prefix)))
        yield* put(entry);
    }
    let waits = true;
    for (const entry of entries(ignore)) {
      if (!isHead(entry)) continue;
      for (const step of put({ ...entry, value: withoutJob(entry['value'] as Uint8Array) }))
        yield { ...step, waits };
      waits = false;
    }
    if (hasParents && as.startsWith(storeName(''))) yield* rejoins(as, entries(ignore));
  },
};

/** Returns the id of the run if this is the record of a step that waits for a child. */
export function waitingParent({ key, value }: Result): string | undefined {
  const [, id] = /^run\/(\P{Cc}+)\p{Cc}step\/\d+\/child\//u.exec(key as string) ?? [];
  return id !== undefined && awaitsChild(decodeValue(value as Uint8Array) as StepRecord) ? id : undefined;
}

/**
 * Adds jobs that make the workers check the children of these runs, which may have ended since the backup.
 * That is harmless for a live run.
 */
function* rejoins(map: string, entries: Iterable<Result>): Generator<CopyStep> {
  const name = upkeepName(map.slice(storeName('').length));
  let last: string | undefined;
  for (const entry of entries) {
    const run = waitingParent(entry);
    if (run === undefined || run === last) continue;
    const value = encodeValue({ task: 'rejoin', run } satisfies UpkeepJob);
    const body = encoded(Queues.push, { name, value, key: rejoinKey(run), debounce: true });
    yield { body, items: 0, waits: last === undefined };
    last = run;
  }
}

/**
 * Copies failed jobs as waiting jobs. A run refers to its failed job by id, and the copy gets a new id.
 * Workers would mistake a failed copy for a job that crashed them, and fail a run that has been retried
 * since. A waiting job makes them check the run, and fails again if the run is still failed.
 */
const jobs: DataCopy = queueCopy(
  ({ id, original, push: { failedTries: _tries, reason: _reason, ...push } }) => ({
    id,
    push: original?.attempts.length ? { ...push, value: markedAsTaken(push['value'] as Uint8Array) } : push,
  }),
);

/**
 * Marks a job as taken, because its copy lacks the attempts which show that a worker may have started the
 * run.
 */
function markedAsTaken(bytes: Uint8Array): Uint8Array {
  const job = decodeValue(bytes) as Partial<RunJob> | null;
  return typeof job?.run === 'string' ? encodeValue({ ...job, untaken: false }) : bytes;
}

/** Returns the keys of the run to which a key belongs; undefined for those of the workflow itself. */
function keysOf(key: string): RunKeys | undefined {
  if (RUN_STATES.some((state) => key.startsWith(listPrefix(state)))) return new RunKeys(idInList(key));
  if (key.startsWith(REMOVING)) return new RunKeys(key.slice(REMOVING.length));
  const id = idOf(key);
  return id === undefined ? undefined : new RunKeys(id);
}

/** Extracts the run's id from a key. An id contains no control characters, and is followed by one. */
export function idOf(key: string): string | undefined {
  return /^\w+\/(\P{Cc}+)\p{Cc}/u.exec(key)?.[1];
}

export function isHead({ key }: Result): boolean {
  return key === keysOf(key as string)?.head;
}

/** Yields the entries by their keys, but the events of a run by their revisions, since that is how they are received. */
function* inOrderOfArrival(source: CopySource, name: string, entries: Iterable<Result>): Generator<Result> {
  for (const entry of entries) {
    const key = entry['key'] as string;
    const keys = keysOf(key);
    if (keys === undefined || !key.startsWith(keys.inbox)) yield entry;
    if (key !== keys?.head) continue;
    const inbox = Array.from(
      readableEntries(source, name, keys.inbox, () => undefined),
      (event) => ({ key: event['key'], revision: event['revision'] }),
    );
    for (const event of inbox.sort((a, b) => (a['revision'] as number) - (b['revision'] as number)))
      yield { ...runOn(source, Maps.get, { name, key: event['key'] }), key: event['key'] };
  }
}

/**
 * Removes `failedJob` from a head. In another cluster, that id may belong to another run's job, which a retry
 * would cancel.
 */
function withoutJob(bytes: Uint8Array): Uint8Array {
  const { failedJob, ...head } = decodeValue(bytes) as Head;
  return failedJob === undefined ? bytes : encodeValue(head);
}

/** Returns the changes of a `transact` that list the run with this head. */
function listingOf(map: string, key: string, bytes: Uint8Array): unknown[][] {
  const head = decodeValue(bytes) as Head;
  if (head.isRemoved === true) return [];
  const id = idOf(key)!;
  return [
    [map, listKey(id, head), listedOf(head)],
    [map, new RunKeys(id).taken, head.startedMs],
  ];
}

/** Encodes a `transact` that puts a key unless the map already has that key, or the head of its run. */
function putUnlessLive(
  map: string,
  key: string,
  value: Uint8Array,
  ttlMs: number | undefined,
  listed: readonly unknown[][],
): Uint8Array {
  const out = new ByteWriter(256 + value.length);
  writeArrayHeader(out, 3);
  const absent = [...new Set([key, keysOf(key)?.head ?? key])].map((each) => [map, each, 0]);
  writeValue(out.u8(MapOp.transact), absent);
  writeArrayHeader(out, 1 + listed.length);
  for (const change of listed) writeValue(out, change);
  writeArrayHeader(out, ttlMs === undefined ? 3 : 4);
  writeValue(out, map);
  writeValue(out, key);
  out.bytes(value);
  if (ttlMs !== undefined) writeValue(out, ttlMs);
  return out.take();
}
