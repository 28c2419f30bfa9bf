import { clearInterval, setInterval } from 'node:timers';
import { MovableTimer } from '../../../../util/movable-timer.ts';
import type { Job } from '../job.ts';
import type { TimeLimit } from './time-limit.ts';

/**
 * A handler that hangs must not block its key permanently, so the hold ends after this many time limits,
 * within the bounds below.
 */
const LIMITS = 10;
const SHORTEST_MS = 5000;
const LONGEST_MS = 300_000;
const RENEWALS = 3;

/**
 * Renews the jobs that have a key while their handler continues past its time limit. Otherwise the next job
 * with that key would run beside it, and the older value could win. Resolves when the handler has ended, the
 * worker stops, or the bound is reached.
 */
export async function holdKeys(
  jobs: readonly Job[],
  limit: TimeLimit,
  clusterId: string | null | undefined,
  stopped: AbortSignal,
): Promise<void> {
  const keyed = jobs.filter(({ hasKey, end }) => hasKey && end !== 'settled');
  if (keyed.length === 0 || stopped.aborted) return;
  const limitMs = Math.min(...keyed.map(({ timeLimitMs }) => timeLimitMs));
  // After a refusal, the report finds out what has become of the job.
  const renewals = keyed.map((job) =>
    setInterval(() => void job.extend().catch(() => undefined), job.leaseMs / RENEWALS).unref(),
  );
  const { promise: ended, resolve }: PromiseWithResolvers<void> = Promise.withResolvers();
  const end = (): void => resolve();
  const bound = new MovableTimer(
    clusterId,
    Math.min(Math.max(LIMITS * limitMs, SHORTEST_MS), LONGEST_MS),
    end,
  );
  limit.onStop = end;
  stopped.addEventListener('abort', end);
  await ended;
  stopped.removeEventListener('abort', end);
  bound.cancel();
  for (const renewal of renewals) clearInterval(renewal);
}
