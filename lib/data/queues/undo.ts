import { isDeepStrictEqual } from 'node:util';
import { Status } from '../../../protocol/constants.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import {
  type Capture,
  type CopySource,
  type Deletion,
  type Elements,
  encoded,
  type JobChoice,
  runOn,
  type Stash,
  tryOn,
} from '../../operations/data-copy.ts';
import { isBadSelector } from '../../operations/operation-request.ts';
import { pushSteps } from './job-pushes.ts';
import { MOVED_AT_ONCE } from './limits.ts';
import { QueueOp, Queues } from './operations.ts';
import { QueuePart } from './state/queue-part.ts';
import { previewJobs } from './job-preview.ts';
import { sourceJobOf } from './job-reports.ts';
import { withLaterFailure } from './later-failures.ts';
import type { PastJob } from './state/queries/past-job.ts';

export function deletionOf(command: Elements): Deletion | null {
  const [op, name, which] = command;
  if (typeof name !== 'string') return null;
  if (op === QueueOp.drop) return { text: `queue drop ${name}`, name };
  if (op === QueueOp.unschedule)
    return {
      text: `queue unschedule ${name} ${String(which)}`,
      name,
      capture: () => captureSchedule(name, which),
    };
  const fields = fieldsOf(command);
  if (Queues.discard.takes.some((field) => isBadSelector(field, fields[field.name]))) return null;
  const { id, from } = fields;
  if (typeof from === 'number' && from > 1) return null;
  return {
    text: `queue discard ${name}${typeof id === 'number' ? ` ${id}` : ''}`,
    name,
    hasLikePieces: id === undefined && from === undefined,
    capture: (stash) => captureDiscard(stash, name),
  };
}

function fieldsOf(discard: Elements): Fields {
  return Object.fromEntries(Queues.discard.sends.map(({ name }, i) => [name, discard[i + 1] ?? undefined]));
}

function hasQueue(state: CopySource, name: string): boolean {
  return state.run(encoded(Queues.info, { name }), 'read').status === Status.ok;
}

/** Returns the jobs that a piece of a discard may remove. */
function candidatesOf(state: CopySource, { id, limit: _, ...filter }: Fields, most: number): number[] {
  if (typeof id === 'number') return [id];
  const untilMs = (filter['failedUntilMs'] ?? Infinity) as number;
  const ids: number[] = [];
  for (let from: unknown = filter['from'] ?? 1; from !== undefined && ids.length < most;) {
    const page: Result = runOn(state, Queues.findStep, { ...filter, state: 'failed', from, limit: 100 })!;
    for (const job of page['jobs'] as Result[])
      if (!((job['failedMs'] as number) > untilMs)) ids.push(job['id'] as number);
    from = page['from'] ?? undefined;
  }
  return ids;
}

function captureDiscard(stash: Stash, name: string): Capture {
  const removed = new Set<number>();
  function* jobs(choice?: JobChoice): Generator<PastJob> {
    for (const job of stash.values() as Iterable<PastJob>)
      if (removed.has(job.id)) yield withLaterFailure(job, choice);
  }
  return {
    *jobs() {
      for (const job of jobs()) yield sourceJobOf(job);
    },
    get count() {
      return removed.size;
    },
    piece(command, state, run) {
      const part = state.parts.find((each) => each instanceof QueuePart)!;
      const fields = fieldsOf(command);
      const most = Number(fields['limit']) || MOVED_AT_ONCE;
      const ids: number[] = [];
      for (const id of hasQueue(state, name) ? candidatesOf(state, fields, most) : []) {
        const job = part.pastJob(name, id);
        if (job === null) continue;
        const given = Object.entries(job.push).filter(([, value]) => value !== undefined);
        stash.put(String(id).padStart(16, '0'), { ...job, push: Object.fromEntries(given) });
        ids.push(id);
      }
      const answer = run();
      for (const id of ids) if (part.pastJob(name, id) === null) removed.add(id);
      const from: unknown = Array.isArray(answer) ? answer[1] : undefined;
      if (typeof from !== 'number' && answer !== MOVED_AT_ONCE) return null;
      return (next) => isDeepStrictEqual(fieldsOf(next), { ...fields, from });
    },
    preview: (_source, _name, options) => previewJobs(jobs(options.jobs), options),
    steps: (options) => pushSteps(jobs(options.jobs), options, true),
  };
}

function captureSchedule(name: string, schedule: unknown): Capture {
  const foundIn = (answer: Result | null): Result | undefined =>
    (answer?.['schedules'] as Result[] | undefined)?.find((each) => each['name'] === schedule);
  let removed: Result | undefined;
  return {
    item: 'schedule',
    get count() {
      return Number(removed !== undefined);
    },
    piece(_, state) {
      if (hasQueue(state, name)) removed = foundIn(runOn(state, Queues.schedules, { name }));
      return null;
    },
    async *steps({ client, onLeft }) {
      const { rule, value, nextMs } = removed!;
      const fromMs = typeof rule === 'number' ? nextMs : undefined;
      if (foundIn(await tryOn(client, Queues.schedules, { name })) === undefined)
        yield { body: encoded(Queues.schedule, { name, schedule, rule, value, fromMs }), items: 1 };
      else onLeft(`the schedule ${String(schedule)}, which has been recreated since`);
    },
  };
}
