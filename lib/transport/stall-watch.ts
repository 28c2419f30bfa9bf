import type { Socket } from 'node:net';
import { flushedBytes } from './flushed-bytes.ts';
import type { SetTimer } from './transport-options.ts';

/** The stall timeout is split into this many checks, so that one pause of this process does not end a connection. */
const CHECKS = 2;

/**
 * Closes a TLS socket whose peer takes no bytes for the stall timeout.
 *
 * The socket's own timeout is not used, for two reasons. It does not notice progress within an encrypted write. And
 * each such write is unfinished when `write` returns, so the timeout would always be set, and restart twice per write.
 */
export class StallWatch {
  readonly #socket: Socket;
  readonly #intervalMs: number;
  readonly #setTimer: SetTimer;
  #cancelTimer: (() => void) | null = null;
  #lastProgress = 0;
  /** How many checks in a row have found `#lastProgress`. */
  #stillChecks = 0;

  constructor(socket: Socket, stallTimeoutMs: number, setTimer: SetTimer) {
    this.#socket = socket;
    this.#intervalMs = stallTimeoutMs / CHECKS;
    this.#setTimer = setTimer;
    socket.once('close', () => this.#cancelTimer?.());
  }

  /** Called after a write. The checks continue until one finds that everything has been sent. */
  start(): void {
    if (this.#cancelTimer !== null || this.#socket.destroyed) return;
    this.#lastProgress = this.#progress();
    this.#stillChecks = 0;
    this.#cancelTimer = this.#setTimer(this.#intervalMs, this.#check);
  }

  readonly #check = (): void => {
    this.#cancelTimer = null;
    if (this.#socket.writableLength === 0) return;
    const progress = this.#progress();
    this.#stillChecks = progress === this.#lastProgress ? this.#stillChecks + 1 : 0;
    this.#lastProgress = progress;
    if (this.#stillChecks === CHECKS) this.#socket.destroy();
    else this.#cancelTimer = this.#setTimer(this.#intervalMs, this.#check);
  };

  /** Returns a number that grows when a write ends, or the kernel takes a part of one. */
  #progress(): number {
    const socket = this.#socket;
    return socket.bytesWritten - socket.writableLength + flushedBytes(socket);
  }
}
