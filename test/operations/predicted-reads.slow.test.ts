// @shares-process
// While a page is lost, the leader rejects each command that its part predicts to read that page. If a prediction has too
// many pages, a command fails that could have run. If it has too few, all nodes rewind.
import t from '../support/tap.ts';
import { TABLES } from '../../lib/built-in/tables.ts';
import { CounterOp, IMPORT_PREFIX } from '../../lib/data/counters/operations.ts';
import { LockOp } from '../../lib/data/locks/operations.ts';
import { MapOp, NOT_CACHED } from '../../lib/data/maps/operations.ts';
import { QueueOp } from '../../lib/data/queues/operations.ts';
import { JobStore } from '../../lib/data/queues/state/job-store.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { Status } from '../../protocol/constants.ts';
import type { Field } from '../../protocol/operations/fields.ts';
import type { Fields, Operation } from '../../protocol/operations/operation.ts';
import { NOW_MS, type Page, ReadRecorder } from './support/read-recorder.ts';

const HOUR_MS = 3_600_000;
/** A lease that is short enough for a claim that waits. */
const WAITING_MS = 5000;
/** With keys of this length, each table has several pages. */
const ITEMS = 120;
const keyOf = (n: number): string => `${n}`.padStart(4, '0').padEnd(100, '.');
const LONG_VALUE = 'v'.repeat(3000);
const times = (count: number, action: (n: number) => unknown): void => {
  for (let n = 0; n < count; n++) action(n);
};

const jobs = new JobStore();
/** The tables of each part, in the order of `Place.owner`. */
const TABLE_NAMES: Readonly<Record<string, readonly string[]>> = {
  map: ['entries', 'times', 'names', 'cacheTotals', 'cacheOrder'],
  counter: ['values', 'ends', 'times'],
  lock: ['locks', 'claims', 'places', 'times'],
  queue: jobs.store.maps.map((map) => Object.entries(jobs.tables).find(([, each]) => each === map)![0]),
};
const tableOf = ({ owner, part, span }: Page): string =>
  part === 'stack' ? 'values' : `${TABLE_NAMES[part]![owner]!}${span === null ? '' : ':value'}`;

interface Subject {
  /** The parts whose pages its commands may read. */
  readonly parts: readonly string[];
  fill(recorder: ReadRecorder): void;
  /** Each prepares a situation for the `n`th command, and returns the fields that refer to it. Other fields get a sample. */
  readonly situations: readonly ((recorder: ReadRecorder, n: number) => Fields)[];
  /** By operation, the tables that it may read without a prediction. `*` stands for all. */
  readonly unpredicted: Readonly<Record<string, string>>;
}

const fillMaps = (recorder: ReadRecorder): void =>
  times(ITEMS, (n) => {
    for (const name of ['m', 'cache:m'])
      recorder.run(MapOp.put, name, keyOf(n), n % 2 === 0 ? LONG_VALUE : n, null, HOUR_MS + n);
  });

function mapSituation(name: string, exists: boolean): Subject['situations'][number] {
  return (recorder, n) => {
    const key = keyOf(n % ITEMS) + (exists ? '' : n);
    const put = exists ? recorder.run(MapOp.put, name, key, LONG_VALUE, null, HOUR_MS + n).value : null;
    const conditions = [[name, key, put ?? 0]];
    return {
      name,
      key,
      prefix: key,
      after: '',
      ifRevision: put ?? 0,
      maxBytes: 1,
      conditions,
      changes: [[name, key, 1]],
    };
  };
}

function queueSituation(
  kind: 'plain' | 'grouped',
  state: 'new' | 'waiting' | 'delayed' | 'taken' | 'failed',
): Subject['situations'][number] {
  return (recorder, n) => {
    const [name, key, group] = [`${kind}${n}`, keyOf(n), kind === 'grouped' ? 'g' : null];
    const rest = { key, rule: '@daily', settings: [], lastMs: 0, nextMs: NOW_MS + HOUR_MS, original: [1, 1] };
    if (state === 'new') return { ...rest, name };
    recorder.run(QueueOp.schedule, name, 'schedule', '@daily', LONG_VALUE);
    const delayMs = state === 'delayed' ? HOUR_MS : 0;
    const pushed = recorder.run(QueueOp.push, name, LONG_VALUE, delayMs, key, group).value;
    if (state === 'waiting' || state === 'delayed') return { ...rest, name, id: [pushed].flat()[0] };
    const [id, token] = recorder.run(QueueOp.take, name, HOUR_MS).value as [number, number];
    if (state === 'failed') recorder.run(QueueOp.fail, name, id, token, 'reason', true);
    return { ...rest, name, id, token, values: [id, token] };
  };
}

/** By `Table.keeps`. Null: the commands read no pages of the state machine. */
const SUBJECTS: Readonly<Record<string, Subject | null>> = {
  stacks: {
    parts: ['stack'],
    fill: () => undefined,
    situations: [0, 1, 200].map((size) => (recorder, n) => {
      times(size, () => recorder.run(StackOp.push, `s${n}`, LONG_VALUE));
      return { name: `s${n}`, count: 150, keep: n % 2 === 0 ? 2 : 120 };
    }),
    unpredicted: {},
  },
  maps: {
    parts: ['map', 'lock'],
    fill: fillMaps,
    situations: [
      ...['m', 'cache:m'].flatMap((name) => [mapSituation(name, true), mapSituation(name, false)]),
      // The index does not know whether this entry is durable, so a trim reads its value.
      (recorder, n) => {
        const name = `keyv:${n}`;
        recorder.run(MapOp.put, name, 'durable', [LONG_VALUE, 'key', NOT_CACHED]);
        recorder.run(MapOp.trim, name, 2 ** 40, 16);
        return mapSituation(name, false)(recorder, n);
      },
    ],
    unpredicted: { clear: '*', clearAtOnce: '*', trim: 'cacheOrder cacheTotals' },
  },
  counters: {
    parts: ['counter'],
    fill: (recorder) => times(ITEMS, (n) => recorder.run(CounterOp.addExpiring, keyOf(n), 1, HOUR_MS + n)),
    situations: [
      (_, n) => ({ name: keyOf((37 * n) % ITEMS) }),
      (_, n) => ({ name: `${keyOf(n)}new` }),
      () => ({ name: IMPORT_PREFIX }),
    ],
    unpredicted: {},
  },
  locks: {
    parts: ['lock'],
    fill: (recorder) =>
      times(2 * ITEMS, (n) =>
        recorder.run(LockOp.acquire, keyOf(n >> 1), `owner${n % 2}`, HOUR_MS + n, true),
      ),
    situations: [[], ['owner'], ['other'], ['owner', 'other'], ['other', 'owner']].map(
      (owners) => (recorder, n) => {
        const name = keyOf(n % ITEMS) + n;
        for (const owner of owners) recorder.run(LockOp.acquire, name, owner, WAITING_MS, true);
        return { name, endMs: NOW_MS + WAITING_MS };
      },
    ),
    unpredicted: {},
  },
  queues: {
    parts: ['queue'],
    fill: (recorder) =>
      times(ITEMS, (n) => {
        // These keep the jobs of other queues on separate pages.
        for (const name of ['a', 'z'])
          recorder.run(QueueOp.push, name, keyOf(n), (n % 2) * HOUR_MS, keyOf(n));
      }),
    situations: [
      queueSituation('plain', 'new'),
      ...(['plain', 'grouped'] as const).flatMap((kind) =>
        (['waiting', 'delayed', 'taken', 'failed'] as const).map((state) => queueSituation(kind, state)),
      ),
    ],
    // `QueueForecast` follows only the first job of a command, and only its main tables.
    unpredicted: {
      push: 'extras failed groups jobRuns ranks records rules turns unreported waiting',
      pushMany: 'extras groups jobRuns ranks records rules turns',
      take: 'keys ranked:value records runs takes waiting',
      takeMany: 'claimed groups keys ranked:value records runs takes timers waiting',
      takeFailed: 'claimed groups records timers',
      ack: 'formerNames groupIds records runs',
      ackMany: 'groupIds records runs unreported',
      ackFailed: 'unreported',
      extend: 'jobRuns',
      progress: 'extras records takes',
      log: 'extras records takes',
      giveBack: 'delayed extras jobRuns queueRuns ranks records turns',
      fail: 'delayed extras formerNames jobRuns keyWaiters keys retryable runs',
      cancel:
        'cancelled formerNames groupIds keyWaiters keys ranks records retryable runs taken:value turns unreported',
      schedule: 'keys names runs schedules timers',
      unschedule: 'runs timers',
      advance: 'timers',
      // Operators send these, so a rewind for one of them is rare.
      pause: '*',
      resume: '*',
      set: '*',
      setGroup: '*',
      drop: '*',
      retry: '*',
      retryStep: '*',
      discard: '*',
      discardStep: '*',
    },
  },
  transactions: {
    parts: ['stack', 'map', 'counter', 'queue'],
    fill: fillMaps,
    situations: [
      (recorder, n) => {
        recorder.run(StackOp.push, 's', LONG_VALUE);
        const changes = [
          [StackOp.pop, 's'],
          [MapOp.put, 'm', keyOf(n), 1, null, HOUR_MS],
          [CounterOp.add, 'c', 1],
          [QueueOp.push, 'q', 1],
        ];
        return { conditions: [[MapOp.expect, 'm', `${keyOf(60)}absent`, 0]], changes };
      },
    ],
    unpredicted: {},
  },
  // A namespace is dropped as a whole, and CRDTs and workflows have no part.
  namespaces: null,
  crdts: null,
  workflows: null,
};

function sampleOf({ max, min, name, type }: Field): unknown {
  if (type === 'flag') return true;
  if (type === 'integer') return Math.min(Math.max(2, min), max);
  if (type === 'time') return Math.min(HOUR_MS, max);
  if (type === 'lock') return ['nobody', 1];
  return type === 'values' ? [LONG_VALUE, 1] : type === 'value' ? LONG_VALUE : name;
}

/** Returns the command with the required fields of an operation, and one more. */
function commandOf({ op, sends }: Operation, given: Fields, more?: Field): unknown[] {
  const valueOf = (field: Field): unknown =>
    field.isOptional !== true || field === more || (field.name === 'maxSize' && more?.name === 'dropOldest')
      ? (given[field.name] ?? sampleOf(field))
      : field.fallback === true || null;
  const command = [op, ...sends.map(valueOf)];
  return command.slice(0, command.findLastIndex((value) => value !== null) + 1);
}

for (const { keeps, operations } of TABLES) {
  const subject = SUBJECTS[keeps];
  if (subject === null) continue;
  t.test(keeps, async (t) => {
    if (subject === undefined) return void t.fail('add the data type to SUBJECTS');
    for (const operation of Object.values(operations)) {
      if (operation.right !== 'write' || operation.op === undefined) continue;
      const recorder = new ReadRecorder();
      subject.fill(recorder);
      const [excess, missed] = [new Set<string>(), new Set<string>()];
      let [commands, successes] = [0, 0];
      for (const more of [undefined, ...operation.sends.filter(({ isOptional }) => isOptional === true)])
        for (const [i, situation] of subject.situations.entries()) {
          const command = commandOf(operation, situation(recorder, commands++), more);
          const { answer, predicted, real } = recorder.record(command, subject.parts);
          for (const page of real) if (!predicted.has(page)) missed.add(tableOf(page));
          // A command that fails anyway loses nothing by a rejection.
          if (answer.status !== Status.ok) continue;
          successes++;
          for (const page of predicted)
            if (!real.has(page))
              excess.add(`${tableOf(page)} in situation ${i} with ${more?.name ?? 'no option'}`);
        }
      const allowed = subject.unpredicted[operation.name]?.split(' ') ?? [];
      const unlisted = allowed.includes('*') ? [] : [...missed].filter((table) => !allowed.includes(table));
      t.ok(successes > 0, `${operation.name} succeeds in some situation`);
      t.strictSame([...excess], [], `${operation.name} reads every predicted page`);
      t.strictSame(unlisted, [], `${operation.name} reads no other page`);
      t.ok(recorder.isUndisturbed, `the prediction of ${operation.name} changes nothing`);
    }
  });
}
