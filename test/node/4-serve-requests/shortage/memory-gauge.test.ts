// @shares-process
import t from '../../../support/tap.ts';
import {
  firstCacheBytes,
  MemoryGauge,
  type MemoryGaugeDeps,
} from '../../../../lib/node/4-serve-requests/shortage/memory-gauge.ts';
import {
  countNativeBytes,
  type HeldMemory,
  type ProcessMemory,
  processMemory,
  shareMemory,
} from '../../../../lib/node/0-base/process-memory/process-memory.ts';

const MIB = 1 << 20;

/** A process whose data is in the heap, and in which what commands remove stays there until it is collected. */
class Process implements ProcessMemory {
  readonly atStart: HeldMemory = { heap: 0, buffers: 0 };
  readonly heapLimitBytes = Infinity;
  nowMs = 0;
  isFull = false;
  /** While it is open, a snapshot holds on to what commands remove. */
  hasOpenSnapshot = false;
  #dataBytes = 0;
  #garbageBytes = 0;
  readonly #collection: { cpuMs: number; waitMs: number };
  cpuMs = 0;
  readonly #state = {
    appliedIndex: 0,
    heapBytes: Infinity,
    unpagedBytes: 0,
    pager: { budgetBytes: 0, memoryBytes: 0, pinnedBytes: 0 },
  };
  readonly #gauge = new MemoryGauge(
    {
      state: this.#state,
      options: { runtime: { now: () => this.nowMs } },
      log: { snapshots: { latest: null } },
      snapshots: { ask: () => undefined },
      services: { memoryBytes: () => 0 },
    } as unknown as MemoryGaugeDeps,
    this,
  );

  constructor(collection: { cpuMs: number; waitMs: number }) {
    this.#collection = collection;
  }

  limitBytes(): number {
    return 512 * MIB;
  }

  held(): HeldMemory {
    return { heap: this.#dataBytes + this.#garbageBytes, buffers: 0 };
  }

  collect(): void {
    if (!this.hasOpenSnapshot) this.#garbageBytes = 0;
    this.cpuMs += this.#collection.cpuMs;
    this.nowMs += this.#collection.cpuMs + this.#collection.waitMs;
  }

  command(growthBytes: number): void {
    this.#state.appliedIndex++;
    this.#dataBytes += growthBytes;
    this.#garbageBytes += Math.max(0, -growthBytes);
    this.look(1);
  }

  look(afterMs: number): void {
    this.nowMs += afterMs;
    this.isFull = this.#gauge.read(1, this.isFull, this.nowMs).fill >= 1;
  }
}

for (const [situation, waitMs, snapshotMs] of [
  ['a snapshot holds on to the data', 0, 3000],
  ['each collection waits for the CPU', 2000, 0],
] as const)
  t.test(`a memory that many small commands have emptied has room soon, although ${situation}`, async (t) => {
    const node = new Process({ cpuMs: 100, waitMs });
    t.capture(process, 'cpuUsage', (before = { user: 0, system: 0 }) => ({
      user: 1000 * node.cpuMs - before.user,
      system: 0,
    }));
    node.command(300 * MIB);
    t.ok(node.isFull);
    node.hasOpenSnapshot = snapshotMs > 0;
    for (let i = 0; i < 300; i++) node.command(-MIB);
    node.look(snapshotMs);
    node.hasOpenSnapshot = false;
    const emptiedMs = node.nowMs;
    while (node.isFull && node.nowMs < emptiedMs + 600_000) node.look(100);
    t.ok(node.nowMs - emptiedMs <= 5500 + waitMs, `after ${node.nowMs - emptiedMs} ms of virtual time`);
  });

t.test(
  'embedded nodes share a quarter of the memory for their caches, unless the program names a limit',
  async (t) => {
    const memory = Object.assign(processMemory(), { limitBytes: () => 4096 * MIB });
    t.teardown(shareMemory());
    t.equal(firstCacheBytes(memory, undefined), 1024 * MIB);
    const leave = shareMemory();
    t.equal(firstCacheBytes(memory, undefined), 512 * MIB);
    t.ok(firstCacheBytes(memory, 4096 * MIB) > 2048 * MIB);
    leave();
    t.equal(firstCacheBytes(memory, undefined), 1024 * MIB);
  },
);

t.test('a process without a free descriptor keeps the figures that it had', async (t) => {
  const memory = processMemory();
  const before = [memory.held(), memory.limitBytes()];
  t.capture(process, 'memoryUsage', () => {
    throw Object.assign(new Error('EMFILE: too many open files, uv_resident_set_memory'), { code: 'EMFILE' });
  });
  t.strictSame([memory.held(), memory.limitBytes()], before);
});

t.test(
  'a server whose cache cannot shrink collects its garbage before that outgrows the limit',
  async (t) => {
    const mostGarbageWith = (limitMib: number): number => {
      let [garbage, most] = [0, 0];
      const memory = {
        atStart: { heap: 20 * MIB, buffers: 0 },
        heapLimitBytes: Infinity,
        limitBytes: () => limitMib * MIB,
        held: () => ({ heap: 20 * MIB, buffers: (24 + garbage) * MIB }),
        collect: () => void (garbage = 0),
      };
      const pager = { budgetBytes: 8 * MIB, memoryBytes: 8 * MIB, pinnedBytes: 0 };
      const deps = {
        state: { heapBytes: 0, unpagedBytes: 0, pager },
        options: { runtime: { now: () => 0 } },
        log: { snapshots: { latest: null } },
        services: { memoryBytes: () => 0 },
      };
      const gauge = new MemoryGauge(deps as unknown as MemoryGaugeDeps, memory);
      for (let i = 0; i < 60; i++) {
        most = Math.max(most, ++garbage);
        gauge.read(1, false, 0);
      }
      return most;
    };
    t.strictSame([mostGarbageWith(200), mostGarbageWith(1000)], [12, 60]);
  },
);

t.test(
  'the cache gives way to requests and native memory beyond its reserve, and neither counts as data',
  async (t) => {
    const pager = { budgetBytes: 0, memoryBytes: 0, pinnedBytes: 0 };
    const deps = {
      state: { heapBytes: 0, unpagedBytes: 0, pager },
      options: { runtime: { now: () => 0 }, maxMemoryBytes: 1024 * MIB },
      log: { snapshots: { latest: null } },
      services: { memoryBytes: () => 0 },
    };
    const held = { heap: 20 * MIB, buffers: 0 };
    const own = {
      atStart: { ...held },
      held: () => ({ ...held }),
      collect: () => undefined,
      headroomBytes: undefined,
    };
    const gauge = new MemoryGauge(deps as unknown as MemoryGaugeDeps, Object.assign(processMemory(), own));
    const look = (): [cacheMib: number, fill: number] => {
      gauge.read(1, false, 0);
      const { fill } = gauge.collect(0);
      return [Math.round(pager.budgetBytes / MIB), fill];
    };
    const [cacheMib, fill] = look();
    const uncount = countNativeBytes((64 + 300) * MIB);
    t.strictSame(look(), [cacheMib - 200, fill]);
    uncount();
    t.strictSame(look(), [cacheMib, fill]);
    held.buffers = 64 * MIB;
    t.strictSame(look(), [cacheMib, fill], 'requests first use up the reserve');
    held.buffers += 30 * MIB;
    t.strictSame(look(), [cacheMib - 20, fill]);
  },
);
