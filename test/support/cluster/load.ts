import { pause, until } from '../until.ts';

/**
 * Makes one call after another until it is stopped. The calls follow each other without a pause only during `rush`: each
 * costs nodes that have just started 10 ms of CPU, which only delays the test while it waits for a process.
 */
export class Load {
  /** The number of calls that have succeeded. */
  done = 0;
  readonly #running: Promise<void>;
  #isOver = false;
  #isRush = false;

  /** @param call gets the number of calls before it */
  constructor(call: (number: number) => Promise<unknown>) {
    this.#running = this.#run(call);
    // `stop` reports it.
    this.#running.catch(() => undefined);
  }

  /** Runs `event` under full load. */
  async rush<T>(event: () => Promise<T>): Promise<T> {
    this.#isRush = true;
    try {
      await this.more(3);
      return await event();
    } finally {
      this.#isRush = false;
    }
  }

  /** Waits until `count` more calls have succeeded. Rejects if one fails. */
  async more(count: number): Promise<void> {
    const goal = this.done + count;
    await Promise.race([
      this.#running,
      until(`${count} more calls`, () => this.#isOver || this.done >= goal),
    ]);
  }

  /** Resolves to the number of calls. Rejects if one has failed. */
  async stop(): Promise<number> {
    this.#isOver = true;
    await this.#running;
    return this.done;
  }

  async #run(call: (number: number) => Promise<unknown>): Promise<void> {
    while (!this.#isOver) {
      await call(this.done);
      this.done++;
      for (let i = 0; i < 10 && !this.#isRush; i++) await pause(30);
    }
  }
}
