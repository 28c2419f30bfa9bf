import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isRetryable } from '../../../client/retry.ts';
import { describeFailure, isUnrecoverable, reasonOf } from './failure.ts';
import { PAUSE_MS } from './free-slots.ts';
import { giveBack } from './job-feed.ts';
import type { Job } from './job.ts';

/* Tells the cluster how a handler has ended. These functions reject only with what `onError` throws. */

export type OnError<Value> = (error: unknown, job: Job<Value>) => void;

/** Settles a job whose handler has returned. `mayBeSettled`: an ack of it has had an unknown outcome. */
export async function reportSuccess<Value>(
  job: Job<Value>,
  result: unknown,
  onError: OnError<Value>,
  mayBeSettled = false,
): Promise<void> {
  const { end } = job;
  if (end === 'settled') return;
  // A handler that watches the signal may have returned before its work was done. Any other has finished it, even if its
  // lease has ended meanwhile.
  const mayHaveStopped = job.wasAsked && (end === 'lost' || job.isInterrupted);
  if (mayHaveStopped || end === 'cancelled' || end === 'timedOut')
    return reportFailure(job, job.signal.reason, onError);
  let fault: unknown;
  try {
    await settle(job, 'NOT_FOUND', mayBeSettled, async () => {
      try {
        if (fault === undefined) await job.finishIfWanted(result);
      } catch (error) {
        if (result === undefined || !isAboutResult(error)) throw error;
        fault = error ?? String(error);
      }
      if (fault === undefined) return;
      // The work is done, and must not run again because of what it has returned.
      await job.finishWithout(reasonOf(describeFailure(fault).slice(0, MAX_FAULT_LENGTH) || 'no reason'));
    });
  } catch (error) {
    return reportFailure(job, error, onError, true);
  }
  if (fault === undefined) return;
  const message = `job ${job.id} is done, but its result could not be kept: ${describeFailure(fault)}`;
  onError(
    new CordwoodError(CordwoodError.is(fault) ? fault.code : 'BAD_OPTION', message, { cause: fault }),
    job,
  );
}

const MAX_FAULT_LENGTH = 200;
const ABOUT_RESULT = new Set([
  'TOO_LARGE',
  'LIMIT',
  'MEMORY_FULL',
  'DISK_FULL',
  'BAD_COMMAND',
  'BAD_OPTION',
  'UNSUPPORTED',
]);

/** Whether an ack without the result may succeed. Encoding it can throw anything, for example in a getter. */
function isAboutResult(error: unknown): boolean {
  return !CordwoodError.is(error) || ABOUT_RESULT.has(error.code);
}

/** Reports that a handler has thrown, or that its job could not be acknowledged, and stops renewing the job. */
export async function reportFailure<Value>(
  job: Job<Value>,
  error: unknown,
  onError: OnError<Value>,
  isOfAck = false,
): Promise<void> {
  // It was told to stop, which is no failure. Giving a cancelled job back removes it, and frees its place at once.
  if (!isOfAck && (job.end === 'cancelled' || (job.isInterrupted && !isUnrecoverable(error))))
    return giveBack([job]);
  try {
    onError(error, job);
  } finally {
    await fail(job, error, onError);
  }
}

async function fail<Value>(job: Job<Value>, error: unknown, onError: OnError<Value>): Promise<void> {
  // A cluster that is being upgraded may not know final failures yet.
  const send = (): Promise<unknown> =>
    job.fail(error ?? String(error)).catch((cause: unknown) => {
      if (!CordwoodError.is(cause) || !['UNSUPPORTED', 'BAD_COMMAND'].includes(cause.code)) throw cause;
      return job.fail(error, { final: false });
    });
  try {
    if (job.end === null) await settle(job, 'CONFLICT', false, send);
    // This frees the job's place before its lease ends. The cluster may have done that already.
    else if (job.end === 'timedOut') await send().catch(() => undefined);
  } catch (cause) {
    onError(cause, job);
  } finally {
    // The cluster took neither answer, for example because this worker has lost its permission. If its lease were renewed
    // anyway, nobody would ever get the job again.
    job.lose();
  }
}

/**
 * Settles a job that its handler has not settled itself. It tries again as long as this worker has the job. `settled` is
 * the error for a job that is already settled. After an attempt with an unknown outcome, it shows that it was carried out.
 */
async function settle(
  job: Job,
  settled: 'NOT_FOUND' | 'CONFLICT',
  mayBeSettled: boolean,
  send: () => Promise<unknown>,
): Promise<void> {
  for (;;) {
    try {
      await send();
      return;
    } catch (error) {
      if (mayBeSettled && CordwoodError.is(error) && error.code === settled) return;
      if (!isRetryable(error) || job.end !== null) throw error;
      mayBeSettled ||= CordwoodError.is(error) && error.outcome === 'unknown';
      await sleep(PAUSE_MS);
    }
  }
}
