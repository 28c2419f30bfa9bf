import { messageOf } from '../../../../protocol/errors.ts';
import type { Logger } from '../../../util/logger.ts';

/** The tasks of the backup that are failing. Each is logged when it begins to fail and when it works again. */
export class Troubles {
  /** Requests to the store that have failed since the node started. */
  failedRequests = 0;
  /** Why the latest of them failed. */
  lastReason: string | null = null;
  readonly #logger: Logger;
  readonly #reasons = new Map<string, string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Describes the first task that is failing; null if none is. */
  get first(): string | null {
    for (const [task, reason] of this.#reasons) return `${task} fails: ${reason}`;
    return null;
  }

  readonly requestFailed = (error: Error): void => {
    this.failedRequests++;
    this.lastReason = error.message;
  };

  failed(task: string, error: unknown): void {
    // Only the message: the error of a user's store may have its request attached, with the credentials.
    const reason = messageOf(error);
    if (!this.#reasons.has(task)) this.#logger.warn({ reason }, `backup: ${task} failed and will be retried`);
    this.#reasons.set(task, reason);
  }

  succeeded(task: string): void {
    if (this.#reasons.size <= 1) this.lastReason = null;
    if (this.#reasons.delete(task)) this.#logger.info({}, `backup: ${task} works again`);
  }

  forget(task: string): void {
    this.#reasons.delete(task);
  }

  /** Called when the node's role changes, and with it its tasks. */
  clear(): void {
    this.#reasons.clear();
  }
}
