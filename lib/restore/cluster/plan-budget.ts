import { freemem } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { containerUsedBytes } from '../../node/0-base/process-memory/memory-limits.ts';
import { processMemory } from '../../node/0-base/process-memory/process-memory.ts';
import { hasNodeFlag, YOUNG_GENERATION } from '../../util/node-flags.ts';
import type { MemoryBudget } from '../replay/past-state.ts';

const MIB = 1 << 20;
/** An upper bound for the heap that a plan needs for each job. */
const JOB_BYTES = 1024;
/** What stays free for the work between two checks, and for the restore itself. */
const SPARE_BYTES = 96 * MIB;
const SPARE_HEAP_SHARE = 0.25;
/** V8 lets far more dead buffers accumulate, and the process does not shrink when they are freed. */
const GARBAGE_BYTES = 24 * MIB;
const CHECK_MS = 10;
const LARGER_HEAP = 'needs a larger --max-old-space-size in NODE_OPTIONS';

/** Abandons the plan for a new cluster before a lack of memory would end the process, and with it the restore. */
export class PlanBudget implements MemoryBudget {
  readonly cacheBytes: number = 16 * MIB;
  /** Once this is set, every check throws it. */
  failure: Error | null = null;
  readonly #memory = processMemory();
  readonly #hardLimitBytes = this.#memory.limitBytes();
  // Includes the soft memory limit: unlike a node, a plan can simply be abandoned when it reaches that limit.
  readonly #limitBytes = Math.min(this.#hardLimitBytes, process.constrainedMemory() || Infinity);
  readonly #heapBytes = this.#memory.heapLimitBytes;
  #nextMs = 0;
  /** The size of all buffers after the last collection. */
  #bufferBytes = 0;

  constructor() {
    // Keeps V8's young generation from growing to 128 MiB.
    if (!hasNodeFlag(YOUNG_GENERATION)) setFlagsFromString('--semi-space-growth-factor=1');
  }

  check(): void {
    if (this.failure !== null) throw this.failure;
    if (performance.now() < this.#nextMs) return;
    const { external_memory: bufferBytes, used_heap_size: heapBytes } = getHeapStatistics();
    // The cost of a collection grows with the heap.
    const hasGarbage = bufferBytes - this.#bufferBytes > Math.max(GARBAGE_BYTES, heapBytes);
    if (hasGarbage || this.#shortage(1) !== null) {
      this.#memory.collect();
      this.#bufferBytes = getHeapStatistics().external_memory;
      // With less room than this, the plan would spend its time on further collections.
      const shortage = this.#shortage(1.2);
      if (shortage !== null) throw (this.failure = new Error(`the plan ${shortage}`));
    }
    this.#nextMs = performance.now() + CHECK_MS;
  }

  /** Refuses at once what would be abandoned after a long replay. */
  checkJobs(count: number): void {
    if (count * JOB_BYTES > this.#heapBytes) throw new Error(`a plan for ${count} jobs ${LARGER_HEAP}`);
  }

  /** Frees the memory of the plan, once nothing refers to its states. */
  async release(): Promise<void> {
    await setImmediate();
    this.#memory.collect();
  }

  /** Says what the plan lacks if less than `factor` times the spare memory is free. */
  #shortage(factor: number): string | null {
    if (getHeapStatistics().used_heap_size > this.#heapBytes * (1 - factor * SPARE_HEAP_SHARE))
      return LARGER_HEAP;
    const freeBytes = Math.min(
      this.#limitBytes - process.memoryUsage.rss(),
      // This includes other processes, and page files in a TMPDIR that is kept in memory.
      this.#hardLimitBytes - (containerUsedBytes() ?? 0),
      // Other systems do not count their file cache as free.
      process.platform === 'linux' ? freemem() : Infinity,
    );
    return freeBytes < factor * SPARE_BYTES
      ? `does not fit in the free part of ${Math.round(this.#limitBytes / MIB)} MiB of memory; run the command with --dry-run on a larger host to see it`
      : null;
  }
}
