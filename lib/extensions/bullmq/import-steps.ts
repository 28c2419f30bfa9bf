import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Answer } from '../../client/client-core.ts';
import type { Client } from '../../client/client.ts';
import {
  type CopySource,
  type CopyStep,
  type JobChoice,
  UNKNOWN_OUTCOME,
} from '../../operations/data-copy.ts';
import { oneLine } from '../../util/text.ts';
import { RulesPart } from './state/bull-part.ts';
import { BULL_OP, type ImportedJob, List, Standing, type StoredJob } from './state/calls.ts';
import { claimKey } from './state/deduplication.ts';
import { readLink } from './state/flows.ts';
import { type JobRecord, numberAt, type QueueRecord } from './state/records.ts';
import { schedulerOf } from './state/scheduling.ts';
import { firstOf, type Store } from './state/store.ts';

/* The commands that bring jobs of a backup into a running queue, for `restore` and `undo`. */

/** Active jobs become waiting ones, and were ahead of those. */
export const LISTS: readonly List[] = [
  List.active,
  List.wait,
  List.prioritized,
  List.delayed,
  List.waitingChildren,
  List.completed,
  List.failed,
];
/** Jobs, lines or links in one command, and about the most characters. */
export const PAGE = 100;
const PAGE_SIZE = 256 << 10;
/** A setting that tells the repeat of an interrupted restore that the pause is its own. */
export const PAUSED_BY_RESTORE = 'pausedByRestore';

export type PendingLink = readonly [parentId: string, childKey: string];

export const call = (name: string, queue: string, ...inputs: unknown[]): Uint8Array =>
  encodeValue([BULL_OP, name, [queue, ...inputs]]);
export const setup = (...parts: Parameters<typeof call>): CopyStep => ({ body: call(...parts), items: 0 });

export function partOf({ parts }: CopySource): RulesPart {
  return parts.find((part) => part instanceof RulesPart)!;
}

export function answerOf({ status, body }: Answer): unknown {
  if (status !== Status.ok)
    throw new CordwoodError(
      'BAD_COMMAND',
      `the BullMQ store rejected the command: ${String(decodeValue(body))}`,
    );
  return decodeValue(body);
}

/** Adds the children for which these jobs wait to `awaited`. */
export function* jobSteps(
  store: Store,
  jobs: readonly JobRecord[],
  as: string,
  nowMs: number,
  awaited: PendingLink[],
  choice?: JobChoice,
): Generator<CopyStep> {
  const wanted = jobs.filter(({ id }) => choice?.live.has(id) !== true && choice?.spent.has(id) !== true);
  const kept = (answer: Answer): number =>
    answer.status === Status.ok
      ? (decodeValue(answer.body) as boolean[]).filter((isOwn) => !isOwn).length
      : 0;
  for (const page of pagesOf(
    wanted.map((job) => withLaterFailure(importOf(store, job, as, nowMs), choice, nowMs)),
  ))
    yield { body: call('importJobs', as, page), items: page.length, kept, jobIds: page.map(([[id]]) => id) };
  const { children, logs } = store.tables;
  for (const { id, details, queue, shelf, state } of jobs) {
    let first = 0;
    const lines =
      details?.logs === undefined ? [] : Array.from(logs.entries({ prefix: shelf }), ([, line]) => line);
    for (const page of pagesOf(lines)) {
      yield setup('importLogs', as, id, first, page);
      first += page.length;
    }
    if (details?.isParent !== true) continue;
    const links = firstOf(children.entries({ prefix: shelf }), Infinity).map(([key, stored]) => {
      const standing = key[shelf.length] as Standing;
      const [child, value] = readLink(key.slice(shelf.length + 1), stored);
      return [standing, childKeyIn(as, queue.name, child, standing), value] as const;
    });
    for (const page of pagesOf(links))
      yield setup('restoreChildren', as, id, page, state === List.waitingChildren);
    for (const [standing, key] of links) if (standing === Standing.unprocessed) awaited.push([id, key]);
  }
}

/** Returns the key of a child for the copy `as` of its parent's queue. */
function childKeyIn(as: string, original: string, key: string, standing: Standing): string {
  if (as === original) return key;
  if (key.startsWith(`${original}:`)) return as + key.slice(original.length);
  // A pending child in another queue stays the original's. Under its own key, it would be removed with the copy.
  return standing === Standing.unprocessed ? `${as}:${key}` : key;
}

/** They come last, because the children may be in a queue that is copied later. */
export function* settlingSteps(
  as: string,
  awaited: readonly PendingLink[],
  onNote: (text: string) => void,
): Generator<CopyStep> {
  let isNoted = false;
  const onAnswer = (answer: Answer): void => {
    const [id] = answerOf(answer) as string[];
    if (id === undefined || isNoted) return;
    isNoted = true;
    onNote(
      `some jobs, such as ${oneLine(id)}, wait for children that are missing: restore all queues of their flows under their own names, or remove those jobs`,
    );
  };
  for (const page of pagesOf(awaited)) yield { ...setup('settleChildren', as, page), isLast: true, onAnswer };
}

function importOf(store: Store, job: JobRecord, as: string, nowMs: number): ImportedJob {
  const id = job.details?.deduplicationId;
  const [holder, endMs = 0] =
    (id === undefined ? undefined : store.lease(claimKey(store, job.queue, id))) ?? [];
  const claimMs = holder !== job.id || (endMs !== 0 && endMs <= nowMs) ? null : Math.max(0, endMs - nowMs);
  const stored: [...StoredJob] = [...store.show(job)];
  const parent = stored[12]?.parent;
  if (parent?.queueKey === job.queue.name)
    stored[12] = { ...stored[12], parent: { ...parent, queueKey: as } };
  return [stored, job.state!, numberAt(job.place, 0), claimMs];
}

/** Returns the job as a failed one, if the later log has recorded a permanent failure or the operator has chosen one. */
export function withLaterFailure(
  job: ImportedJob,
  choice: JobChoice | undefined,
  nowMs: number,
): ImportedJob {
  const stored: [...StoredJob] = [...job[0]];
  const record = choice?.failures?.get(stored[0])?.();
  if (record === undefined && choice?.setAside?.has(stored[0]) !== true) return job;
  stored[10] = nowMs;
  stored[12] = {
    ...stored[12],
    failedReason: record === undefined ? UNKNOWN_OUTCOME : (decodeValue(record) as string),
  };
  return [stored, List.failed, nowMs, null];
}

function* pagesOf<Item>(items: readonly Item[]): Generator<Item[]> {
  let page: Item[] = [];
  let size = 0;
  for (const item of items) {
    const { length } = JSON.stringify(item);
    if (page.length === PAGE || (page.length > 0 && size + length > PAGE_SIZE)) {
      yield page;
      [page, size] = [[], 0];
    }
    page.push(item);
    size += length;
  }
  if (page.length > 0) yield page;
}

export function schedulerIdsOf(store: Store, queue: QueueRecord): string[] {
  return Array.from(
    store.tables.lists.entries({ prefix: `${List.schedulers}${queue.name}\0` }),
    ([, id]) => id,
  );
}

export function schedulerSteps(store: Store, queue: QueueRecord, as: string): CopyStep[] {
  return schedulerIdsOf(store, queue).map((id) =>
    setup('importScheduler', as, id, schedulerOf(store, queue, id)),
  );
}

export async function jobOn(client: Client, queue: string, id: string): Promise<StoredJob | null> {
  return answerOf(await client.query(call('job', queue, id))) as StoredJob | null;
}

export async function settingsOn(client: Client, queue: string): Promise<Map<string, string>> {
  return new Map(answerOf(await client.query(call('settings', queue))) as [string, string][]);
}
