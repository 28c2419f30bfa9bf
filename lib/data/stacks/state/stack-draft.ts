import { Limits } from '../../../../protocol/constants.ts';
import { msgpackEnd } from '../../../bytes/msgpack-in-place.ts';
import { MAX_PEEKED_VALUES } from '../operations.ts';
import type { SlabStack } from './slab-stack.ts';

/** A value in a dry run. `isFree`: popping it does not count against the size of the answer, because the request contains it. */
export interface DraftValue {
  readonly length: number;
  readonly isFree: boolean;
}

/** Adjacent values in a command. They are parsed only if the transaction pops one of them. */
interface PushedValues {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly count: number;
}

/** The size and the top values that a stack would have after the steps of a transaction so far. */
export class StackDraft {
  size: number;
  exists: boolean;
  readonly #stack: SlabStack | undefined;
  #stored: Iterator<Uint8Array, void> | undefined;
  /** What lies on top of the values that `#stored` has not yielded yet. */
  readonly #above: (DraftValue | PushedValues)[] = [];

  constructor(stack: SlabStack | undefined) {
    this.#stack = stack;
    this.size = stack?.size ?? 0;
    this.exists = stack !== undefined;
  }

  push(added: DraftValue | PushedValues): void {
    const count = 'count' in added ? added.count : 1;
    if (count > 0) this.#above.push(added);
    this.size += count;
  }

  /** The removed values stay listed, but `size` keeps pops from reaching them. */
  trim(keep: number): void {
    this.size = Math.min(this.size, keep);
  }

  /** The draft must not be empty. */
  pop(): DraftValue {
    this.size--;
    const top = this.#above.pop();
    if (top === undefined)
      return { length: (this.#stored ??= this.#stack!.fromTop()).next().value!.length, isFree: false };
    if (!('count' in top)) return top;
    for (let left = top.count, at = top.start; left > 0; left--) {
      const end = msgpackEnd(top.bytes, at, top.end, Limits.maxValueDepth);
      // No transaction pops more.
      if (left <= MAX_PEEKED_VALUES) this.#above.push({ length: end - at, isFree: true });
      at = end;
    }
    return this.#above.pop() as DraftValue;
  }
}
