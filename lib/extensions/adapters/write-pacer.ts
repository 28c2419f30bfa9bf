import { unwatched } from '../../client/calls/command-watch.ts';
import type { Client } from '../../built-in/client.ts';
import { Fifo } from '../../util/fifo.ts';
import { systemRuntime } from '../../util/runtime.ts';

const WRITES_PER_TURN = 500;

const pacers = new WeakMap<object, WritePacer>();

/**
 * Spreads a burst of writes over turns of the event loop, in their order. Libraries start all writes of an `mset` at once,
 * which would stall the process, and an embedded node with it.
 */
export class WritePacer {
  readonly #client: Pick<Client, 'includeInDrain'>;
  readonly #waiting = new Fifo<() => void>();
  #running = 0;

  /** The stores of a client share one pacer, so that none overtakes the delayed writes of another. */
  static of(client: Pick<Client, 'includeInDrain'>): WritePacer {
    if (!pacers.has(client)) pacers.set(client, new WritePacer(client));
    return pacers.get(client)!;
  }

  private constructor(client: Pick<Client, 'includeInDrain'>) {
    this.#client = client;
  }

  /** Starts a write immediately, unless many are running. */
  run<T>(write: () => Promise<T>): Promise<T> {
    if (this.#waiting.length === 0 && this.#running < WRITES_PER_TURN) return this.#start(write);
    if (this.#waiting.length === 0) unwatched(() => systemRuntime.defer(this.#startWaiting));
    const result = new Promise<T>((resolve) => this.#waiting.push(() => resolve(this.#start(write))));
    this.#client.includeInDrain(result);
    return result;
  }

  async #start<T>(write: () => Promise<T>): Promise<T> {
    this.#running++;
    try {
      return await write();
    } finally {
      this.#running--;
    }
  }

  /** It does not wait for answers: without a majority, each part of the burst would wait for the timeout of the one before. */
  readonly #startWaiting = (): void => {
    for (let i = 0; i < WRITES_PER_TURN && this.#waiting.length > 0; i++) this.#waiting.shift()!();
    if (this.#waiting.length > 0) systemRuntime.defer(this.#startWaiting);
  };
}
