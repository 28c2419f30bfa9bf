import type { Result } from '../../../protocol/operations/operation.ts';
import { Status } from '../../../protocol/constants.ts';
import {
  type CopySource,
  type Elements,
  encoded,
  type JobReport,
  runOn,
} from '../../operations/data-copy.ts';
import { QueueOp, Queues } from './operations.ts';
import { QueuePart } from './state/queue-part.ts';

/** See `JobTracking.finishedBy`. */
export function finishedBy(command: Elements, source: CopySource): JobReport {
  const [op, name, id] = command as [number, string, number | null | undefined];
  if (op === QueueOp.fail) {
    const limit = command[5] ? 1 : triesLeft(source, name, id!);
    return { name, jobs: [], failures: [[id!, undefined, limit]] };
  }
  if (op === QueueOp.retry) {
    // Which jobs a filter has matched is not in the log, so they count as failed still.
    const isNarrowed = command.slice(5).some((field) => field !== null && field !== false);
    return { name, jobs: [], ...(!isNarrowed && { retried: id ?? { all: true } }) };
  }
  return { name, isCancel: op === QueueOp.cancel, jobs: idsEndedBy(command, source).map((each) => [each]) };
}

/** Counts the attempt that a worker had begun, too. */
function triesLeft(source: CopySource, name: string, id: number): number {
  if (source.run(encoded(Queues.job, { name, id }), 'read').status !== Status.ok) return Infinity;
  const { state, tries } = runOn(source, Queues.job, { name, id })!;
  const push = source.parts.find((each) => each instanceof QueuePart)!.pushOf(name, id);
  const maxTries =
    push?.['maxTries'] ?? (runOn(source, Queues.info, { name })!['settings'] as Result)['maxTries'];
  return (maxTries as number) - (tries as number) + Number(state === 'taken');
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
