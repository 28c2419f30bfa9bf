import type { LoadTarget } from '../../../bin/bench/load-generator.ts';
import type { PointSpec } from '../../support/load/measure.ts';
import { NumberSet, numberOf, ValueMaker } from '../../support/load/values.ts';
import type { Verdict } from '../../support/load/verify.ts';

const KEY = 'bench';
const VERIFY_BATCH_BYTES = 2 ** 20;

/** The part of ioredis that is used. */
export interface ListClient {
  lpush(key: string, value: Buffer): Promise<number>;
  lpopBuffer(key: string): Promise<Buffer | null>;
  lindexBuffer(key: string, index: number): Promise<Buffer | null>;
  rpopBuffer(key: string, count: number): Promise<Buffer[] | null>;
}

type ListSpec = Pick<PointSpec, 'operation' | 'outstanding' | 'valueBytes'>;

/** The loads `push`, `mixed` and `top` on a Redis list, with the same calls and values as on a stack. */
export class ListLoad implements LoadTarget {
  readonly #clients: readonly ListClient[];
  readonly #spec: ListSpec;
  readonly #values: ValueMaker;
  /** One for each slot, because ioredis reads a value only when it sends the pipeline. */
  readonly #buffers: readonly Buffer[];
  /** For each slot, the sequence number of its next call. */
  readonly #turns: number[];
  readonly #popped = new NumberSet();
  readonly #faults = new Set<string>();

  constructor(clients: readonly ListClient[], spec: ListSpec) {
    this.#clients = clients;
    this.#spec = spec;
    this.#values = new ValueMaker(1, spec.valueBytes);
    this.#turns = Array.from({ length: spec.outstanding }, (_, slot) => slot);
    this.#buffers = this.#turns.map(() => Buffer.from(this.#values.bytes));
  }

  /** Pushes enough values that no call finds the list empty. */
  async prefill(): Promise<void> {
    if (this.#spec.operation === 'push') return;
    await Promise.all(this.#turns.map((_, slot) => this.#push(this.#clients[0]!, slot)));
  }

  send(slot: number): Promise<unknown> {
    const client = this.#clients[slot % this.#clients.length]!;
    const { operation } = this.#spec;
    if (operation === 'top') return client.lindexBuffer(KEY, 0);
    if (operation === 'mixed' && this.#turns[slot]!++ % 2 === 1) return client.lpopBuffer(KEY);
    return this.#push(client, slot);
  }

  onSuccess(_slot: number, response: unknown): number {
    if (this.#spec.operation === 'top') this.#check(response);
    // A push returns the length of the list.
    else if (typeof response !== 'number') this.#take(response);
    return 1;
  }

  onFailure(_slot: number, error: Error): void {
    throw error;
  }

  /** Empties the list. Every push was acknowledged, so every value must then have been popped exactly once. */
  async verify(): Promise<Verdict> {
    const count = Math.ceil(VERIFY_BATCH_BYTES / this.#spec.valueBytes);
    for (;;) {
      const values = await this.#clients[0]!.rpopBuffer(KEY, count);
      if (values === null) break;
      for (const value of values) this.#take(value);
    }
    const missing = this.#values.made - this.#popped.size;
    if (missing > 0) this.#faults.add(`${missing} acknowledged pushes are lost`);
    return { verified: this.#popped.size, faults: [...this.#faults] };
  }

  #push(client: ListClient, slot: number): Promise<number> {
    const value = this.#buffers[slot]!;
    this.#values.next(value);
    return client.lpush(KEY, value);
  }

  /** Returns the number of the value; -1 if it was never pushed. */
  #check(value: unknown): number {
    const number =
      value instanceof Uint8Array && value.length === this.#spec.valueBytes ? numberOf(value) : -1;
    if (number >= 0 && number < this.#values.made) return number;
    this.#faults.add('a response is not a value that was pushed');
    return -1;
  }

  #take(value: unknown): void {
    const number = this.#check(value);
    if (number >= 0 && !this.#popped.add(number)) this.#faults.add('a value was popped twice');
  }
}
