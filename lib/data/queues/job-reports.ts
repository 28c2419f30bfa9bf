import type { Result } from '../../../protocol/operations/operation.ts';
import { type CopySource, type Elements, type JobReport, runOn } from '../../operations/data-copy.ts';
import { QueueOp, Queues } from './operations.ts';

/** See `JobTracking.finishedBy`. */
export function finishedBy(command: Elements, source: CopySource): JobReport {
  const [op, name, id] = command as [number, string, number];
  if (op === QueueOp.fail) return { name, jobs: [], failures: [[id]] };
  return {
    name,
    reported: idsReportedBy(command),
    isCancel: op === QueueOp.cancel,
    jobs: idsEndedBy(command, source).map((each) => [each]),
  };
}

/** Returns the jobs for which this command confirms that `onFailed` has completed. */
export function idsReportedBy([op, , idsAndTokens, areFailures]: Elements): number[] {
  return op === QueueOp.ackMany && areFailures
    ? (idsAndTokens as number[]).filter((_, i) => i % 2 === 0)
    : [];
}

function idsEndedBy([op, name, ...fields]: Elements, source: CopySource): number[] {
  if (op === QueueOp.ack) return [fields[0] as number];
  if (op === QueueOp.ackMany) {
    const [idsAndTokens, areFailures] = fields as [number[], unknown];
    return areFailures ? [] : idsAndTokens.filter((_, i) => i % 2 === 0);
  }
  const [key, id] = fields;
  if (typeof id === 'number') return [id];
  const ids: number[] = [];
  for (let from: unknown = 1; typeof key === 'string' && from !== undefined;) {
    const page: Result = runOn(source, Queues.findStep, { name, key, from, limit: 100 })!;
    for (const job of page['jobs'] as Result[]) if (job['state'] !== 'failed') ids.push(job['id'] as number);
    from = page['from'] ?? undefined;
  }
  return ids;
}
