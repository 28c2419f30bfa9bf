import { allocate } from './chunk.ts';

const SPARE_BYTES = 2 << 20;

/** Memory of released chunks that is kept for new ones. The garbage collector would free it tens of megabytes late. */
export class SpareMemory {
  bytes = 0;
  readonly #bySize = new Map<number, Uint8Array[]>();

  take(bytes: number): Uint8Array {
    const spare = this.#bySize.get(bytes)?.pop();
    if (spare === undefined) return allocate(bytes);
    this.bytes -= bytes;
    return spare;
  }

  give(memory: Uint8Array): void {
    // Start afresh, or sizes that are no longer asked for would keep the others out.
    if (this.bytes + memory.length > SPARE_BYTES) {
      this.#bySize.clear();
      this.bytes = 0;
    }
    const spares = this.#bySize.get(memory.length);
    if (spares === undefined) this.#bySize.set(memory.length, [memory]);
    else spares.push(memory);
    this.bytes += memory.length;
  }
}
