import type { Fields } from '../../../../../protocol/operations/operation.ts';
import { Note, NOTHING } from '../attempts/job-record.ts';
import { JobRuns } from '../attempts/run-counts.ts';
import type { JobStore } from '../job-store.ts';
import { maxTriesOf } from '../job-moves.ts';
import { State } from '../queue-head.ts';
import { Run } from '../schedules/schedule-runs.ts';
import { ASIDE_MS } from '../successors.ts';
import type { OriginalJob } from '../attempts/original-job.ts';
import type { JobCursor } from '../job-cursor.ts';

const LAST_RUN = 'the backup was made during the last run that maxRuns allows';
const INTERRUPTED = Buffer.from('the job was restored from a backup that was made during this attempt');

/** A job in a backup. */
export interface PastJob {
  readonly id: number;
  /** The fields of a `push` that adds a job with the same value, options and state. */
  readonly push: Fields;
  /** Absent if the job is to be restored as a new one. */
  readonly original?: OriginalJob;
  /** True if a worker had begun to report its failure, and had not confirmed that. */
  readonly isBeingReported?: boolean;
  /** True if a worker holds it for the last attempt that `maxTries` allows. */
  readonly isInLastAttempt?: boolean;
}

/** Returns what is needed to restore a job; null if it does not exist, or would be removed after its attempt. */
export function pastJobOf(
  jobs: JobStore,
  name: string,
  id: number,
  job: JobCursor = jobs.cursor(),
): PastJob | null {
  const bytes = Buffer.from(name);
  if (!jobs.findQueue(job, { bytes, start: 0, end: bytes.length })) return null;
  job.key.id = id;
  if (!jobs.readAny(job) || job.extras.isCancelled) return null;
  const { body, extras, record, state, timeMs } = job;
  // Skip a running job that has a successor. Otherwise the successor's push would find the key in use, and
  // the newer value would be dropped.
  if (state === State.taken && jobs.successors.partnerOf(job.key) > 0) return null;
  const textOf = (text: Uint8Array): string | undefined =>
    text.length === 0 ? undefined : Buffer.from(text).toString();
  const key = textOf(jobs.keyOf(job));
  const waitsForKey = key !== undefined && !job.isKeyed && state === State.delayed;
  if (waitsForKey && jobs.formerKeys.isSuperseded(job)) return null;
  jobs.readBody(job);
  const reason = body.buffer.toString('utf8', job.prefix.start, job.valueAt);
  const push = {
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
  const isBeingReported =
    state === State.failed && jobs.notices.isPending(job.key) && !jobs.notices.isUnseen(job.key);
  const isInLastAttempt = state === State.taken && !job.holdsPlace && job.tries >= maxTriesOf(job);
  const original = originalOf(jobs, job, push.failedTries !== undefined);
  return { id, push, original, isBeingReported, isInLastAttempt };
}

/** Returns how long an existing schedule may be without a worker; 0 if there is no limit. */
export function maxIdleMsOf(jobs: JobStore, name: string, schedule: string): number {
  const job = jobs.cursor();
  const [queue, own] = [name, schedule].map((text) => ({
    bytes: Buffer.from(text),
    start: 0,
    end: Buffer.byteLength(text),
  }));
  jobs.findQueue(job, queue!);
  job.key.id = jobs.scheduleIds.idOf(job.key.queue, own!);
  return jobs.runs.find(job.key)?.get(Run.maxIdleMs) ?? 0;
}

function originalOf(jobs: JobStore, job: JobCursor, returnsAsFailed: boolean): OriginalJob {
  const isRunning = job.state === State.taken && !job.holdsPlace;
  const isFailed = job.state === State.failed;
  // As after `giveBack`, an interrupted run counts towards `maxRuns`, but not towards `maxTries`.
  const refund = Number(isRunning && !returnsAsFailed);
  const { attempts, omitted } = jobs.attempts.read(job);
  return {
    id: job.key.id,
    tries: job.tries - refund,
    freeRuns: jobs.runCounts.get(job, JobRuns.free) + refund,
    failedMs: isFailed ? job.timeMs : 0,
    isReported: isFailed && !jobs.notices.isPending(job.key),
    lastReason: returnsAsFailed ? NOTHING : Buffer.from(job.extras.notes().reason),
    omitted,
    attempts: attempts.map((attempt) =>
      attempt.outcome === 'running'
        ? { ...attempt, outcome: 'givenBack', endedMs: attempt.startedMs, reason: INTERRUPTED }
        : attempt,
    ),
  };
}
