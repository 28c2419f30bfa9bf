import { call } from '../../../client/part-calls.ts';
import { MapInTransaction } from '../../maps/client/map-in-transaction.ts';
import { Maps } from '../../maps/operations.ts';
import { hasCode } from '../../queues/client/insist.ts';
import { QueueInTransaction } from '../../queues/client/queue-in-transaction.ts';
import type { RunStore } from '../client/run-store.ts';
import {
  CODE_KEY,
  type Deployed,
  listPrefix,
  type UpkeepJob,
  upkeepName,
  VERSIONS,
  WAKE_KEY,
} from '../layout.ts';
import { randomNonce } from '../step-key.ts';
import type { WorkerContext } from './context.ts';
import type { Journal } from './journal.ts';
import { repeatedly } from './repeatedly.ts';

/* Lets each run reach the code that stays after a deployment. One that is parked for a wait which that code lacks would stay so. */

/** So long after the last worker of a version has died, older ones take over its runs. */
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
  /** Whether the last look has found no sign of workers with other code. */
  isAlone = false;
  readonly #store: RunStore;
  readonly #hash: string;
  readonly #undoingHash: string | undefined;
  #hasStarted = false;
  /** The revision of the stored code, and since when this worker has seen that. */
  #seen = { revision: 0, sinceMs: 0 };

  constructor(store: RunStore, hash: string, undoesOnCancel = false) {
    this.#store = store;
    this.#hash = hash;
    this.#undoingHash = undoesOnCancel ? hash : undefined;
  }

  /** Called when the worker starts, and then every few seconds. */
  async look(): Promise<void> {
    const [store, hash] = [this.#store, this.#hash];
    const level = this.#hasStarted ? { level: 'local' as const } : undefined;
    const [entry] = (await store.page<Deployed>(CODE_KEY, undefined, 1, level)).entries;
    const { value: stored, revision = 0 } = entry ?? {};
    const nowMs = store.wallNow();
    if (revision !== this.#seen.revision) this.#seen = { revision, sinceMs: nowMs };
    this.isAlone = stored?.hash === hash && stored.rollCall === undefined;
    const isSilent = nowMs - this.#seen.sinceMs >= SILENCE_MS;
    const put = (deployed: Deployed, wakesRuns: boolean): Promise<void> =>
      store.commit((attempt) => {
        attempt.require(Maps.expect, { name: store.name, key: CODE_KEY, revision });
        new MapInTransaction<Deployed>(attempt, store.name).put(CODE_KEY, deployed);
        const upkeep = new QueueInTransaction<UpkeepJob>(attempt, upkeepName(store.workflow));
        if (wakesRuns) upkeep.push({ task: 'wake' }, { key: WAKE_KEY, debounce: true });
      });
    const own = {
      ...stored,
      hash,
      undoingHash: this.#undoingHash,
      sinceMs: nowMs,
      seed: stored?.seed ?? randomNonce(),
      rollCall: undefined,
    };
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
export function announceCode(context: WorkerContext): () => void {
  const { store } = context;
  const { version, hash, undoesOnCancel } = context.definition;
  const rollCall = new RollCall(store, hash, undoesOnCancel);
  const hasRuns = async (): Promise<boolean> =>
    (await store.page(listPrefix('running'), undefined, 1, { level: 'local' }).catch(() => undefined))
      ?.entries.length !== 0;
  const entry = { name: store.name, key: VERSIONS + version, value: true, ttlMs: VERSION_TTL_MS };
  return repeatedly(context, async () => {
    // The entry keeps other workers from runs, so it may lapse while there are neither.
    if (version > 0 && (!rollCall.isAlone || (await hasRuns())))
      await call(store.calls, Maps.put, entry, undefined);
    await rollCall.look();
  });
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
