import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { type JobChoice, UNKNOWN_OUTCOME } from '../../operations/data-copy.ts';
import type { PastJob } from './state/queries/past-job.ts';

/** Returns a job of the restore point with the permanent failure, and the report of it, that the later log has recorded or the operator has chosen. */
export function withLaterFailure(job: PastJob, choice: JobChoice | undefined): PastJob {
  if (choice?.setAside?.has(job.id) === true) {
    const failure = { failedTries: (job.original?.tries ?? 0) + 1, reason: UNKNOWN_OUTCOME };
    return { ...job, push: { ...job.push, ...failure, runAtMs: undefined, waitsForKey: undefined } };
  }
  const record = choice?.failures?.get(job.id)?.();
  if (record === undefined) return job;
  const failed = decodeValue(record) as PastJob;
  // Unless a worker had claimed this failure, a confirmation in the log refers to a failure before a retry.
  if (failed.isBeingReported !== true) choice!.reported?.delete(job.id);
  // A job that waited for its key is restored after the holder of that key, which a debounced push would replace.
  const debounce = job.push['waitsForKey'] === true ? undefined : failed.push['debounce'];
  return { ...failed, push: { ...failed.push, debounce, value: job.push['value'] } };
}
