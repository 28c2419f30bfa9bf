import { type AbortListener, forgetAbort, listenForAbort } from './abort-signals.ts';

/** The reason by which the owner of a `LinkedSignal` tells its own timeout from an abort of the source. */
export const TIME_UP: Error = new Error('the time limit was reached');

/**
 * A signal that aborts with its source, or on request. Unlike a result of `AbortSignal.any`, it can be detached, so a
 * long-lived source keeps nothing of it.
 *
 * The owner must call `abort` or `unlink` when it has finished.
 */
export class LinkedSignal implements AbortListener {
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = this.#controller.signal;
  readonly #source: AbortSignal | undefined;

  constructor(source: AbortSignal | undefined) {
    this.#source = source;
    if (source?.aborted === true) this.onAbort();
    else if (source) listenForAbort(source, this);
  }

  abort(reason?: unknown): void {
    this.unlink();
    this.#controller.abort(reason);
  }

  /** Stops following the source, without aborting. */
  unlink(): void {
    if (this.#source) forgetAbort(this.#source, this);
  }

  onAbort(): void {
    this.abort(this.#source!.reason);
  }
}
