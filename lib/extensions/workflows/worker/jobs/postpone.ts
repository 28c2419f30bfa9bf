import { reasonOf } from '../../../../data/queues/client/failure.ts';
import { JobQueue } from '../../../../data/queues/client/job-queue.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { QueueOp } from '../../../../data/queues/operations.ts';
import type { RunJob, UpkeepJob } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { RunLost } from '../execution/journal.ts';

const MIN_PAUSE_MS = 1000;
const MAX_PAUSE_MS = 60_000;

/** Reports an error, and gives the job back, which costs no attempt. The default delay is half the time for which it has been failing. */
export async function postpone(
  { onError, store }: WorkerContext,
  job: Job<RunJob | UpkeepJob>,
  error: unknown,
  delayMs?: number,
): Promise<void> {
  onError(error, { id: 'run' in job.value ? job.value.run : undefined });
  try {
    const pauseMs = delayMs ?? (await backoffOf(new JobQueue(store.calls, job.queueName), job));
    await job.settle(QueueOp.giveBack, [pauseMs, reasonOf(error)]);
  } catch (cause) {
    throw new RunLost(cause);
  }
}

async function backoffOf(queue: JobQueue, { id }: Job): Promise<number> {
  const attempts = (await queue.inspect(id))?.attempts ?? [];
  const failingMs = (attempts.at(-1)?.startedMs ?? 0) - (attempts[0]?.startedMs ?? 0);
  return Math.min(Math.max(failingMs >> 1, MIN_PAUSE_MS), MAX_PAUSE_MS);
}
