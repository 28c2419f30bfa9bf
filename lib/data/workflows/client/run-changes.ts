import { randomUUID } from 'node:crypto';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { hasCode } from '../../queues/client/insist.ts';
import type { TransactionOptions } from '../../transactions/client/transaction-runner.ts';
import { describeRun } from '../errors.ts';
import { hasFailed, type Head, listKey, parsePlace, RunKeys, type StepRecord, upkeepKey } from '../layout.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import type { RunStartOptions } from '../types.ts';
import { type NewRun, RunEdit } from './run-edit.ts';
import type { RunStore } from './run-store.ts';

/* Changes of runs that the handle, HTTP and the workers share, and that are more than one call of `RunEdit`. */

const AT_ONCE = 100;
const PAGE_LENGTH = 1000;
const MAX_RETRIED_NAMES = 1000;
const TAKE_OVER_MS = 60_000;

export async function startRun(
  store: RunStore,
  input: unknown,
  options: RunStartOptions & NewRun,
  call: TransactionOptions,
): Promise<{ id: string; started: boolean }> {
  const { id = randomUUID() } = options;
  try {
    // Most ids are free, so the first try saves the read.
    return await store.edit(
      id,
      (edit) => {
        edit.requireHead(0);
        edit.create(input, store.wallNow(), options);
        return { id, started: true };
      },
      call,
    );
  } catch (error) {
    // A repeat needs no room.
    if (!hasCode(error, 'CONFLICT', 'MEMORY_FULL', 'DISK_FULL', 'LIMIT')) throw error;
    return store.edit(
      id,
      async (edit) => ({ id, started: await edit.start(input, store.wallNow(), options) }),
      call,
    );
  }
}

/**
 * Resolves to false for a repeat. The run keeps the key, so a program may use it for other runs, too. With a `fingerprint`, it is
 * also the key of the command, as over HTTP, where a key serves one request.
 */
export function sendEvent(
  store: RunStore,
  id: string,
  event: string,
  value: unknown,
  { idempotencyKey, ...call }: TransactionOptions,
): Promise<boolean> {
  const message = { event, value: value ?? null, sentMs: store.wallNow() };
  return store.edit(
    id,
    (edit) => edit.send(message, idempotencyKey, () => store.count(edit.keys.inbox)),
    call.fingerprint === undefined ? call : { ...call, idempotencyKey },
  );
}

/** Resolves to false if the run is running already. `steps` names further steps that get new attempts. */
export async function retryRun(
  store: RunStore,
  id: string,
  steps: readonly string[] | undefined,
  call: TransactionOptions,
): Promise<boolean> {
  const keys = new RunKeys(id);
  const unknown = new Set(steps);
  if (unknown.size > MAX_RETRIED_NAMES)
    throw new CordwoodError('LIMIT', `a retry names at most ${MAX_RETRIED_NAMES} steps`);
  const names = unknown.size === 0 ? undefined : [...unknown];
  const isFailed = names !== undefined && (await store.head(id, keys)).head?.state === 'failed';
  for (let after: string | undefined, more = isFailed; more;) {
    const page = await store.page<StepRecord>(keys.steps, after, PAGE_LENGTH);
    for (const { key, value } of page.entries)
      if (hasFailed(value)) unknown.delete(parsePlace(key.slice(keys.steps.length)).name);
    [after, more] = [page.entries.at(-1)?.key, page.more];
  }
  if (isFailed && unknown.size > 0) {
    const step = JSON.stringify([...unknown][0]!.slice(0, MAX_NAME_BYTES));
    throw new CordwoodError('NOT_FOUND', `${describeRun(store.workflow, id)} has no failed step ${step}`);
  }
  return store.edit(id, (edit) => edit.retry(isFailed ? names : undefined), call);
}

/** Cancels the children that a run has not heard from. */
export async function cancelChildren(store: RunStore, id: string, head: Head): Promise<void> {
  const { steps } = new RunKeys(id);
  const prefix = `${steps}${head.round ?? 0}/child/`;
  for (let after: string | undefined, more = true; more;) {
    const page = await store.page<StepRecord>(prefix, after, AT_ONCE);
    const open = page.entries.filter(({ value }) => value.order === undefined && value.child !== undefined);
    await Promise.all(
      open.map(({ key, value: { child } }) => {
        const parent = {
          workflow: store.workflow,
          id,
          startedMs: head.startedMs,
          place: key.slice(steps.length),
        };
        return store.commit((attempt) =>
          new RunEdit(attempt, child!.workflow, child!.id).cancel(store.wallNow(), parent),
        );
      }),
    );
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
    const page = await store.page(prefix, undefined, PAGE_LENGTH);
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
        const { format, startedMs, round } = head;
        const rest: Head = { format, state: 'cancelled', startedMs, round, isRemoved: true };
        await edit.tellParent(head);
        edit.cancelJobs(head);
        edit.map.put(edit.keys.head, rest);
        edit.map.delete(edit.keys.input);
        edit.map.delete(listKey(id, head));
        // If the caller dies, a worker does the rest. A run that has ended has such a job already.
        if (hasRoom && head.state === 'running') edit.plan('expire', TAKE_OVER_MS);
        return rest;
      },
      call,
    );
  const marked = await mark(true).catch((error: unknown) => {
    if (!hasCode(error, 'MEMORY_FULL', 'DISK_FULL')) throw error;
    return mark(false);
  });
  if (marked === undefined) return false;
  const isGone = new Error();
  const guard = async (edit: RunEdit): Promise<void> => {
    if ((await edit.readAnyHead())?.isRemoved !== true) throw isGone;
  };
  try {
    await cancelChildren(store, id, marked);
    const keys = new RunKeys(id);
    for (const prefix of [keys.steps, keys.inbox, keys.seen]) await clearInPieces(store, id, prefix, guard);
    await store.edit(id, async (edit) => {
      await guard(edit);
      edit.map.delete(keys.head);
      edit.upkeep.cancel(upkeepKey(id));
    });
  } catch (error) {
    if (error === isGone) return true;
    if (!CordwoodError.is(error)) throw error;
    const message = `only a part of the run was deleted; repeat the call for the rest (${error.message})`;
    throw new CordwoodError(error.code, message, { outcome: 'unknown', cause: error });
  }
  return true;
}
