import { StackMachine } from '../../../lib/index.ts';
import type { ProcessMemory } from '../../../lib/node/0-base/process-memory/process-memory.ts';

const MIB = 1 << 20;

/** A process of 400 MiB whose figures a test sets. */
export class Pretended implements ProcessMemory {
  readonly atStart: Pretended['live'] = { heap: 0, buffers: 0 };
  readonly heapLimitBytes: number = Infinity;
  live: { heap: number; buffers: number } = { heap: 0, buffers: 0 };
  garbage = 0;
  collections = 0;
  limitBytes = (): number => 400 * MIB;
  held = (): Pretended['live'] => ({ ...this.live, buffers: this.live.buffers + this.garbage });

  collect(): void {
    this.garbage = 0;
    this.collections++;
  }
}

/** Stacks in buffers that cannot be paged, like the data of a machine that manages its own. */
export class Unpaged extends StackMachine {
  override get pools(): readonly object[] {
    return [];
  }

  override get unpagedBytes(): number {
    return Infinity;
  }
}
