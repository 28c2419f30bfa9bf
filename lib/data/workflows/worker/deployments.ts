import { clearInterval, setInterval } from 'node:timers';
import { call } from '../../../client/part-calls.ts';
import { MapInTransaction } from '../../maps/client/map-in-transaction.ts';
import { Maps } from '../../maps/operations.ts';
import { isOutage } from '../../queues/client/failure.ts';
import { hasCode } from '../../queues/client/insist.ts';
import type { Job } from '../../queues/client/job.ts';
import { QueueInTransaction } from '../../queues/client/queue-in-transaction.ts';
import { RunEdit } from '../client/run-edit.ts';
import type { RunStore } from '../client/run-store.ts';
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

/* Lets each run reach the code that stays after a deployment. One that is parked for a wait which that code lacks would stay so. */

/** After a deployment, so many runs are woken in a second. */
const WOKEN_AT_ONCE = 500;
const ANNOUNCE_MS = 5000;
const VERSION_TTL_MS = 20_000;
/** Workers that take no part in a roll call for so long are gone. */
const SILENCE_MS = 20_000;
/** Old code parks runs for half the age of the new one. After a rollout as long as this, they are woken when it has gone. */
const LONG_ROLLOUT_MS = 120_000;
const MIN_PARKED_MS = 1000;

/**
 * Keeps the stored code that of a worker that lives. The last to start need not be the last to stay: an old worker may restart
 * during a rollout, and it then parks runs as if its code were the newest.
 *
 * Workers with other code ask, and those with the stored code answer. So nothing is written while all have the same.
 */
export class RollCall {
  readonly #store: RunStore;
  readonly #hash: string;
  #hasStarted = false;
  /** The revision of the stored code, and since when this worker has seen that. */
  #seen = { revision: 0, sinceMs: 0 };

  constructor(store: RunStore, hash: string) {
    this.#store = store;
    this.#hash = hash;
  }

  /** Called when the worker starts, and then every few seconds. */
  async look(): Promise<void> {
    const [store, hash] = [this.#store, this.#hash];
    const level = this.#hasStarted ? { level: 'local' as const } : undefined;
    const [entry] = (await store.page<Deployed>(CODE_KEY, undefined, 1, level)).entries;
    const { value: stored, revision = 0 } = entry ?? {};
    const nowMs = store.wallNow();
    if (revision !== this.#seen.revision) this.#seen = { revision, sinceMs: nowMs };
    const isSilent = nowMs - this.#seen.sinceMs >= SILENCE_MS;
    const put = (deployed: Deployed, wakesRuns: boolean): Promise<void> =>
      store.commit((attempt) => {
        attempt.require(Maps.expect, { name: store.name, key: CODE_KEY, revision });
        new MapInTransaction<Deployed>(attempt, store.name).put(CODE_KEY, deployed);
        const upkeep = new QueueInTransaction<UpkeepJob>(attempt, upkeepName(store.workflow));
        if (wakesRuns) upkeep.push({ task: 'wake' }, { key: WAKE_KEY, debounce: true });
      });
    const own = { ...stored, hash, sinceMs: nowMs, seed: stored?.seed ?? randomNonce(), rollCall: undefined };
    try {
      if (stored === undefined) {
        if (!this.#hasStarted) await put(own, false);
      } else if (stored.hash === hash) {
        if (stored.rollCall === 'asked') await put({ ...stored, rollCall: 'answered' }, false);
        else if (stored.rollCall === 'answered' && isSilent)
          await put({ ...stored, rollCall: undefined }, nowMs - stored.sinceMs > LONG_ROLLOUT_MS);
      } else if (!this.#hasStarted || (stored.rollCall === 'asked' && isSilent)) await put(own, true);
      else if (stored.rollCall !== 'asked') await put({ ...stored, rollCall: 'asked' }, false);
    } catch (error) {
      if (!hasCode(error, 'CONFLICT')) throw error;
      if (!this.#hasStarted) return this.look();
    }
    this.#hasStarted = true;
  }
}

/** Says which code this worker has, until the returned function is called. If that is new, all runs are woken. */
export function announceCode({ store, definition: { version, hash }, onError }: WorkerContext): () => void {
  const rollCall = new RollCall(store, hash);
  const announce = async (): Promise<void> => {
    const entry = { name: store.name, key: VERSIONS + version, value: true, ttlMs: VERSION_TTL_MS };
    if (version > 0) await call(store.calls, Maps.put, entry, undefined);
    await rollCall.look();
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
  const { entries } = await journal
    .insist(async () => {
      const page = await store.page<Deployed>(CODE_KEY, undefined, 1, { level: 'local' });
      return page.revision >= job.token ? page : store.page<Deployed>(CODE_KEY, undefined, 1);
    })
    .catch((error: unknown) => {
      // All runs share this key, and can do without it.
      if (hasCode(error, 'DATA_LOST')) return { entries: [] };
      throw error;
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
