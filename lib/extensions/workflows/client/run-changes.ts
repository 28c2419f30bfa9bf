import { randomUUID } from 'node:crypto';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { QueryOptions } from '../../../client/options.ts';
import { isOutage } from '../../../client/outage.ts';
import { hasCode } from '../../../data/queues/client/retry-command.ts';
import type { TransactionOptions } from '../../../data/transactions/client/transaction-runner.ts';
import { describeRun } from '../errors.ts';
import {
  awaitsChild,
  hasFailed,
  type Head,
  type Message,
  namesOf,
  type Parent,
  parsePlace,
  REMOVING,
  RunKeys,
  type StepRecord,
  upkeepKey,
} from '../layout.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import type { RunReuseOptions, RunStartOptions } from '../types.ts';
import { gatherRemains } from './remains.ts';
import type { NewRun, RunEdit } from './run-edit.ts';
import { RunStore } from './run-store.ts';
import { jobsOfRun } from './untaken-job.ts';
import { asDeclared } from '../../../client/calls/command-watch.ts';

/* Changes of runs that the handle, HTTP and the workers share, and that are more than one call of `RunEdit`. */

const AT_ONCE = 100;
const PAGE_LENGTH = 1000;
const MAX_RETRIED_NAMES = 1000;
const TAKE_OVER_MS = 60_000;

export async function startRun(
  store: RunStore,
  input: unknown,
  options: RunStartOptions & RunReuseOptions & NewRun,
  call: TransactionOptions,
): Promise<{ id: string; started: boolean }> {
  const { id } = options;
  try {
    return await startWithId(store, id ?? randomUUID(), input, options, call);
  } catch (error) {
    if (id === undefined || !hasCode(error, 'RESPONSE_DROPPED')) throw error;
    // The fingerprint was dropped with the response, so only the run itself shows that the key was not used for another.
    const { head } = await store
      .head(id, new RunKeys(id), { signal: call.signal, timeoutMs: call.timeoutMs })
      // Ignore a failed read, whose error would wrongly say that nothing was applied.
      .catch(() => ({ head: undefined }));
    if (head === undefined) throw error;
    return { id, started: false };
  }
}

async function startWithId(
  store: RunStore,
  id: string,
  input: unknown,
  options: RunStartOptions & RunReuseOptions & NewRun,
  call: TransactionOptions,
): Promise<{ id: string; started: boolean }> {
  try {
    // Most ids are free, so the first try saves the read.
    return await store.edit(
      id,
      (edit) => {
        edit.requireFreeId();
        edit.create(input, store.wallNow(), options);
        return { id, started: true };
      },
      call,
    );
  } catch (error) {
    // A full cluster is no reason to fail yet, because the run may already exist, which needs no space.
    if (!hasCode(error, 'CONFLICT', 'MEMORY_FULL', 'DISK_FULL', 'LIMIT')) throw error;
    if (options.reuseId === true && hasCode(error, 'CONFLICT')) await removeEnded(store, id, call);
    return store.edit(
      id,
      async (edit) => ({ id, started: await edit.start(input, store.wallNow(), options) }),
      call,
    );
  }
}

/** Frees the id of a run that has ended. One that has lost data, or has failed to undo its steps, is left to an operator. */
async function removeEnded(
  store: RunStore,
  id: string,
  { signal, timeoutMs }: TransactionOptions,
): Promise<void> {
  const [found] = (await store.page<Head>(new RunKeys(id).head, undefined, 1, { signal, timeoutMs })).entries;
  if (found === undefined || found.value.state === 'running' || found.value.isLost === true) return;
  if (found.value.state === 'failed' && found.value.isCancelling === true) return;
  // A transaction's function gets here only if it may make the start.
  await asDeclared(true, () =>
    removeRun(store, id, { signal, timeoutMs }, (edit) => edit.requireHead(found.revision)),
  ).catch((error: unknown) => {
    if (!hasCode(error, 'CONFLICT')) throw error;
    // A worker or another caller has changed the run meanwhile.
    return removeEnded(store, id, { signal, timeoutMs });
  });
}

/**
 * Tells the parent of a run that has just ended, since no worker may be left for its `close` job. It does not reject: that
 * job and the parent's workers do the same later.
 */
export async function tellParentNow(
  store: RunStore,
  id: string,
  { signal, timeoutMs }: TransactionOptions = {},
): Promise<void> {
  const tell = async (edit: RunEdit): Promise<void> => {
    const head = await edit.readHead();
    if (head !== undefined && head.state !== 'running') await edit.tellParent(head);
  };
  await store.edit(id, tell, { signal, timeoutMs }).catch(() => undefined);
}

/**
 * Resolves to false for a duplicate. The run stores the idempotency key, so a program may use the same key
 * for other runs. With a `fingerprint`, it is also the key of the command, as over HTTP, where a key serves
 * one request.
 */
export function sendEvent(
  store: RunStore,
  id: string,
  { event, value, isChecked, receipt }: Pick<Message, 'event' | 'value' | 'isChecked' | 'receipt'>,
  { idempotencyKey, ...call }: TransactionOptions,
): Promise<boolean> {
  const message = { event, value: value ?? null, isChecked, receipt, sentMs: store.wallNow() };
  return store.edit(
    id,
    (edit) => edit.send(message, idempotencyKey, store),
    call.fingerprint === undefined
      ? { ...call, independent: idempotencyKey !== undefined || call.independent }
      : { ...call, idempotencyKey },
  );
}

/**
 * Continues a failed run. A running run makes its next attempts now, and gets a new job if it has lost its
 * own. Resolves to false if there was nothing to do. `steps` names further failed steps that get new
 * attempts.
 */
export async function retryRun(
  store: RunStore,
  id: string,
  steps: readonly string[] | undefined,
  call: TransactionOptions,
): Promise<boolean> {
  const keys = new RunKeys(id);
  const unknown = new Set(steps);
  if (unknown.size > MAX_RETRIED_NAMES)
    throw new CordwoodError('LIMIT', `a retry can name at most ${MAX_RETRIED_NAMES} steps`);
  const names = steps && [...unknown];
  const query = { signal: call.signal, timeoutMs: call.timeoutMs };
  const { head } = await store.head(id, keys, query);
  const [isRunning, isFailed] = [head?.state === 'running', head?.state === 'failed'];
  const prefix = `${keys.steps}${head?.round ?? 0}/`;
  const paused: string[] = [];
  for (let after: string | undefined, more = isRunning || unknown.size > 0; more;) {
    const page = await store.page<StepRecord>(prefix, after, PAGE_LENGTH, query);
    for (const { key, value } of page.entries) {
      const place = key.slice(keys.steps.length);
      const { kind } = parsePlace(place);
      if (hasFailed(value)) for (const name of namesOf(place, value)) unknown.delete(name);
      else if (kind === 'step' && value.state === 'waiting' && paused.length < MAX_RETRIED_NAMES)
        paused.push(place);
    }
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
  if (isFailed && unknown.size > 0) {
    const step = JSON.stringify([...unknown][0]!.slice(0, MAX_NAME_BYTES));
    throw new CordwoodError('NOT_FOUND', `${describeRun(store.workflow, id)} has no failed step ${step}`);
  }
  const jobs = isRunning && paused.length === 0 ? await jobsOfRun(store.calls, store.name, id, query) : [];
  const isHelped = isRunning && jobs.every(({ state }) => state === 'failed' || state === 'done');
  return store.edit(
    id,
    async (edit) => (await edit.retry(isFailed ? names : undefined, paused)) || isHelped,
    call,
  );
}

function isFull(error: unknown): boolean {
  return hasCode(error, 'MEMORY_FULL', 'DISK_FULL') || (hasCode(error, 'LIMIT') && isOutage(error));
}

/** Resolves to false if the run is done or cancelled already. With `parent`, only a child of that one is cancelled. */
export async function cancelRun(
  store: RunStore,
  id: string,
  { force, ...call }: TransactionOptions & { readonly force?: boolean | undefined } = {},
  parent?: Parent,
): Promise<boolean> {
  const cancel = (hasRoom: boolean): Promise<boolean> =>
    store.edit(id, (edit) => edit.cancel(store.wallNow(), hasRoom, parent, force), call);
  try {
    const isCancelled = await cancel(true);
    // The workers cancel any descendants that the caller cannot, for example because it lacks a role.
    if (isCancelled && parent === undefined) await cancelNearest(store, id, call).catch(() => undefined);
    return isCancelled;
  } catch (error) {
    if (!isFull(error)) throw error;
  }
  if (!(await cancel(false))) return false;
  // Cancel the children now, because they may be what fills the cluster. If that fails, the workers do it
  // when there is room.
  await store
    .head(id, new RunKeys(id))
    .then(({ head }) => (head?.state === 'cancelled' ? cancelChildren(store, id, head) : undefined))
    .catch(() => undefined);
  return true;
}

/** Cancels the children whose outcome the run has not received. */
export async function cancelChildren(store: RunStore, id: string, head: Head): Promise<void> {
  for await (const children of openChildren(store, id, head))
    await Promise.all(children.map((child) => cancelRun(child.store, child.id, undefined, child.parent)));
}

/**
 * Tells the parent of a cancelled run, and cancels its nearest descendants. Its `close` job does that too,
 * but only when its workflow has a worker, and the workers of the children would continue their steps until
 * then. The number is limited to keep the call short.
 */
async function cancelNearest(root: RunStore, rootId: string, call: TransactionOptions = {}): Promise<void> {
  const limits = { signal: call.signal, timeoutMs: call.timeoutMs };
  const cancelled = [{ store: root, id: rootId }];
  let left = AT_ONCE;
  const reach = async ({ store, id, parent }: Child): Promise<void> => {
    if (await cancelRun(store, id, limits, parent)) cancelled.push({ store, id });
  };
  for (const { store, id } of cancelled) {
    const { head } = await store.head(id, new RunKeys(id), limits);
    if (head?.state !== 'cancelled') continue;
    if (store === root && head.parent !== undefined) await tellParentNow(store, id, limits);
    for await (const children of openChildren(store, id, head, limits)) {
      await Promise.all(children.slice(0, left).map(reach));
      // Count at least one, because a page of children that have all ended also costs a read.
      left -= Math.max(children.length, 1);
      if (left <= 0) return;
    }
  }
}

interface Child {
  readonly store: RunStore;
  readonly id: string;
  readonly parent: Parent;
}

/** Yields the children whose outcome the run has not received, page by page. */
export async function* openChildren(
  store: RunStore,
  id: string,
  head: Head,
  query?: QueryOptions,
): AsyncGenerator<Child[]> {
  const { steps } = new RunKeys(id);
  const prefix = `${steps}${head.round ?? 0}/child/`;
  for (let after: string | undefined, more = true; more;) {
    const page = await store.page<StepRecord>(prefix, after, AT_ONCE, query);
    yield page.entries
      .filter(({ value }) => awaitsChild(value))
      .map(({ key, value: { child } }) => ({
        store: new RunStore(store.calls, child!.workflow),
        id: child!.id,
        parent: { workflow: store.workflow, id, nonce: head.nonce, place: key.slice(steps.length) },
      }));
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
}

/** Deletes more keys than a transaction can clear. `guard` adds the conditions under which they may be deleted. */
export async function clearInPieces(
  store: RunStore,
  id: string,
  prefix: string,
  guard: (edit: RunEdit) => unknown,
): Promise<void> {
  for (let more = true; more;) {
    const page = await store.page(prefix, undefined, PAGE_LENGTH, undefined, false);
    more = page.more;
    if (page.entries.length > 0)
      await store.edit(id, async (edit) => {
        await guard(edit);
        for (const { key } of page.entries) edit.map.delete(key);
      });
  }
}

/**
 * Removes a run in any state, with commands that free space. Resolves to false if there is none. First its head is marked,
 * because a retry of a run with half a journal would repeat finished steps.
 *
 * @param require adds further conditions to that command
 */
export async function removeRun(
  store: RunStore,
  id: string,
  call?: TransactionOptions,
  require?: (edit: RunEdit) => void,
): Promise<boolean> {
  const mark = (hasRoom: boolean): Promise<Head | undefined> =>
    store.edit(
      id,
      async (edit) => {
        const head = await edit.readAnyHead();
        if (head === undefined || head.isRemoved === true) return head;
        require?.(edit);
        const { format, nonce, startedMs, round } = head;
        const isLost = head.state === 'cancelled' ? undefined : head.isLost;
        // Without room for a message to the parent, the head is kept until the parent has been told.
        const isKept = !hasRoom && head.parent !== undefined;
        const rest: Head = isKept
          ? { ...head, state: head.state === 'running' ? 'cancelled' : head.state, isLost, isRemoved: true }
          : { format, state: 'cancelled', nonce, startedMs, round, isLost, isRemoved: true };
        if (hasRoom) await edit.tellParent(head);
        edit.cancelJobs(head);
        edit.map.put(edit.keys.head, rest);
        edit.map.delete(edit.keys.input);
        edit.map.delete(edit.keys.frontier);
        edit.unlist(head);
        // If the caller dies, a worker does the rest.
        if (hasRoom) edit.plan('expire', TAKE_OVER_MS);
        else edit.map.put(REMOVING + id, true);
        return rest;
      },
      call,
    );
  const found = await mark(true).catch((error: unknown) => {
    if (!isFull(error)) throw error;
    return mark(false);
  });
  const marked = found ?? (require === undefined ? await gatherRemains(store, id, call) : undefined);
  if (marked === undefined) return false;
  const isGone = new Error();
  const guard = async (edit: RunEdit): Promise<void> => {
    const head = await edit.readAnyHead();
    if (head?.isRemoved !== true || head.nonce !== marked.nonce) throw isGone;
  };
  try {
    // Do not cancel the children of a run that has lost data. It is deleted in order to be restored, and then
    // needs them.
    if (marked.isLost !== true) await cancelChildren(store, id, marked);
    const keys = new RunKeys(id);
    for (const prefix of [keys.steps, keys.inbox, keys.marks, keys.seen])
      await clearInPieces(store, id, prefix, guard);
    await store
      .edit(id, async (edit) => {
        await guard(edit);
        await edit.tellParent(marked);
        edit.map.delete(keys.head);
        edit.map.delete(REMOVING + id);
        edit.upkeep.cancel(upkeepKey(id));
      })
      .catch((error: unknown) => {
        // The run is already invisible, and a worker removes its head when there is room to tell its parent.
        if (!isFull(error) || require !== undefined) throw error;
      });
  } catch (error) {
    if (error === isGone) return true;
    if (!CordwoodError.is(error)) throw error;
    const message = `only a part of the run was deleted; repeat the call for the rest (${error.message})`;
    throw new CordwoodError(error.code, message, { outcome: 'unknown', cause: error });
  }
  return true;
}
