import type { Test } from 'tap';
import { encode } from '@msgpack/msgpack';
import assert from 'node:assert/strict';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { applyAll, type Write } from '../../machine/support/run-machine.ts';
import { PagedDisk, SMALL_FILES } from './paged-disk.ts';

export const ITEMS = 2400;
const GROUP = 60;
export const keyOf = (n: number): string => `${n}`.padStart(5, '0').padEnd(200, '.');
export const valueOf = (n: number): Buffer => Buffer.alloc(600, `${n} `);
/** Numbers whose items share no page. */
export const scattered: number[] = Array.from({ length: GROUP }, (_, i) => ((i * 37) % GROUP) * 40);
export const dueMsOf = (n: number): number => (scattered.includes(n) ? 10_000 + scattered.indexOf(n) : 1e6);

/** A state in memory, and one that has just moved everything to its disk. */
export class Twins {
  readonly disk: PagedDisk = new PagedDisk();
  readonly plain: ReplicatedState;
  readonly paged: ReplicatedState;

  constructor(add: (n: number) => unknown, machine: () => StateMachine = builtInMachine) {
    this.plain = new ReplicatedState(machine());
    this.paged = new ReplicatedState(machine());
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
    this.write(
      commands.map((body) => ({ body })),
      timeMs,
    );
  }

  write(writes: Write[], timeMs = 0): void {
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

/** Checks that `use` waits for the disk far less often than it misses the cache, after `fill` has added each item. */
export function checkPrefetch(t: Test, fill: (n: number) => unknown, use: (twins: Twins) => void): void {
  checkWaits(t, new Twins(fill), use);
}

export function checkWaits(t: Test, twins: Twins, use: (twins: Twins) => void): void {
  const { waits, misses } = twins.count(() => use(twins));
  t.ok(misses >= GROUP - 2 && waits <= misses / 3, `${waits} waits for ${misses} misses`);
  t.equal(twins.paged.hash(), twins.plain.hash());
}
