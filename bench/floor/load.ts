import { LoadGenerator, type LoadTarget } from '../../bin/bench/load-generator.ts';
import type { LoadFigures } from '../peers/contestant.ts';
import { type LoadEvents, timeLoad } from '../support/load/load.ts';
import type { PointSpec } from '../support/load/measure.ts';
import { NumberSet, numberOf, ValueMaker } from '../support/load/values.ts';
import type { Verdict } from '../support/load/verify.ts';
import { FloorClient } from './client.ts';
import { dial } from './sockets.ts';

const VERIFY_BATCH_BYTES = 2 ** 20;

export interface FloorResult extends LoadFigures, Verdict {
  /** Number of values that were pushed. Each must have been verified, or discarded by a full stack. */
  readonly pushed: number;
}

/** Measures the load `push` or `mixed` with the generator that loads the product, and then empties the stack. */
export async function runFloorLoad(port: number, spec: PointSpec, events: LoadEvents): Promise<FloorResult> {
  using connections = new DisposableStack();
  const sockets = await Promise.all(Array.from({ length: spec.connections }, () => dial(port)));
  const load = new FloorLoad(
    sockets.map((socket) => connections.use(new FloorClient(socket))),
    spec,
  );
  await load.prefill();
  const generator = new LoadGenerator(load, spec.outstanding, 0);
  const times = { warmMs: spec.warmS * 1000, measureMs: spec.measureS * 1000 };
  const timing = await timeLoad(generator, times, events);
  const { operations, latencies } = generator;
  return {
    ...timing,
    ...(await load.verify()),
    operations,
    p50Ms: latencies.percentile(0.5),
    p99Ms: latencies.percentile(0.99),
    p999Ms: latencies.percentile(0.999),
    maxMs: latencies.maxMs,
  };
}

class FloorLoad implements LoadTarget {
  readonly #clients: readonly FloorClient[];
  readonly #isMixed: boolean;
  readonly #values: ValueMaker;
  /** For each slot, the sequence number of its next call. */
  readonly #turns: number[];
  readonly #popped = new NumberSet();
  readonly #faults = new Set<string>();

  constructor(clients: readonly FloorClient[], { operation, outstanding, valueBytes }: PointSpec) {
    this.#clients = clients;
    this.#isMixed = operation === 'mixed';
    this.#values = new ValueMaker(1, valueBytes);
    this.#turns = Array.from({ length: outstanding }, (_, slot) => slot);
  }

  /** Pushes enough values that no pop finds the stack empty. */
  async prefill(): Promise<void> {
    if (this.#isMixed) await Promise.all(this.#turns.map(() => this.#push(this.#clients[0]!)));
  }

  send(slot: number): Promise<unknown> {
    const client = this.#clients[slot % this.#clients.length]!;
    return this.#isMixed && this.#turns[slot]!++ % 2 === 1 ? client.pop() : this.#push(client);
  }

  onSuccess(_slot: number, answer: unknown): number {
    if (answer !== undefined) this.#take(answer as Uint8Array);
    return 1;
  }

  onFailure(_slot: number, error: Error): void {
    throw error;
  }

  async verify(): Promise<Verdict & Pick<FloorResult, 'pushed'>> {
    const length = Math.ceil(VERIFY_BATCH_BYTES / this.#values.bytes.length);
    for (let isEmpty = false; !isEmpty;)
      for (const value of await Promise.all(Array.from({ length }, () => this.#clients[0]!.pop()))) {
        if (value === undefined) isEmpty = true;
        else this.#take(value);
      }
    return { pushed: this.#values.made, verified: this.#popped.size, faults: [...this.#faults] };
  }

  #push(client: FloorClient): Promise<unknown> {
    this.#values.next();
    return client.push(this.#values.bytes);
  }

  #take(value: Uint8Array): void {
    const number = value.length === this.#values.bytes.length ? numberOf(value) : -1;
    if (number < 0 || number >= this.#values.made) this.#faults.add('an answer is no value that was pushed');
    else if (!this.#popped.add(number)) this.#faults.add('a value was popped twice');
  }
}
