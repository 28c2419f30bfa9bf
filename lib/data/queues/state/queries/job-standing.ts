import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { unlessLost, UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import type { JobObserver, JobStanding } from '../../../../operations/data-copy.ts';
import type { JobCursor } from '../job-cursor.ts';
import { ID_AT, JOB_AT } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { State } from '../queue-head.ts';
import { pastJobOf } from './past-job.ts';

/* What a restore reads of the jobs in the private state that it replays. */

export interface FoundJob {
  readonly value: Uint8Array;
  /** It must be called before the state changes. */
  standing(): JobStanding;
}

/** Returns null if the job does not exist. */
export function findJob(jobs: JobStore, name: string, id: number): FoundJob | null {
  const job = jobs.cursor();
  const bytes = Buffer.from(name);
  if (!jobs.findQueue(job, { bytes, start: 0, end: bytes.length })) return null;
  job.key.id = id;
  if (!jobs.readAny(job)) return null;
  jobs.readBody(job);
  return {
    value: job.body.buffer.subarray(job.valueAt, job.body.position),
    standing: () => standingOf(jobs, name, job),
  };
}

export function observeJobs(jobs: JobStore, observer: JobObserver): void {
  const text = new ByteWriter(256);
  const queueOf = (job: JobCursor): string => {
    text.clear();
    jobs.names.get(text, job.key.bytes, JOB_AT, ID_AT);
    return text.buffer.toString('utf8', 0, text.position);
  };
  jobs.onPush = (job, key, what) => {
    const keys = key === null ? undefined : [Buffer.from(key.bytes.subarray(key.start, key.end)).toString()];
    if (what === 'schedule') observer.onFiring(queueOf(job), keys![0]!);
    else observer.onAddition(queueOf(job), job.key.id, keys);
  };
  let isReplaced = false;
  jobs.onFate = (job, fate) => {
    // A debounced push removes a job only to add its new value under the same ID.
    if (fate === 'replaced' || isReplaced) {
      isReplaced = fate === 'replaced';
      return;
    }
    const name = queueOf(job);
    if (fate === 'restored') observer.onReturn(name, job.key.id);
    else
      observer.onRemoval(name, job.key.id, () =>
        fate === 'finished' ? { state: fate } : standingOf(jobs, name, job),
      );
  };
}

/** The record of a failure is a `PastJob` without its value, which the restore point already contains. */
function standingOf(jobs: JobStore, name: string, job: JobCursor): JobStanding {
  if (job.state !== State.failed) {
    const token = job.state === State.taken ? job.token : job.extras.lateToken;
    return token === 0 ? { state: 'waiting' } : { state: 'held', token };
  }
  const past = unlessLost(() => pastJobOf(jobs, name, job.key.id));
  if (past === null || past instanceof UnreadablePage) return { state: 'failed' };
  const fields = Object.entries(past.push).filter(([key, value]) => key !== 'value' && value !== undefined);
  return { state: 'failed', failure: encodeValue({ ...past, push: Object.fromEntries(fields) }) };
}
