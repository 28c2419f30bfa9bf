import { call } from '../../../client/part-calls.ts';
import { MapInTransaction } from '../../maps/client/map-in-transaction.ts';
import { Maps } from '../../maps/operations.ts';
import { hasCode } from '../../queues/client/insist.ts';
import { QueueInTransaction } from '../../queues/client/queue-in-transaction.ts';
import type { RunStore } from '../client/run-store.ts';
import { CODE_KEY, type Deployed, type UpkeepJob, upkeepName, VERSIONS, WAKE_KEY } from '../layout.ts';
import { randomNonce } from '../step-key.ts';
import type { WorkerContext } from './context.ts';
import type { Journal } from './journal.ts';
import { repeatedly } from './repeatedly.ts';

/* Lets each run reach the code that stays after a deployment. One that is parked for a wait which that code lacks would stay so. */

/** The entry of a version lasts long, so that idle workers need not renew it. Whoever doubts it shortens it, and waits. */
const VERSION_TTL_MS = 900_000;
const DOUBTED_TTL_MS = 20_000;
const RENEW_BEFORE_MS = 120_000;
const FAREWELL_MS = 1000;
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

/** Says which code this worker has, until the returned function is called. If that is new, all runs are tried with it. */
export function announceCode(context: WorkerContext): () => Promise<void> {
  const {
    store,
    definition: { version, hash },
  } = context;
  const rollCall = new RollCall(store, hash);
  const own = VERSIONS + version;
  /** The value is the end of the entry, or `true` for one that ends soon. */
  const put = (key: string, value: number | true, timeoutMs?: number): Promise<unknown> =>
    call(
      store.calls,
      Maps.put,
      { name: store.name, key, value, ttlMs: value === true ? DOUBTED_TTL_MS : VERSION_TTL_MS },
      { timeoutMs },
    );
  let isKnown = false;
  const stop = repeatedly(context, async (isOver) => {
    const renew = (): Promise<unknown> => put(own, store.wallNow() + VERSION_TTL_MS);
    if (version > 0 && !isKnown) await renew();
    isKnown = true;
    await rollCall.look();
    const { entries } = await store.range<number | true>(VERSIONS, { level: 'local' });
    const endMs = entries.find(({ key }) => key === own)?.value ?? true;
    if (version > 0 && !isOver() && (endMs === true || endMs - store.wallNow() < RENEW_BEFORE_MS))
      await renew();
    for (const { key, value } of entries)
      if (value !== true && versionIn(key) > version) await put(key, true);
  });
  return async () => {
    stop();
    if (version > 0) await put(own, true, FAREWELL_MS).catch(() => undefined);
  };
}

function versionIn(key: string): number {
  return Number(key.slice(VERSIONS.length));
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
export async function hasNewerWorkers({ definition, store }: WorkerContext): Promise<boolean> {
  const { entries } = await store.range(VERSIONS);
  return entries.some(({ key }) => versionIn(key) > definition.version);
}
