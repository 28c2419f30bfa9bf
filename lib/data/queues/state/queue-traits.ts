import type { Place } from '../../../bytes/paging/pool-content.ts';
import { NOTHING_TO_TAKE } from '../../../machine/abilities.ts';
import {
  adds,
  type CommandTraits,
  frees,
  ofFirstName,
  type TraitsTable,
  traitsTable,
} from '../../../machine/operation-traits.ts';
import { RENEWAL_FOOTPRINT } from '../../../machine/write-holds.ts';
import { MAX_BATCH_BYTES } from '../limits.ts';
import { QueueOp, Queues } from '../operations.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import type { QueueQueries } from './queries/queue-queries.ts';
import type { QueueCommand } from './queue-command.ts';
import { QueueForecast } from './repair/queue-forecast.ts';
import { addsNoData, growthOfAck, growthOfCancel, hasSchedule } from './space-use.ts';

/** What the traits may read. */
export interface QueueState {
  readonly jobs: JobStore;
  /** It is only read into. */
  readonly cursor: JobCursor;
  readonly queries: QueueQueries;
}

type Names = 'footprint' | 'reads' | 'makesRoom' | 'spaceUse' | 'growth' | 'newIds' | 'supplies' | 'takes';
type Traits = CommandTraits<QueueState, QueueCommand, Names>;

const QUERY = { isQuery: true, footprint: ofFirstName } as const;
const NO_DAMAGE: readonly Place[] = [];
const zero = (): number => 0;
/** Operators send these commands, so a rewind for one of them is rare. */
const readsOnlyQueue = inQueue(() => undefined);

/** The forms of an operation, such as `takeFailed` and `log`, share the record of its number. */
export const QUEUE_TRAITS: TraitsTable<QueueState, QueueCommand, Names> = traitsTable(QueueOp, Queues, {
  push: {
    footprint: ofFirstName,
    reads: ({ jobs }, command, bytes, runTime) =>
      new QueueForecast(jobs, runTime).push(QueueOp.push, command, bytes),
    makesRoom: null,
    spaceUse: ({ cursor, jobs }, command) => (addsNoData(command, jobs, cursor) ? 'replaces' : 'adds'),
    growth: (_state, { key, value }) => JOB_BYTES + value.end - value.start + key.end - key.start,
    newIds: ({ key, original }) => (key.isGiven || original.isGiven ? Infinity : 1),
    supplies: ({ queries }, command) => queries.supplies(QueueOp.push, command),
    takes: null,
  },
  pushMany: {
    footprint: ofFirstName,
    reads: ({ jobs }, command, bytes, runTime) =>
      new QueueForecast(jobs, runTime).push(QueueOp.pushMany, command, bytes),
    makesRoom: null,
    spaceUse: adds,
    growth: (_state, { values }) => values.number * JOB_BYTES + values.end - values.start,
    newIds: ({ values }) => values.number,
    supplies: ({ queries }, command) => queries.supplies(QueueOp.pushMany, command),
    takes: null,
  },
  take: {
    footprint: ofFirstName,
    reads: inQueue((forecast, command, _bytes, damage) => forecast.take(command, damage)),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: {
      mayWait: true,
      whenEmpty: NOTHING_TO_TAKE,
      sumsSmallItems: false,
      large: (_state, { worker }, jobBytes) => ({ bytes: jobBytes, isOfWorker: worker.isGiven }),
    },
  },
  takeMany: {
    footprint: ofFirstName,
    reads: inQueue((forecast, command, _bytes, damage) =>
      command.ofFailed.number === 1 ? forecast.claimNotice() : forecast.take(command, damage),
    ),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: {
      mayWait: true,
      whenEmpty: NOTHING_TO_TAKE,
      // Small jobs are never held back, however many one command takes: their answer ends at `MAX_BATCH_BYTES`.
      sumsSmallItems: false,
      large(_state, { count, ofFailed, worker }, jobBytes) {
        if (ofFailed.number === 1) return null;
        const taken = Math.min(count.number, Math.ceil(MAX_BATCH_BYTES / jobBytes));
        return { bytes: taken * jobBytes, isOfWorker: worker.isGiven };
      },
    },
  },
  ack: {
    footprint: ofFirstName,
    reads: readsReport(QueueOp.ack),
    makesRoom: null,
    spaceUse: frees,
    growth: ({ cursor, jobs }, command) => growthOfAck(command, jobs, cursor),
    newIds: zero,
    supplies: null,
    takes: null,
  },
  ackMany: {
    footprint: ofFirstName,
    reads: inQueue((forecast, command, bytes) => forecast.ackMany(command, bytes)),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  extend: {
    // A lease that is renewed late may end, and renewing changes no size.
    footprint: () => RENEWAL_FOOTPRINT,
    reads: readsReport(QueueOp.extend),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  progress: {
    footprint: ofFirstName,
    reads: readsReport(QueueOp.progress),
    makesRoom: null,
    spaceUse: (_state, { lines }) => (lines.isGiven ? 'supports' : 'frees'),
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  giveBack: {
    footprint: ofFirstName,
    reads: readsReport(QueueOp.giveBack),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  fail: {
    footprint: ofFirstName,
    reads: readsReport(QueueOp.fail),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  cancel: {
    footprint: ofFirstName,
    reads: inQueue((forecast, command) => forecast.cancel(command)),
    makesRoom: null,
    spaceUse: frees,
    growth: ({ cursor, jobs }, command) => growthOfCancel(command, jobs, cursor),
    newIds: zero,
    supplies: null,
    takes: null,
  },
  retry: {
    footprint: ofFirstName,
    reads: inQueue((forecast, command) => forecast.retry(command)),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  discard: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  set: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    makesRoom: null,
    // An app sends its settings and schedules whenever it starts.
    spaceUse: ({ cursor, jobs }, { name }) => (jobs.findQueue(cursor, name) ? 'replaces' : 'supports'),
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  setGroup: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    makesRoom: null,
    spaceUse: () => 'supports',
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  schedule: {
    footprint: ofFirstName,
    reads: inQueue((forecast, { schedule }) => forecast.schedule(schedule, true)),
    makesRoom: null,
    spaceUse: ({ cursor, jobs }, command) => (hasSchedule(command, jobs, cursor) ? 'replaces' : 'supports'),
    growth: zero,
    newIds: () => Infinity,
    supplies: null,
    takes: null,
  },
  unschedule: {
    footprint: ofFirstName,
    reads: inQueue((forecast, { schedule }) => forecast.schedule(schedule)),
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  advance: {
    footprint: ofFirstName,
    reads: inQueue((forecast, { schedule }) => forecast.schedule(schedule)),
    makesRoom: null,
    spaceUse: adds,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  pause: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    // A pause needs room only to create its queue.
    makesRoom: hasQueue,
    spaceUse: (state, command) => (hasQueue(state, command) ? 'frees' : 'supports'),
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  resume: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  drop: {
    footprint: ofFirstName,
    reads: readsOnlyQueue,
    makesRoom: null,
    spaceUse: frees,
    growth: zero,
    newIds: zero,
    supplies: null,
    takes: null,
  },
  info: QUERY,
  queues: QUERY,
  failed: QUERY,
  schedules: QUERY,
  job: QUERY,
  jobs: QUERY,
  groups: QUERY,
  cancelled: QUERY,
  expect: QUERY,
});

/** Returns a prediction that reads the command's queue, and continues with `read` if that exists. */
function inQueue(
  read: (forecast: QueueForecast, command: QueueCommand, bytes: Uint8Array, damage: readonly Place[]) => void,
): Traits['reads'] {
  return ({ jobs }, command, bytes, runTime, damage = NO_DAMAGE) => {
    const forecast = new QueueForecast(jobs, runTime);
    if (forecast.findQueue(command)) read(forecast, command, bytes, damage);
  };
}

/** The prediction for a worker's report about its job. */
function readsReport(op: number): Traits['reads'] {
  return inQueue((forecast, command) => forecast.report(op, command));
}

function hasQueue({ jobs }: QueueState, { name }: QueueCommand): boolean {
  return jobs.queues.find(name.text);
}
