import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { writeArrayHeader } from '../../../bytes/msgpack-in-place.ts';
import type { Decode } from '../../../client/calls/call.ts';
import { decodePlain, machineError } from '../../../machine/shared/answer-value.ts';
import { eachElement } from '../../../machine/shared/operation-codec.ts';
import type { Attempt } from '../../transactions/client/attempt.ts';
import {
  checkChangeOptions,
  checkReadOptions,
  checkRemovalOptions,
} from '../../transactions/client/step-options.ts';
import { MAX_PEEKED_VALUES, Stacks } from '../operations.ts';

/** A stack inside `client.transaction`. Transactions that only push onto it never conflict over it. */
export class StackInTransaction<T = unknown> {
  readonly name: string;
  readonly #attempt: Attempt;
  readonly #pushed: Uint8Array[] = [];
  /** How often the function has popped beneath its own values, also in vain. */
  #pops = 0;
  /** The stored values that were fetched, top first, and how many of them the function has got. */
  readonly #stored: Uint8Array[] = [];
  #seen = 0;
  /** The size at the first fetch, and whether the function has learned it. */
  #size: number | undefined;
  #isSizeSeen = false;
  #fetching: Promise<unknown> = Promise.resolve();

  /** @internal Use `transaction.stack`. */
  constructor(attempt: Attempt, name: string) {
    this.#attempt = attempt;
    this.name = name;
    attempt.atEnd(() => this.#addSteps());
    // Until it fetches something, there is nothing to check.
    attempt.unchecked--;
  }

  push(value: T): void;
  push(value: T, options?: unknown): void {
    checkChangeOptions(this.#attempt, options);
    this.#attempt.willChange();
    this.#pushed.push(this.#attempt.encode(value));
  }

  /** Removes the top value and resolves to it; to undefined if the stack is empty or does not exist. */
  pop(): Promise<T | undefined>;
  async pop(options?: unknown): Promise<T | undefined> {
    checkRemovalOptions(this.#attempt, options);
    this.#attempt.willChange();
    return decode(await this.#attempt.known(this.#pushed.pop() ?? this.#storedAt(this.#pops++))) as
      | T
      | undefined;
  }

  /** Resolves to the top value; to undefined if the stack is empty or does not exist. */
  top(): Promise<T | undefined>;
  async top(options?: unknown): Promise<T | undefined> {
    checkReadOptions(options);
    return decode(await this.#attempt.known(this.#pushed.at(-1) ?? this.#storedAt(this.#pops))) as
      | T
      | undefined;
  }

  /** Resolves to the number of values; to 0 if the stack does not exist. */
  size(): Promise<number>;
  async size(options?: unknown): Promise<number> {
    checkReadOptions(options);
    const [pops, pushes] = [this.#pops, this.#pushed.length];
    await this.#attempt.known(this.#fetch(0));
    this.#isSizeSeen = true;
    return Math.max(this.#size! - pops, 0) + pushes;
  }

  async #storedAt(depth: number): Promise<Uint8Array | undefined> {
    await this.#fetch(depth + 1);
    const value = this.#stored[depth];
    if (value === undefined) this.#isSizeSeen = true;
    else this.#seen = Math.max(this.#seen, depth + 1);
    return value;
  }

  /** Fetches the size, and the top `count` values if there are so many. What was fetched before stays as it was. */
  #fetch(count: number): Promise<unknown> {
    return (this.#fetching = this.#fetching.then(async () => {
      const stored = this.#stored;
      if (this.#size !== undefined && stored.length >= Math.min(count, this.#size)) return;
      const wanted = Math.min(Math.max(count, 2 * stored.length), MAX_PEEKED_VALUES);
      const [size, values] = await this.#attempt.read(
        Stacks.peek,
        { name: this.name, count: wanted },
        decodePeek,
      );
      if (this.#size === undefined) this.#attempt.unchecked++;
      // Only on a node without views. The function must not get "empty" for a stack that had a value for it.
      else if (size !== this.#size) this.#attempt.reader.lose();
      this.#size ??= size;
      stored.push(...values.slice(stored.length));
      if (stored.length < Math.min(count, size))
        throw new CordwoodError(
          'LIMIT',
          `a transaction pops at most ${MAX_PEEKED_VALUES} values or 1 MiB of a stack`,
        );
    }));
  }

  #addSteps(): void {
    const { name } = this;
    const attempt = this.#attempt;
    const values = arrayOf(this.#stored.slice(0, this.#seen));
    const size = this.#isSizeSeen ? this.#size : undefined;
    if (size !== undefined || this.#seen > 0) attempt.expect(Stacks.expect, { name, size, values });
    if (this.#pops > 0) attempt.change(Stacks.popMany, { name, count: this.#pops });
    if (this.#pushed.length > 0) attempt.change(Stacks.pushMany, { name, values: arrayOf(this.#pushed) });
  }
}

const decodePeek: Decode<[size: number, values: Uint8Array[]]> = (status, bytes, start, end) => {
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  const fields: Uint8Array[] = [];
  eachElement(bytes, start, end, (from, to) => fields.push(copyOf(bytes, from, to)));
  const [size, list] = fields as [Uint8Array, Uint8Array];
  const values: Uint8Array[] = [];
  eachElement(list, 0, list.length, (from, to) => values.push(list.subarray(from, to)));
  return [decode(size) as number, values];
};

function decode(value: Uint8Array | undefined): unknown {
  return value && decodePlain(value, 0, value.length);
}

function arrayOf(values: readonly Uint8Array[]): Uint8Array {
  const out = new ByteWriter(64);
  writeArrayHeader(out, values.length);
  for (const value of values) out.bytes(value);
  return out.take();
}
