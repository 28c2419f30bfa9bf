import type { Fields } from '../../../../../protocol/operations/operation.ts';
import { Note } from '../attempts/job-record.ts';
import { JobRuns } from '../attempts/run-counts.ts';
import type { JobStore } from '../job-store.ts';
import { State } from '../queue-head.ts';
import { ASIDE_MS } from '../successors.ts';

const LAST_RUN = 'the backup was made during the last run that maxRuns allows';

/** Returns the fields of a `push` that adds a job like this one; null if it is gone, or would be after its attempt. */
export function pushOfJob(jobs: JobStore, name: string, id: number): Fields | null {
  const job = jobs.cursor();
  const bytes = Buffer.from(name);
  if (!jobs.findQueue(job, { bytes, start: 0, end: bytes.length })) return null;
  job.key.id = id;
  if (!jobs.readAny(job) || job.extras.isCancelled) return null;
  const { body, extras, record, state, timeMs } = job;
  // The push of its successor would find the key in use, and the newer value would be dropped.
  if (state === State.taken && jobs.successors.partnerOf(job.key) > 0) return null;
  const textOf = (text: Uint8Array): string | undefined => Buffer.from(text).toString() || undefined;
  const key = textOf(jobs.keyOf(job));
  const waitsForKey = key !== undefined && !job.isKeyed && state === State.delayed;
  if (waitsForKey && jobs.formerKeys.isSuperseded(job)) return null;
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
    runAtMs: state === State.delayed && timeMs < ASIDE_MS ? timeMs : undefined,
    traceparent: textOf(extras.notes().trace),
    maxBackoffMs: record.get(Note.maxBackoffMs) ?? undefined,
    jitterPercent: record.get(Note.jitterPercent) ?? undefined,
    maxRuns: jobs.runCounts.get(job, JobRuns.maxRuns) || undefined,
    dueMs: jobs.dueMsOf(job) ?? undefined,
    ...(state === State.taken &&
      jobs.runCounts.areUsedUp(job) && { failedTries: job.tries, reason: LAST_RUN }),
    ...(waitsForKey && { waitsForKey }),
    ...(state === State.failed && { failedTries: job.tries, reason }),
    ...(state === State.failed && jobs.formerKeys.isSuperseded(job) && { debounce: true }),
  };
}
