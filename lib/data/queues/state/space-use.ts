import type { SpaceUse } from '../../../machine/abilities.ts';
import { QueueOp } from '../operations.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import type { QueueCommand } from './queue-command.ts';
import { State } from './queue-head.ts';

/* What a command that has been read does to the size of the queues. The cursor is only read into. */

/** For the commands that the table does not declare to make room. An app sends the first three whenever it starts. */
export function spaceUseOf(op: number, command: QueueCommand, jobs: JobStore, job: JobCursor): SpaceUse {
  switch (op) {
    case QueueOp.set:
      return jobs.findQueue(job, command.name) ? 'replaces' : 'supports';
    case QueueOp.schedule:
      return jobs.findQueue(job, command.name) && jobs.scheduleIds.idOf(job.key.queue, command.schedule) > 0
        ? 'replaces'
        : 'supports';
    case QueueOp.push:
      return addsNoData(command, jobs, job) ? 'replaces' : 'adds';
    case QueueOp.setGroup:
    case QueueOp.pause:
      return 'supports';
    default:
      return 'adds';
  }
}

/** Whether a push only finds the job that has its key, or replaces its value with one that is no larger. */
function addsNoData({ name, key, debounce, value }: QueueCommand, jobs: JobStore, job: JobCursor): boolean {
  if (!key.isGiven || !jobs.findQueue(job, name)) return false;
  job.key.id = jobs.keys.idOf(job.key.queue, key);
  if (!jobs.readAny(job) || job.extras.isCancelled || jobs.runCounts.isFailing(job.key)) return false;
  if (debounce.number === 0) return true;
  jobs.readBody(job);
  // A job that a worker has is not replaced, but gets a successor.
  return job.state !== State.taken && value.end - value.start <= job.body.position - job.valueAt;
}

/** See `GROWTH`. */
export function growthOf(op: number, command: QueueCommand, jobs: JobStore, job: JobCursor): number {
  const { id, key, value, values } = command;
  if (op === QueueOp.push) return JOB_BYTES + value.end - value.start + key.end - key.start;
  if (op === QueueOp.pushMany) return values.number * JOB_BYTES + values.end - values.start;
  if (op !== QueueOp.ack && op !== QueueOp.cancel) return 0;
  const hasQueue = jobs.findQueue(job, command.name);
  const isByKey = hasQueue && op === QueueOp.cancel && key.isGiven;
  job.key.id = isByKey ? jobs.keys.idOf(job.key.queue, key) : id.number;
  // An ack of a missing job fails its transaction, and the worker must get that error instead of waiting for
  // space.
  if (!hasQueue || !jobs.readAny(job)) return op === QueueOp.ack ? -Infinity : 0;
  jobs.readBody(job);
  return (op === QueueOp.ack ? value.end - value.start : 0) - JOB_BYTES - job.body.position;
}
