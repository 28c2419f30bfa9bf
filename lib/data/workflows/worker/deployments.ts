import { clearInterval, setInterval } from 'node:timers';
import { call } from '../../../client/part-calls.ts';
import { MapInTransaction } from '../../maps/client/map-in-transaction.ts';
import { Maps } from '../../maps/operations.ts';
import { isOutage } from '../../queues/client/failure.ts';
import type { Job } from '../../queues/client/job.ts';
import { QueueInTransaction } from '../../queues/client/queue-in-transaction.ts';
import { RunEdit } from '../client/run-edit.ts';
import {
  CODE_KEY,
  type Deployed,
  idInList,
  type Listed,
  listPrefix,
  type UpkeepJob,
  upkeepName,
  VERSIONS,
  WAKE_KEY,
} from '../layout.ts';
import { randomNonce } from '../step-key.ts';
import type { WorkerContext } from './context.ts';
import type { Journal } from './journal.ts';

/* Lets each run reach the code that was deployed last. One that is parked for a wait which that code lacks would stay so. */

/** After a deployment, so many runs are woken in a second. */
const WOKEN_AT_ONCE = 500;
const ANNOUNCE_MS = 5000;
const VERSION_TTL_MS = 20_000;
const MIN_PARKED_MS = 1000;

/** Says which code this worker has, until the returned function is called. If that is new, all runs are woken. */
export function announceCode({ store, definition: { version, hash }, onError }: WorkerContext): () => void {
  let hasCompared = false;
  const compare = (): Promise<void> =>
    store.commit(async (attempt) => {
      const map = new MapInTransaction<Deployed>(attempt, store.name);
      const stored = await map.get(CODE_KEY);
      if (stored?.hash === hash) return;
      map.put(CODE_KEY, { ...stored, hash, sinceMs: store.wallNow(), seed: stored?.seed ?? randomNonce() });
      if (stored === undefined) return;
      const upkeep = new QueueInTransaction<UpkeepJob>(attempt, upkeepName(store.workflow));
      upkeep.push({ task: 'wake' }, { key: WAKE_KEY, debounce: true });
    });
  const announce = async (): Promise<void> => {
    const entry = { name: store.name, key: VERSIONS + version, value: true, ttlMs: VERSION_TTL_MS };
    if (version > 0) await call(store.calls, Maps.put, entry, undefined);
    if (!hasCompared) await compare();
    hasCompared = true;
    if (version === 0) clearInterval(timer);
  };
  let hasReported = false;
  const tryTo = (): void =>
    void announce().catch((error: unknown) => {
      // It goes on, because somebody may grant what is missing.
      if (isOutage(error) || hasReported) return;
      hasReported = true;
      onError(error, {});
    });
  const timer = setInterval(tryTo, ANNOUNCE_MS).unref();
  tryTo();
  return () => clearInterval(timer);
}

export async function wakeRuns({ store }: WorkerContext, job: Job, after: string | undefined): Promise<void> {
  const { entries, more } = await store.page<Listed>(listPrefix('running'), after, WOKEN_AT_ONCE);
  if (entries.length === 0) return;
  await store.commit((attempt) => {
    for (const { key, value } of entries) new RunEdit(attempt, store.workflow, idInList(key)).wake(value);
    const upkeep = new QueueInTransaction<UpkeepJob>(attempt, job.queueName);
    upkeep.ack(job, undefined);
    if (more) upkeep.push({ task: 'wake', after: entries.at(-1)!.key }, { key: WAKE_KEY, delayMs: 1000 });
  });
}

/**
 * Returns when a run is to be woken whose code waits until `runAt`. During a rollout, a woken run may get old code, which
 * therefore parks it only for a while. That grows with the age of the new code, which may have been rolled back.
 */
export async function wakeTime(
  { store, definition }: WorkerContext,
  journal: Journal,
  runAt: number,
): Promise<number> {
  const { nowMs, job } = journal;
  if (runAt <= nowMs + MIN_PARKED_MS) return runAt;
  // Code that is deployed after the take wakes this run again.
  const { entries } = await journal.insist(async () => {
    const page = await store.page<Deployed>(CODE_KEY, undefined, 1, { level: 'local' });
    return page.revision >= job.token ? page : store.page<Deployed>(CODE_KEY, undefined, 1);
  });
  const deployed = entries[0]?.value;
  if (deployed === undefined || deployed.hash === definition.hash) return runAt;
  return Math.min(runAt, nowMs + Math.max(MIN_PARKED_MS, Math.ceil((nowMs - deployed.sinceMs) / 2)));
}

/** After a rollback, no worker with the higher version is left, and the run must not wait for one. */
export async function isForNewerCode(
  { definition, store }: WorkerContext,
  journal: Journal,
): Promise<boolean> {
  if ((journal.head!.version ?? 0) <= definition.version) return false;
  const { entries } = await journal.insist(() => store.range(VERSIONS));
  return entries.some(({ key }) => Number(key.slice(VERSIONS.length)) > definition.version);
}
