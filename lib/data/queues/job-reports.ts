import { createHash } from 'node:crypto';
import type { Result } from '../../../protocol/operations/operation.ts';
import {
  type CopySource,
  type Elements,
  type JobReport,
  runOn,
  type SourceJob,
} from '../../operations/data-copy.ts';
import { QueueOp, Queues } from './operations.ts';
import type { PastJob } from './state/queries/past-job.ts';

export const REPORTING_OPS: readonly number[] = [
  QueueOp.ack,
  QueueOp.ackMany,
  QueueOp.cancel,
  QueueOp.expect,
];

/** See `JobTracking.reportOf`. */
export function reportOf([op, queue, ...fields]: Elements, source: CopySource): JobReport {
  const name = queue as string;
  if (op === QueueOp.ack) return { name, succeeded: [[fields[0] as number, fields[1]]] };
  if (op === QueueOp.expect) return { name, required: [fields[1] as number] };
  if (op === QueueOp.cancel) return { name, cancelled: idsCancelledBy(name, fields, source) };
  const [idsAndTokens, areFailures] = fields as [number[], unknown];
  const jobs = idsAndTokens.flatMap((id, i) => (i % 2 === 0 ? [[id, idsAndTokens[i + 1]] as const] : []));
  return areFailures ? { name, reported: jobs.map(([id]) => id) } : { name, succeeded: jobs };
}

/** See `SourceJob.identity`. Earlier levels reused IDs after a namespace was dropped, and a debounced push replaces the value. */
export function identityOf(value: Uint8Array): string {
  return createHash('sha256').update(value).digest().toString('latin1', 0, 12);
}

export function sourceJobOf({ id, isInLastAttempt, original, push }: PastJob): SourceJob {
  const identity = identityOf(push['value'] as Uint8Array);
  const isFailed = original!.failedMs > 0;
  const keys = push['key'] === undefined ? undefined : [push['key'] as string];
  const isInLastRun = !isFailed && push['failedTries'] !== undefined;
  const last = isInLastRun ? 'run' : isInLastAttempt === true ? 'attempt' : undefined;
  return { id, identity, isFailed, hasKey: keys !== undefined, keys, last };
}

function idsCancelledBy(name: string, [key, id]: Elements, source: CopySource): number[] {
  if (typeof id === 'number') return [id];
  const ids: number[] = [];
  for (let from: unknown = 1; typeof key === 'string' && from !== undefined;) {
    const page: Result = runOn(source, Queues.findStep, { name, key, from, limit: 100 })!;
    for (const job of page['jobs'] as Result[]) if (job['state'] !== 'failed') ids.push(job['id'] as number);
    from = page['from'] ?? undefined;
  }
  return ids;
}
