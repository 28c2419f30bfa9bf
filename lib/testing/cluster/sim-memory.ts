import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { HeldMemory, ProcessMemory } from '../../node/0-base/process-memory/process-memory.ts';

const NOTHING: HeldMemory = { heap: 0, buffers: 0 };

/** The memory of a simulated machine. It is full when a test says so, also across restarts, whatever the node holds. */
export class SimMemory implements ProcessMemory {
  readonly atStart: HeldMemory = NOTHING;
  readonly heapLimitBytes: number = Infinity;
  /** @internal Called when `imposedFill` has been set. */
  onFill: () => void = () => undefined;
  /** How much data a node keeps in memory. The rest is in page files. It takes effect at the next start. */
  imposedCacheBytes: number | undefined = Infinity;
  #imposedFill: number | undefined = 0;
  #limitBytes: number = 2 ** 32;
  #stateOf: (() => ReplicatedState | undefined) | null = null;

  get imposedFill(): number | undefined {
    return this.#imposedFill;
  }

  set imposedFill(fill: number | undefined) {
    this.#imposedFill = fill;
    this.onFill();
  }

  /**
   * @internal From the next start on, the memory also fills up automatically: the process holds what its state says it does.
   */
  limit(bytes: number, stateOf: () => ReplicatedState | undefined): void {
    this.#limitBytes = bytes;
    this.#stateOf = stateOf;
    if (this.imposedCacheBytes === Infinity) this.imposedCacheBytes = undefined;
    this.empty();
  }

  /** The node notices this in its next turn, and refuses commands that add data until `empty` is called. */
  fill(): void {
    this.imposedFill = 1;
  }

  empty(): void {
    this.imposedFill = this.#stateOf === null ? 0 : undefined;
  }

  limitBytes(): number {
    return this.#limitBytes;
  }

  held(): HeldMemory {
    const state = this.#stateOf?.();
    if (state === undefined) return NOTHING;
    return { heap: state.heapBytes, buffers: state.unpagedBytes + state.pager.memoryBytes };
  }

  collect(): void {
    // There is no garbage.
  }
}
