import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isRetryable } from '../../../client/retry.ts';

export const PAUSE_MS = 200;

/** Why a command about a job has failed. */
export interface Refusal {
  readonly error: unknown;
  /**
   * An earlier attempt had an unknown outcome, so the refusal may only mean that the command was already
   * applied.
   */
  readonly mayBeSettled: boolean;
}

/**
 * Retries a command about a job until the cluster answers, even after the lease has ended: a late report
 * counts until another worker takes the job. Only a stopped worker gives up at the end of the lease. Resolves
 * to null if the command was applied.
 */
export async function retryCommand(
  job: { isReporting: boolean; hasLapsed(): boolean },
  stopped: AbortSignal,
  send: () => Promise<unknown>,
  mayBeSettled = false,
): Promise<Refusal | null> {
  job.isReporting = true;
  try {
    for (;;) {
      try {
        await send();
        return null;
      } catch (error) {
        if (!isRetryable(error) || (stopped.aborted && job.hasLapsed())) return { error, mayBeSettled };
        mayBeSettled ||= CordwoodError.is(error) && error.outcome === 'unknown';
        await sleep(PAUSE_MS);
      }
    }
  } finally {
    job.isReporting = false;
  }
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return CordwoodError.is(error) && codes.includes(error.code);
}
