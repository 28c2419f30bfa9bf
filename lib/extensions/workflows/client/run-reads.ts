import type { QueryOptions } from '../../../client/options.ts';
import { isWorthWaiting } from '../../../client/retry.ts';
import { givenOf } from '../../../util/check-options.ts';
import { pause } from '../../../util/runtime.ts';
import { hasCode } from '../../../data/queues/client/retry-command.ts';
import { JobQueue } from '../../../data/queues/client/job-queue.ts';
import { lostRun, noResult, noRun } from '../errors.ts';
import {
  byArrival,
  checkFormat,
  type Head,
  HELD,
  heldId,
  heldKey,
  idInList,
  type Listed,
  listPrefix,
  type Message,
  namesOf,
  parsePlace,
  RUN_STATES,
  RunKeys,
  type RunProgress,
  type StepRecord,
} from '../layout.ts';
import type { RunDetails, RunInfo, RunningStep, RunState, RunSummary, StepInfo } from '../types.ts';
import type { Entry, RunStore } from './run-store.ts';

/* The reads of runs that the handle, HTTP and the commands share. */

/** Limits each wait, because a node keeps an aborted query until its wait is over. */
const WAIT_MS = 20_000;
const PAUSE_MS = 100;
/**
 * How far a worker's estimate of the cluster's time may lag. Steps that began even earlier were reported by a
 * previous worker.
 */
const CLOCK_SLACK_MS = 400;

export async function getRun(
  store: RunStore,
  id: string,
  options?: QueryOptions,
): Promise<RunInfo | undefined> {
  const keys = new RunKeys(id);
  const [{ head }, { entries }] = await Promise.all([
    store.head(id, keys, options),
    store.page(keys.input, undefined, 1, options),
  ]);
  return head && infoOf(id, head, entries[0]?.value);
}

export async function inspectRun(
  store: RunStore,
  id: string,
  options?: QueryOptions,
): Promise<RunDetails | undefined> {
  const keys = new RunKeys(id);
  const [{ entries }, shown] = await Promise.all([
    store.range(keys.range, options),
    runningSteps(store, id, options),
  ]);
  const head = entries.find(({ key }) => key === keys.head)?.value as Head | undefined;
  if (head === undefined || head.isRemoved === true) return undefined;
  checkFormat(id, head);
  const under = <Value>(prefix: string): Entry<Value>[] =>
    entries.filter(({ key }) => key.startsWith(prefix)) as Entry<Value>[];
  const orderOf = ({ value }: Entry<StepRecord>): number => value.order ?? Number.MAX_SAFE_INTEGER;
  const ended = new Set(
    under<StepRecord>(`${keys.steps}${head.round ?? 0}/step/`).flatMap(({ key, value }) =>
      value.order === undefined ? [] : namesOf(key.slice(keys.steps.length), value),
    ),
  );
  const running = (head.state === 'running' ? shown : []).filter(({ name }) => !ended.has(name));
  return {
    ...infoOf(id, head, under(keys.input)[0]?.value),
    ...(running.length > 0 && { running }),
    steps: under<StepRecord>(`${keys.steps}${head.round ?? 0}/`)
      .sort((a, b) => a.value.startedMs - b.value.startedMs || orderOf(a) - orderOf(b))
      .map(({ key, value }) => stepOf(head, key.slice(keys.steps.length), value)),
    events: under<Message>(keys.inbox)
      .sort(byArrival)
      .flatMap(({ value: { event: name, sentMs, value } }) =>
        name === undefined ? [] : { name, sentMs, value },
      ),
  };
}

/**
 * Resolves to the running attempts that a run's worker has reported. A caller who cannot read the queue sees
 * none.
 */
export async function runningSteps(
  store: RunStore,
  id: string,
  options?: QueryOptions,
): Promise<RunningStep[]> {
  try {
    for await (const { state, progress, attempts } of new JobQueue(store.calls, store.name).find(
      { key: id },
      options,
    )) {
      if (state !== 'taken') continue;
      const { worker, startedMs: takenMs = 0, durationMs } = attempts.at(-1) ?? {};
      const nowMs = durationMs === undefined ? store.wallNow() : takenMs + durationMs;
      // Skip steps from before this take, because that progress may come from a worker that has died.
      return ((progress as RunProgress | undefined)?.running ?? [])
        .filter(({ startedMs }) => startedMs >= takenMs - CLOCK_SLACK_MS)
        .map((step) => ({ ...step, ageMs: Math.max(0, nowMs - step.startedMs), ...givenOf({ worker }) }));
    }
  } catch (error) {
    if (!hasCode(error, 'UNAUTHORIZED', 'NOT_FOUND', 'DATA_LOST')) throw error;
  }
  return [];
}

export function infoOf(id: string, head: Head, input: unknown): RunInfo {
  const { state, startedMs, endedMs, group, result, error } = head;
  const version = head.version || undefined;
  const parent = head.parent && { workflow: head.parent.workflow, id: head.parent.id };
  const hold = state === 'running' ? head.held : undefined;
  const held = hold && {
    reason: hold.reason,
    sinceMs: hold.sinceMs,
    ...givenOf({ step: hold.step, stack: hold.stack }),
  };
  const cancelling = state === 'cancelled' ? undefined : head.isCancelling;
  return {
    id,
    state,
    startedMs,
    input,
    ...givenOf({ endedMs, group, result, error, parent, version, held, cancelling }),
  };
}

export function stepOf(head: Head, place: string, record: StepRecord): StepInfo {
  const { kind, count, name } = parsePlace(place);
  const { startedMs, endedMs, untilMs, value, error, events, event, child, winner } = record;
  const isLeft = record.state === 'waiting' && (head.state === 'done' || head.state === 'cancelled');
  const tries = kind === 'step' ? (record.tries ?? 1) : undefined;
  return {
    name: record.renamed ?? name,
    count,
    kind: record.isTransaction === true ? 'transaction' : kind,
    state: isLeft ? 'abandoned' : record.state,
    startedMs,
    ...givenOf({ endedMs, untilMs, tries, value, error, events, event, child, winner }),
  };
}

/** Reads a page of runs, the newest first. `next` is the `after` of the following page. */
export async function listRuns(
  store: RunStore,
  { state, after, limit }: { state?: RunState | undefined; after?: string | undefined; limit: number },
  options?: QueryOptions,
): Promise<{ runs: RunSummary[]; next: string | null }> {
  const pages = await Promise.all(
    (state === undefined ? RUN_STATES : [state]).map(async (one) => {
      const prefix = listPrefix(one);
      const page = await store.page<Listed>(
        prefix,
        after === undefined ? after : prefix + after,
        limit,
        options,
      );
      return page.entries.map(({ key, value: { startedMs, endedMs, group, reason, held } }, i) => ({
        cursor: Buffer.from(key.slice(prefix.length)),
        // The page must end here: the next entry of this list is unknown, and might sort before those of the
        // other lists.
        isLast: page.more && i === page.entries.length - 1,
        run: { id: idInList(key), state: one, startedMs, ...givenOf({ endedMs, group, reason, held }) },
      }));
    }),
  );
  const all = pages.flat().sort((a, b) => Buffer.compare(a.cursor, b.cursor));
  const last = all.findIndex(({ isLast }, i) => isLast || (i === limit - 1 && all.length > limit));
  const shown = last < 0 ? all : all.slice(0, last + 1);
  return {
    // A run that has just ended may be in two of the lists.
    runs: shown.filter(({ cursor }, i) => shown[i + 1]?.cursor.equals(cursor) !== true).map(({ run }) => run),
    next: last < 0 ? null : all[last]!.cursor.toString(),
  };
}

/** Like `listRuns`, but lists the held runs, ordered by id. */
export async function listHeld(
  store: RunStore,
  { after, limit }: { after?: string | undefined; limit: number },
  options?: QueryOptions,
): Promise<{ runs: RunSummary[]; next: string | null }> {
  const { entries, more } = await store.page(HELD, after && heldKey(after), limit, options);
  const ids = entries.map(({ key }) => heldId(key));
  const runs = await Promise.all(
    ids.map(async (id) => {
      const { head } = await store.head(id, new RunKeys(id), options);
      if (head === undefined) return [];
      const { state, startedMs, group, held } = infoOf(id, head, undefined);
      return held === undefined ? [] : [{ id, state, startedMs, held, ...givenOf({ group }) }];
    }),
  );
  return { runs: runs.flat(), next: more ? ids.at(-1)! : null };
}

/**
 * Waits for up to `waitMs` until a run has ended, also while nodes fail. Resolves to its head.
 *
 * @param options of the first read. If they have a time limit, an outage ends that read with an error.
 */
export async function awaitEnd(
  store: RunStore,
  id: string,
  waitMs: number,
  options: QueryOptions,
): Promise<Head> {
  const { runtime } = store.calls;
  const { signal } = options;
  const keys = new RunKeys(id);
  const untilMs = runtime.now() + waitMs;
  let [head, position]: [Head | undefined, number | null] = [undefined, null];
  for (;;) {
    try {
      if (position === null) ({ head, revision: position } = await store.head(id, keys, options));
      if (head === undefined || head.isRemoved === true) throw noRun(store.workflow, id);
      const leftMs = untilMs - runtime.now();
      if (head.state !== 'running' || leftMs <= 0) return head;
      const news: Awaited<ReturnType<typeof store.changes<Head>>> = await store.changes<Head>(
        keys.head,
        position,
        Math.min(leftMs, WAIT_MS),
        signal,
      );
      position = news?.position ?? null;
      // Stop at the run's end, because with `keepMs: 0` its removal may follow in the same changes.
      for (const { value } of news?.changes ?? []) if (head?.state === 'running') head = value;
      // Read the head again after an empty response: the node may be cut off, or the run may have been
      // restored from a backup.
      if (news?.changes.length === 0 && waitMs === Infinity) position = null;
    } catch (error) {
      if (!isWorthWaiting(error) || (options.timeoutMs !== undefined && runtime.now() >= untilMs))
        throw error;
      position = null;
      await pause(runtime, PAUSE_MS);
    }
  }
}

/** @throws CordwoodError `RUN_FAILED`, `RUN_CANCELLED`, `DATA_LOST` */
export function resultOf(workflow: string, id: string, { state, result, error, isLost }: Head): unknown {
  if (isLost === true && state !== 'cancelled') throw lostRun(workflow, id, error!);
  if (state === 'done') return result;
  throw noResult(workflow, id, state === 'failed' ? error : undefined);
}
