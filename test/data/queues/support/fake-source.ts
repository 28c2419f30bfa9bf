import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import { JobSource } from '../../../../lib/data/queues/client/job-source.ts';
import { Job, type TakenJob } from '../../../../lib/data/queues/client/job.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';

function sourceWith(write?: PartCalls['write']): JobSource<unknown> {
  const calls = {
    runtime: systemRuntime,
    beforeNextCall: () => undefined,
    write,
  };
  return new JobSource(calls as unknown as PartCalls, 'mail');
}

/** A queue whose takes are answered by `take`. A shared ack settles nothing, so the job then sends its own. */
export function fakeSource(take: () => Promise<Job[]>): JobSource<unknown> {
  const write = (): Promise<ReadonlySet<number>> => Promise.resolve(new Set([0]));
  return Object.assign(sourceWith(write as PartCalls['write']), { take });
}

/** A job whose commands go to `write`. */
export function fakeJob(write: PartCalls['write'], taken: TakenJob, sentMs: number): Job {
  return new Job(sourceWith(write), taken, sentMs);
}
