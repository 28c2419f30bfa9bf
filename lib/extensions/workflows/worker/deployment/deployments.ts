import { MapInTransaction } from '../../../../data/maps/client/map-in-transaction.ts';
import { Maps } from '../../../../data/maps/operations.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import { QueueInTransaction } from '../../../../data/queues/client/queue-in-transaction.ts';
import type { Attempt } from '../../../../data/transactions/client/attempt.ts';
import type { Definition } from '../../client/definition.ts';
import { type RunStore, unlessLost } from '../../client/run-store.ts';
import { CODE_KEY, type Deployed, type UpkeepJob, upkeepName, VERSIONS, WAKE_KEY } from '../../layout.ts';
import { randomNonce } from '../../step-key.ts';
import type { WorkerContext } from '../context.ts';
import type { Journal } from '../execution/journal.ts';
import { repeatedly } from '../repeatedly.ts';
import { ReplicatedMap } from '../../../../data/maps/client/replicated-map.ts';

/*
 * Makes sure that each run is tried with the code that remains after a deployment. Otherwise a run would stay
 * parked for a wait that this code lacks.
 */

/** How long after the last worker of a version has died older workers take over its runs. */
const VERSION_TTL_MS = 20_000;
/** Workers that do not respond to a roll call for this long count as gone. */
const SILENCE_MS = 20_000;
/**
 * Old code parks runs for half the age of the new one. After a rollout as long as this, the runs are woken
 * once the old code is gone.
 */
const LONG_ROLLOUT_MS = 120_000;
const MIN_PARKED_MS = 1000;
const FAREWELL_MS = 1000;

/**
 * Makes sure that the stored code belongs to a live worker. The last worker to start need not be the last to
 * stay: an old worker may restart during a rollout, and it then parks runs as if its code were the newest.
 *
 * Workers with other code ask, and those with the stored code answer. So nothing is written while all have
 * the same. They then also stop renewing their version's entry: they set `silentVersion` instead, and the
 * next worker with other code puts the entry.
 */
export class RollCall {
  /** Whether the last look has found no sign of workers with other code, and nothing to write. */
  isAlone = false;
  readonly #store: RunStore;
  readonly #hash: string;
  readonly #undoingHash: string | undefined;
  readonly #version: number | undefined;
  #hasStarted = false;
  /** The revision of the stored code, and when this worker first saw it. */
  #seen = { revision: 0, sinceMs: 0 };

  constructor(store: RunStore, { hash, undoesOnCancel, version }: Definition) {
    this.#store = store;
    this.#hash = hash;
    this.#undoingHash = undoesOnCancel ? hash : undefined;
    this.#version = version || undefined;
  }

  /** Called when the worker starts, and then every few seconds. */
  async look(): Promise<void> {
    const [store, hash] = [this.#store, this.#hash];
    const level = this.#hasStarted ? { level: 'local' as const } : undefined;
    this.isAlone = false;
    const page = await store.page<Deployed>(CODE_KEY, undefined, 1, level);
    const { value: stored, revision = 0 } = page.entries[0] ?? {};
    const nowMs = store.wallNow();
    if (revision !== this.#seen.revision) this.#seen = { revision, sinceMs: nowMs };
    const isSilent = nowMs - this.#seen.sinceMs >= SILENCE_MS;
    const put = (deployed: Deployed, wakesRuns: boolean): Promise<void> =>
      store.commit((attempt) => {
        attempt.require(Maps.expect, { name: store.name, key: CODE_KEY, revision });
        replaceCode(attempt, store, stored, deployed);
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
      silentVersion: this.#version,
    };
    try {
      if (stored === undefined) {
        if (!this.#hasStarted) await put(own, false);
      } else if (stored.hash === hash) {
        if (stored.rollCall === 'asked') await put({ ...stored, rollCall: 'answered' }, false);
        else if (stored.rollCall === 'answered' && isSilent)
          await put({ ...stored, rollCall: undefined }, nowMs - stored.sinceMs > LONG_ROLLOUT_MS);
        else if (stored.rollCall === undefined && stored.silentVersion !== this.#version)
          await put({ ...stored, silentVersion: this.#version }, false);
        else this.isAlone = stored.rollCall === undefined;
      } else if (!this.#hasStarted || (stored.rollCall === 'asked' && isSilent)) await put(own, true);
      else if (stored.rollCall !== 'asked')
        await put({ ...stored, rollCall: 'asked', silentVersion: undefined }, false);
    } catch (error) {
      if (!hasCode(error, 'CONFLICT')) throw error;
      if (!this.#hasStarted) return this.look();
    }
    this.#hasStarted = true;
  }
}

function replaceCode(attempt: Attempt, { name }: RunStore, old: Deployed | undefined, next: Deployed): void {
  const map = new MapInTransaction(attempt, name);
  map.put(CODE_KEY, next);
  if (old?.silentVersion !== undefined && old.silentVersion !== next.silentVersion)
    map.put(VERSIONS + old.silentVersion, true, { ttlMs: VERSION_TTL_MS });
}

/**
 * Announces this worker's code, until the returned function is called. If the code is new, all runs are tried
 * with it.
 */
export function announceCode(context: WorkerContext): () => Promise<void> {
  const { store, definition } = context;
  const { version, hash } = definition;
  const rollCall = new RollCall(store, definition);
  // `isKept`: older code must not take over the runs because of an outage, in which this worker could not
  // renew its entry.
  const renew = (): Promise<number> =>
    new ReplicatedMap(store.calls, store.name).put(VERSIONS + version, true, {
      ttlMs: VERSION_TTL_MS,
      isKept: true,
    });
  const endLooking = repeatedly(context, async (isOver) => {
    try {
      await rollCall.look();
    } finally {
      if (version > 0 && !rollCall.isAlone && !isOver()) await renew();
    }
  });
  return async () => {
    endLooking();
    if (version === 0) return;
    // Start the expiry of the version's entry now, instead of when older code starts. Workers that stay set
    // `silentVersion` again.
    await store.commit(
      async (attempt) => {
        const stored = await new MapInTransaction<Deployed>(attempt, store.name).get(CODE_KEY);
        if (stored?.hash === hash && stored.silentVersion !== undefined)
          replaceCode(attempt, store, stored, { ...stored, silentVersion: undefined });
      },
      { timeoutMs: FAREWELL_MS },
    );
  };
}

function versionIn(key: string): number {
  return Number(key.slice(VERSIONS.length));
}

/**
 * Returns when a run is to be woken whose code waits until `runAt`. During a rollout, a woken run may get old
 * code, which therefore parks it only for a while. That time grows with the age of the new code, which may
 * have been rolled back.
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
    .retryCall(async () => {
      const page = await store.page<Deployed>(CODE_KEY, undefined, 1, { level: 'local' });
      return page.revision >= job.token ? page : store.page<Deployed>(CODE_KEY, undefined, 1);
    })
    .catch(unlessLost);
  const deployed = entries[0]?.value;
  if (deployed === undefined || deployed.hash === definition.hash) return runAt;
  return Math.min(runAt, nowMs + Math.max(MIN_PARKED_MS, Math.ceil((nowMs - deployed.sinceMs) / 2)));
}

/**
 * Whether a worker with a higher version is alive. After a rollback none is left, and a run must not wait for
 * one.
 */
export async function hasNewerWorkers({ definition, store }: WorkerContext): Promise<boolean> {
  // Read the code before the version entries, because an entry is put when `silentVersion` is removed.
  const [code] = (await store.page<Deployed>(CODE_KEY, undefined, 1).catch(unlessLost)).entries;
  if ((code?.value.silentVersion ?? 0) > definition.version) return true;
  const { entries } = await store.range(VERSIONS);
  return entries.some(({ key }) => versionIn(key) > definition.version);
}
