import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import type { CopySource, FailureTracking, JobChoice, JobId } from '../../operations/data-copy.ts';
import { QueueLevel } from './levels.ts';
import type { PastJob } from './state/queries/past-job.ts';
import { QueuePart } from './state/queue-part.ts';

/** The record of a failure is a `PastJob` without its value, which the restore point already contains. */
export const laterFailures: FailureTracking = {
  canRestore: (client) => client.partCalls.level('queue') >= QueueLevel.attempts,
  beforeRemoval: (state, listener) => partOf(state).beforeFailedRemoval(listener),
  read(state, name, id) {
    const job = readableJob(state, name, id);
    if (job?.push['failedTries'] === undefined) return null;
    const fields = Object.entries(job.push).filter(([key, value]) => key !== 'value' && value !== undefined);
    return encodeValue({ ...job, push: Object.fromEntries(fields) });
  },
};

/** Returns a job of the restore point with the permanent failure, and the report of it, that the later log has recorded. */
export function withLaterFailure(job: PastJob, choice: JobChoice | undefined): PastJob {
  const record = choice?.failures?.get(job.id)?.();
  if (record === undefined) return job;
  const failed = decodeValue(record) as PastJob;
  // Unless a worker had claimed this failure, a confirmation in the log refers to a failure before a retry.
  if (failed.isBeingReported !== true) choice!.reported?.delete(job.id);
  // A job that waited for its key is restored after the holder of that key, which a debounced push would replace.
  const debounce = job.push['waitsForKey'] === true ? undefined : failed.push['debounce'];
  return { ...failed, push: { ...failed.push, debounce, value: job.push['value'] } };
}

/** Returns null if the job does not exist, or if the backup lacks its data. */
export function readableJob(state: CopySource, name: string, id: JobId): PastJob | null {
  const job = unlessLost(() => partOf(state).pastJob(name, id as number));
  return job instanceof UnreadablePage ? null : job;
}

function partOf({ parts }: CopySource): QueuePart {
  return parts.find((each) => each instanceof QueuePart)!;
}
