import { CordwoodError } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Connection } from './connection.ts';

/** A connection that waits for its welcome, with a timeout. */
export class Dial {
  readonly connection: Connection;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  #cancelTimer: () => void = () => undefined;

  constructor(connection: Connection, runtime: Runtime, timeoutMs: number) {
    this.connection = connection;
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
    this.#giveTime();
  }

  /** The connection has been welcomed or has ended. */
  end(): void {
    this.#cancelTimer();
  }

  giveUp(): void {
    this.end();
    this.connection.close();
  }

  #giveTime(): void {
    // If the first name server is down, every look-up takes seconds. If each timeout started a new look-up, none would
    // ever finish.
    const { address, lookingUp } = this.connection;
    this.#cancelTimer = this.#runtime.timer(this.#timeoutMs, () => {
      if (lookingUp) this.#giveTime();
      else {
        const message = `${address} did not answer within ${this.#timeoutMs} ms`;
        this.connection.fail(new CordwoodError('CONNECTION_LOST', message));
      }
    });
  }
}
