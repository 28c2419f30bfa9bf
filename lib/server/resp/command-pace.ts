import type { RateBucket } from '../access/rate-limits.ts';

/**
 * Limits the commands of one RESP connection to its caller's rate. Other connections are simply read more
 * slowly, but a RESP connection must still be read, because the renewal of a lease may be behind the commands
 * that wait.
 */
export class CommandPace {
  readonly #onWait: () => void;
  readonly #onTurn: () => void;
  /** The bucket that the connection has its turn at, and what is left of that turn. */
  #bucket: RateBucket | null = null;
  #requests = 0;
  #bytes = 0;
  #stopWaiting: (() => void) | null = null;
  #hasWaited = false;

  constructor(onWait: () => void, onTurn: () => void) {
    this.#onWait = onWait;
    this.#onTurn = onTurn;
  }

  get isWaiting(): boolean {
    return this.#stopWaiting !== null;
  }

  /** Whether a command may start without a wait. */
  isOpen(bucket: RateBucket): boolean {
    if (this.#stopWaiting !== null) return false;
    if (bucket === this.#bucket && this.#requests > 0 && this.#bytes > 0) return true;
    if (!bucket.isFree) return false;
    this.#beginTurn(bucket);
    return true;
  }

  /** Charges a command for which `isOpen` was true. */
  pay(bytes: number): void {
    this.#requests--;
    this.#bytes -= bytes;
    this.#bucket!.pay(1, bytes);
  }

  /** Waits until `isOpen`. Idempotent. */
  wait(bucket: RateBucket): void {
    if (this.#stopWaiting !== null) return;
    this.#hasWaited = true;
    this.#onWait();
    this.#stopWaiting = bucket.wait(() => {
      this.#stopWaiting = null;
      this.#beginTurn(bucket);
      this.#onTurn();
    });
  }

  /** No command is left. A turn is not saved up, or a thousand idle connections could each overdraw the bucket. */
  rest(): void {
    this.#stopWaiting?.();
    this.#stopWaiting = this.#bucket = null;
  }

  /** Returns whether it has waited since the last call. */
  resetWaited(): boolean {
    const hasWaited = this.#hasWaited;
    this.#hasWaited = this.isWaiting;
    return hasWaited;
  }

  #beginTurn(bucket: RateBucket): void {
    this.#bucket = bucket;
    ({ requests: this.#requests, bytes: this.#bytes } = bucket.portion);
  }
}
