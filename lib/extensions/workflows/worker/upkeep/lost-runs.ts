import type { QueryOptions } from '../../../../client/options.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { failedJobOf } from '../../client/remains.ts';
import { openChildren } from '../../client/run-changes.ts';
import { isChildOf, listedOf } from '../../client/run-edit.ts';
import type { Entry, RunStore } from '../../client/run-store.ts';
import { lossOf, lostRun } from '../../errors.ts';
import {
  FORMAT,
  type Head,
  idInList,
  type Listed,
  listKey,
  LISTS,
  LOST_NONCE,
  RUN_STATES,
  RunKeys,
  stateInList,
} from '../../layout.ts';
import { failRun } from '../jobs/conclude.ts';
import type { WorkerContext } from '../context.ts';
import { missingPart } from '../replay/missing-part.ts';

/* A run is checked whenever it is loaded. But nothing wakes one whose event, child or head is lost, so the workers look for those. */

const AT_ONCE = 100;
const MIN_ROUND_MS = 60_000;
/** A patrol takes at most a hundredth of the time, also with long journals and many children. */
const REST_FACTOR = 100;
/** Limits the rest, because a patrol that took so long has mostly waited for an outage to end. */
const MAX_REST_MS = 600_000;
/**
 * Local reads are sufficient: they only raise a suspicion, which a transaction or the run's job then
 * confirms.
 */
const LOCAL = { level: 'local' } as const;

/**
 * Returns a function that checks the next runs, unless it is too early. The function resolves to whether any
 * run had lost its head.
 */
export function patrol(context: WorkerContext): (isOver: () => boolean) => Promise<boolean> {
  const { store } = context;
  const { runtime } = store.calls;
  let after: string | undefined;
  let nextMs = 0;
  return async (isOver) => {
    const startedMs = runtime.now();
    if (startedMs < nextMs) return false;
    const { entries, more } = await store.page<Listed>(LISTS, after, AT_ONCE, LOCAL);
    let hasFound = false;
    for (const entry of entries) if (!isOver() && (await checkRun(context, entry, LOCAL))) hasFound = true;
    after = more ? entries.at(-1)!.key : undefined;
    const restMs = Math.min((runtime.now() - startedMs) * REST_FACTOR, MAX_REST_MS);
    nextMs = startedMs + Math.max(restMs, more ? 0 : MIN_ROUND_MS);
    return hasFound;
  };
}

/**
 * Checks a listed run for lost data, and wakes it or replaces its head if any is lost. Resolves to whether
 * its head was replaced.
 */
export async function checkRun(
  context: WorkerContext,
  { key }: Pick<Entry, 'key'>,
  query?: QueryOptions,
): Promise<boolean> {
  const { store } = context;
  const id = idInList(key);
  const keys = new RunKeys(id);
  try {
    const { head } = await store.head(id, keys, query);
    if (head === undefined || listKey(id, head) !== key) return await replaceHead(context, id, key);
    if (head.state !== 'running') return false;
    if (missingPart(keys, head, await store.range(keys.range, query, false)) !== undefined)
      await store.edit(id, (edit) => edit.wake(head));
    else if (await lacksChild(store, id, head, query)) await store.edit(id, (edit) => edit.planRejoin());
  } catch (error) {
    passOver(error);
  }
  return false;
}

/** One run that cannot be read must not keep the others from being checked. */
export function passOver(error: unknown): undefined {
  if (!hasCode(error, 'DATA_LOST', 'UNAUTHORIZED', 'UNSUPPORTED')) throw error;
  return undefined;
}

/**
 * Restores the list entry of a run whose ID is taken, and checks the run if it had lost that entry or its
 * head.
 */
export async function relist(context: WorkerContext, id: string): Promise<void> {
  const key = await context.store
    .edit(id, async (edit) => {
      const [head, taken] = await Promise.all([edit.readAnyHead(), edit.map.get(edit.keys.taken)]);
      if (typeof taken !== 'number' || head?.isRemoved === true) return undefined;
      // If a run has lost both its list entry and its head, nothing tells whether it had ended. It counts as
      // running, and fails.
      const keys = (head ? [head] : RUN_STATES.map((state) => ({ state, startedMs: taken }))).map((one) =>
        listKey(id, one),
      );
      for (const each of keys) if ((await edit.map.get(each)) !== undefined) return head ? undefined : each;
      edit.map.put(keys[0]!, head ? listedOf(head) : ({ startedMs: taken } satisfies Listed));
      return keys[0];
    })
    .catch(passOver);
  if (key !== undefined) await checkRun(context, { key });
}

/** Marks the id of a listed run as taken, if it has lost that key. */
export async function retake({ store }: WorkerContext, id: string): Promise<void> {
  await store
    .edit(id, async (edit) => {
      const head = (await edit.map.get(edit.keys.taken)) === undefined ? await edit.readHead() : undefined;
      if (head !== undefined) edit.map.put(edit.keys.taken, head.startedMs);
    })
    .catch(passOver);
}

async function lacksChild(store: RunStore, id: string, head: Head, query?: QueryOptions): Promise<boolean> {
  for await (const children of openChildren(store, id, head, query))
    for (const child of children) {
      const { head: own } = await child.store.head(child.id, new RunKeys(child.id), query);
      // A child that has ended may have no worker left to notify its parent, so only a running child is
      // certainly fine.
      if (isChildOf(own, child.parent) && own!.state === 'running') continue;
      // A run may leave a child's end unread in its inbox, and the child then expires. That is no loss, and
      // treating it as one would make each patrol write to an idle cluster.
      const end = `${new RunKeys(id).inbox}child/${child.parent.place}`;
      if ((await store.page(end, undefined, 1, query, false)).entries[0]?.key !== end) return true;
    }
  return false;
}

/**
 * Rebuilds a lost head from the run's list entry, so that the run can be inspected and removed, and keeps its
 * ID until then.
 */
async function replaceHead(context: WorkerContext, id: string, key: string): Promise<boolean> {
  const { store } = context;
  const state = stateInList(key);
  const error = lossOf(store.workflow, 'its record', state === 'done' || state === 'cancelled');
  const isReplaced = await store.edit(id, async (edit) => {
    const listed = (await edit.map.get(key)) as Listed | undefined;
    if (listed === undefined) return false;
    const present = await edit.readAnyHead();
    if (present !== undefined) {
      // A later run has taken the id.
      if (listKey(id, present) !== key) edit.map.delete(key);
      return false;
    }
    const { reason: _reason, ...known } = listed;
    const failedJob = state === 'failed' ? await failedJobOf(store, id) : undefined;
    const head: Head = { ...known, format: FORMAT, state, nonce: LOST_NONCE, error, failedJob, isLost: true };
    if (state !== 'running') edit.map.put(edit.keys.head, head);
    else {
      failRun(context, edit, id, head, await edit.map.get(edit.keys.input), { endedMs: store.wallNow() });
      // The job that wakes the run becomes the run's failed job.
      edit.wake(head);
    }
    return true;
  });
  if (isReplaced) context.onError(lostRun(store.workflow, id, error), { id });
  return isReplaced;
}
