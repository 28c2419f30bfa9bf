// Commands, queries, timers and jobs wait for the disk once for a group, and are answered as if all were in memory.
import { encode } from '@msgpack/msgpack';
import assert from 'node:assert/strict';
import t from 'tap';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { BULL_OP } from '../../../lib/data/bullmq/state/calls.ts';
import { CounterOp } from '../../../lib/data/counters/operations.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { PagedDisk, SMALL_FILES } from './paged-disk.ts';

const ITEMS = 2400;
const GROUP = 60;
const keyOf = (n: number): string => `${n}`.padStart(5, '0').padEnd(200, '.');
const valueOf = (n: number): Buffer => Buffer.alloc(600, `${n} `);
/** Numbers whose items share no page. */
const scattered = Array.from({ length: GROUP }, (_, i) => ((i * 37) % GROUP) * 40);
const dueMsOf = (n: number): number => (scattered.includes(n) ? 10_000 + scattered.indexOf(n) : 1e6);

/** A state in memory, and one that has just moved everything to its disk. */
class Twins {
  readonly disk = new PagedDisk();
  readonly plain = new ReplicatedState(builtInMachine());
  readonly paged = new ReplicatedState(builtInMachine());

  constructor(add: (n: number) => unknown) {
    const { disk, paged, plain } = this;
    paged.startPaging(disk.device, Infinity, SMALL_FILES);
    paged.pager.poisons = true;
    for (const state of [plain, paged])
      state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(state.machine));
    this.apply(Array.from({ length: ITEMS }, (_, n) => add(n)));
    paged.pager.budgetBytes = 0;
    disk.settle(paged.pager);
    paged.pager.budgetBytes = 1 << 20;
  }

  apply(commands: unknown[], timeMs = 0): void {
    const writes = commands.map((body) => ({ body }));
    const answers = applyAll(this.paged, writes, timeMs);
    assert.deepEqual(answers, applyAll(this.plain, writes, timeMs));
    assert.deepEqual(
      answers.filter(({ status }) => status !== Status.ok),
      [],
    );
  }

  ask(queries: unknown[]): void {
    const [got, want] = [this.paged, this.plain].map((state) => {
      const [frames, out] = [new ByteWriter(), new ByteWriter()];
      const ends = queries.map(
        (body) => (encodeQuery(frames, 1, ReadLevel.local, encode(body)), frames.position),
      );
      state.prefetch(frames.buffer, 0, frames.position);
      for (const [i, end] of ends.entries()) state.query(frames.buffer, ends[i - 1] ?? 0, end, out);
      return out.take();
    });
    assert.deepEqual(got, want);
  }

  /** Returns how often `action` has waited for the device, and how many slabs were not in memory. */
  count(action: () => void): { waits: number; misses: number } {
    const { device } = this.disk;
    const read = device.read.bind(device);
    const before = this.paged.pager.status.misses;
    let waits = 0;
    device.read = (...range) => (waits++, read(...range));
    device.readMany = (ranges) => (
      waits++,
      ranges.map(({ file, position, length }) => read(file, position, length))
    );
    action();
    return { waits, misses: this.paged.pager.status.misses - before };
  }
}

const put = (n: number): unknown[] => [MapOp.put, 'm', keyOf(n), valueOf(n)];
const get = (n: number): unknown[] => [MapOp.get, 'm', keyOf(n)];
const add = (n: number): unknown[] => [CounterOp.add, keyOf(n), 1];
const inNamespace = (command: unknown[]): unknown[] => [IN_NAMESPACE_OP, 'shop', command];
const bull = (name: string, ...inputs: unknown[]): unknown[] => [BULL_OP, name, ['bull:q', ...inputs]];
const passTime = (twins: Twins): void => twins.apply([add(0)], 20_000);

const CASES: Record<string, [add: (n: number) => unknown, use: (twins: Twins) => void]> = {
  gets: [put, (twins) => twins.ask(scattered.map(get))],
  puts: [put, (twins) => twins.apply(scattered.map(put))],
  'puts in a namespace': [
    (n) => inNamespace(put(n)),
    (twins) => twins.apply(scattered.map(put).map(inNamespace)),
  ],
  transactions: [put, (twins) => twins.apply(scattered.map((n) => [TransactionOp.commit, [], [put(n)]]))],
  counters: [add, (twins) => twins.apply(scattered.map(add))],
  'entries that expire': [(n) => [...put(n), null, dueMsOf(n)], passTime],
  'counters that expire': [
    (n) => [CounterOp.addExpiring, `${n}`.padStart(4, '0').padEnd(60), 1, dueMsOf(n)],
    passTime,
  ],
  'delayed jobs': [(n) => [QueueOp.push, 'q', valueOf(n), dueMsOf(n)], passTime],
  "BullMQ's jobs": [
    (n) =>
      bull('add', [[keyOf((n * 331) % ITEMS).slice(0, 100), 'job', `"${n}"`.padEnd(600), '{}', 1, null]]),
    (twins) => twins.apply(scattered.map(() => bull('take', 1, ['token', 30_000, null, null, null]))),
  ],
};

for (const [name, [fill, use]] of Object.entries(CASES))
  t.test(name, async (t) => {
    const twins = new Twins(fill);
    const { waits, misses } = twins.count(() => use(twins));
    t.ok(misses >= GROUP - 2 && waits <= misses / 3, `${waits} waits for ${misses} misses`);
    t.equal(twins.paged.hash(), twins.plain.hash());
  });

t.test('what a prefetch finds damaged or does not get is read again when it is needed', async (t) => {
  const twins = new Twins(put);
  const { device } = twins.disk;
  const readMany = device.readMany.bind(device);
  device.readMany = (ranges) =>
    readMany(ranges).map((bytes, i) => (i % 2 === 0 ? bytes.subarray(0, 100) : bytes.fill(7, 200, 210)));
  twins.ask(scattered.map(get));
  twins.apply(scattered.map(put));
  t.equal(twins.paged.hash(), twins.plain.hash());
});

t.test(
  'a disk that fails during a prefetch fails the state, and a machine that throws does not',
  async (t) => {
    const twins = new Twins(put);
    const { machine } = twins.paged;
    const { prefetch } = machine as Required<typeof machine>;
    machine.prefetch = () => assert.fail('a bug');
    twins.apply(scattered.slice(0, 10).map(put));
    machine.prefetch = prefetch;
    twins.disk.device.readMany = () => assert.fail('the disk is gone');
    t.throws(() => twins.apply(scattered.map(put)), /the disk is gone/);
    t.throws(() => twins.paged.snapshot(), /the disk is gone/);
  },
);
