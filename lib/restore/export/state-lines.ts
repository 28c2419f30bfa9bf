import { CordwoodError } from '../../../protocol/errors.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { CounterPart } from '../../data/counters/state/counter-part.ts';
import { readableEntries } from '../../data/maps/readable-entries.ts';
import { detailsIn, ownLimits, partOf, readableIds } from '../../data/queues/copy.ts';
import { Queues } from '../../data/queues/operations.ts';
import { recurrenceOf } from '../../data/queues/schedule-operations.ts';
import type { PastJob } from '../../data/queues/state/queries/past-job.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { type CopySource, itemsIn, runOn } from '../../operations/data-copy.ts';
import { arrayItems, utf8Of } from '../../operations/encoded-value.ts';
import { counted } from '../../util/text.ts';
import type { Kind, Line } from './line-format.ts';
import { Spool } from './spool.ts';

const POPPED_AT_ONCE = 1000;
export const LOST = 'which the backup lacks';

/** Yields the lines of one stack, map, counter or queue. `onLeft` is told what is left out, and why. */
type LinesOf = (source: CopySource, name: string, onLeft: (what: string) => void) => Iterable<Line>;

export const STATE_LINES: Readonly<Record<Kind, LinesOf>> = {
  *stack(source, name, onLeft) {
    const size = runOn(source, Stacks.size, { name })!['size'] as number;
    if (size === 0) yield { type: 'stack', name, empty: true };
    // The export lists a stack from the bottom, so the popped values are spooled and reversed. With gaps,
    // values are popped singly: a `popMany` that meets a gap would also lose the values above it.
    const count = source.hasGaps ? 1 : POPPED_AT_ONCE;
    const popped = new Spool<Uint8Array>();
    try {
      let left = size;
      const gap = unlessLost(() => {
        for (let taken = 1; left > 0 && taken > 0; left -= taken) {
          const values = runOn(source, Stacks.popMany, { name, count })!['values'] as Uint8Array;
          popped.add(values);
          taken = arrayItems(values).length;
        }
      });
      const lost = gap instanceof UnreadablePage ? left : 0;
      if (lost > 0) onLeft(`the lowest ${counted(lost, 'value')}, ${LOST}`);
      let written = 0;
      for (const values of popped.reversed())
        for (const value of arrayItems(values).reverse()) {
          yield { type: 'stack', name, value };
          written++;
        }
      if (written !== size - lost)
        throw new CordwoodError(
          'MACHINE_FAILED',
          `the stack ${JSON.stringify(name)} has ${counted(size - lost, 'value')}, but the export found ${written}. ` +
            'The export is incomplete, and no data was changed: use cordwood backup instead, and report this bug',
        );
    } finally {
      popped.close();
    }
  },

  *map(source, name, onLeft) {
    for (const { endMs, key, value } of readableEntries(source, name, '', (what) =>
      onLeft(`${what}, ${LOST}`),
    ))
      yield { type: 'map', name, key, value, expiresAt: endMs };
  },

  *counter({ parts }, name) {
    const { endMs, value } = parts.find((part) => part instanceof CounterPart)!.pastCounter(name);
    yield { type: 'counter', name, value, expiresAt: endMs };
  },

  *queue(source, name, onLeft) {
    const settings = runOn(source, Queues.info, { name })!['settings'] as Result;
    yield { type: 'queue', name, ...settings, paused: detailsIn(source, name)['paused'] };
    for (const group of itemsIn(source, Queues.groups, { name })) {
      const own = { ...ownLimits(group, settings), ...(group['paused'] === true && { paused: true }) };
      if (Object.keys(own).length > 0) yield { type: 'group', name, group: group['name'], ...own };
    }
    const part = partOf(source);
    for (const each of runOn(source, Queues.schedules, { name })!['schedules'] as Result[]) {
      const { name: schedule, nextMs, rule, value } = each;
      const nextAt = typeof rule === 'number' ? nextMs : undefined;
      const maxIdleMs = part.pastMaxIdleMs(name, schedule as string) || undefined;
      yield { type: 'schedule', name, schedule, ...recurrenceOf(rule), nextAt, maxIdleMs, value };
    }
    const readJob = part.pastJobReader(name);
    const idsOf = (state: string): Generator<number> =>
      readableIds(source, name, state, (what) => onLeft(`${what}, ${LOST}`));
    // As in a restore, a job that holds a key comes after the failed jobs with that key, and before those that wait for it.
    const waitingForKeys: number[] = [];
    for (const ids of [idsOf('failed'), merged(['taken', 'waiting', 'delayed'].map(idsOf))])
      for (const id of ids) {
        const job = unlessLost(() => readJob(id));
        if (job instanceof UnreadablePage) onLeft(`the job ${id}, ${LOST}`);
        else if (job === null) onLeft(`the job ${id}, which was cancelled or replaced by a newer job`);
        else if (job.push['waitsForKey'] === true) waitingForKeys.push(id);
        else yield jobLine(name, job);
      }
    for (const id of waitingForKeys) yield jobLine(name, readJob(id)!);
  },
};

function jobLine(name: string, { id, original, push }: PastJob): Line {
  const { failedMs, freeRuns, isReported, lastReason, tries } = original!;
  return {
    type: 'job',
    name,
    id,
    value: push['value'],
    key: push['key'],
    group: push['group'],
    priority: push['priority'],
    runAt: push['runAtMs'],
    maxTries: push['maxTries'],
    maxRuns: push['maxRuns'],
    backoffMs: push['backoffMs'],
    maxBackoffMs: push['maxBackoffMs'],
    jitterPercent: push['jitterPercent'],
    timeLimitMs: push['timeLimitMs'],
    keepResultMs: push['keepResultMs'],
    traceparent: push['traceparent'],
    dueAt: push['dueMs'],
    tries: tries || undefined,
    freeRuns: freeRuns || undefined,
    failed: push['failedTries'] !== undefined,
    failedAt: failedMs || undefined,
    reason: push['reason'] ?? (utf8Of(lastReason) || undefined),
    reported: isReported,
    superseded: push['debounce'],
    waitsForKey: push['waitsForKey'],
  };
}

/** Merges ascending sequences. */
function* merged(sequences: readonly Iterator<number>[]): Generator<number> {
  const nextOf = (sequence: Iterator<number>): number =>
    (sequence.next().value as number | undefined) ?? Infinity;
  const heads = sequences.map(nextOf);
  for (let least; (least = Math.min(...heads)) < Infinity;) {
    yield least;
    const i = heads.indexOf(least);
    heads[i] = nextOf(sequences[i]!);
  }
}
