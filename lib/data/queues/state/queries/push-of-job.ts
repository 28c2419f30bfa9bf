import type { Fields } from '../../../../../protocol/operations/operation.ts';
import { Note } from '../attempts/job-record.ts';
import type { JobStore } from '../job-store.ts';
import { State } from '../queue-head.ts';
import { HELD_MS } from '../successors.ts';

/** Returns the fields of a `push` that adds a job like this one; null if it was cancelled or is gone. */
export function pushOfJob(jobs: JobStore, name: string, id: number): Fields | null {
  const job = jobs.cursor();
  const bytes = Buffer.from(name);
  if (!jobs.findQueue(job, { bytes, start: 0, end: bytes.length })) return null;
  job.key.id = id;
  if (!jobs.readAny(job) || job.extras.isCancelled) return null;
  const { body, extras, record, state, timeMs } = job;
  const textOf = (text: Uint8Array): string | undefined => Buffer.from(text).toString() || undefined;
  const key = textOf(jobs.keyOf(job));
  jobs.readBody(job);
  const reason = body.buffer.toString('utf8', job.prefix.start, job.valueAt);
  return {
    value: body.buffer.subarray(job.valueAt, body.position),
    key,
    group: textOf(jobs.groups.nameOfJob(job)),
    priority: extras.priority || undefined,
    maxTries: extras.maxTries || undefined,
    backoffMs: extras.backoffMs < 0 ? undefined : extras.backoffMs,
    timeLimitMs: extras.timeLimitMs || undefined,
    keepResultMs: extras.keepResultMs || undefined,
    runAtMs: state === State.delayed && timeMs !== HELD_MS ? timeMs : undefined,
    traceparent: textOf(extras.notes().trace),
    maxBackoffMs: record.get(Note.maxBackoffMs) ?? undefined,
    jitterPercent: record.get(Note.jitterPercent) ?? undefined,
    ...(state === State.failed && { failedTries: job.tries, reason }),
  };
}
