import { STOPPING, type ClientRequests } from '../api/client-requests.ts';
import { everyStep } from '../loop/every-step.ts';
import type { LeaderWatch } from '../members/leader-watch.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import { tell } from '../../util/listeners.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import type { Logger } from '../../util/logger.ts';
import { soon } from '../../util/runtime.ts';

export interface ShutdownParts {
  readonly loop: TurnLoop;
  readonly snapshots: Snapshots;
  readonly requests: ClientRequests;
  readonly leaderWatch: LeaderWatch;
  readonly logger: Logger;
  /** Ends all turns, and tells every waiting client why. */
  stop(message: string): void;
  /** Transfers leadership, if this node has it. */
  resign(): Promise<void>;
  /** Closes the connections and the log, and releases the directory. */
  release(): Promise<void>;
}

/** Stops a node, once: because it is closed, or because its disk or its machine failed. */
export class Shutdown {
  /** Resolves when the node has stopped, for whatever reason. */
  readonly finished: Promise<void>;
  readonly #parts: ShutdownParts;
  readonly #failureListeners = new Set<(error: Error) => void>();
  #failure: Error | null = null;
  #closing: Promise<void> | null = null;
  #markFinished: () => void = () => undefined;

  constructor(parts: ShutdownParts) {
    this.#parts = parts;
    this.finished = new Promise((resolve) => {
      this.#markFinished = resolve;
    });
  }

  /** Why the node stopped by itself; null if it has not. */
  get failure(): Error | null {
    return this.#failure;
  }

  /**
   * Calls `listener` when the node fails, or soon after this call if it already has. The returned function removes the
   * listener.
   */
  onFailure(listener: (error: Error) => void): () => void {
    this.#failureListeners.add(listener);
    const failure = this.#failure;
    if (failure !== null)
      soon(() => {
        if (this.#failureListeners.delete(listener)) listener(failure);
      });
    return () => this.#failureListeners.delete(listener);
  }

  /**
   * Stops the node, answers all pending requests and releases everything. With `transfer`, it first transfers
   * leadership.
   */
  close(transfer: boolean): Promise<void> {
    this.#parts.requests.close();
    this.#closing ??= this.#close(transfer);
    return this.#closing;
  }

  async #close(transfer: boolean): Promise<void> {
    const node = this.#parts;
    const handOver = transfer && this.#failure === null ? [() => node.resign()] : [];
    try {
      await everyStep([
        ...handOver,
        () => node.stop(STOPPING),
        () => node.snapshots.close(),
        () => node.release(),
      ]);
    } finally {
      node.leaderWatch.end();
      this.#markFinished();
    }
  }

  /**
   * Stops the node at once and logs the reason, because its disk or its machine can no longer be trusted. Nothing
   * further is acknowledged.
   */
  fail(error: Error): void {
    const { loop, logger } = this.#parts;
    if (this.#failure !== null || loop.stopped) return;
    this.#failure = error;
    // Do this first, so that the node stops whatever a logger or a listener does, even while it transfers leadership in
    // order to close.
    if (this.#closing !== null) this.#parts.stop(STOPPING);
    this.close(false).catch((cause: unknown) => {
      logger.error({ err: cause }, 'the node could not be closed');
    });
    logger.error({ err: error }, 'the node stops');
    tell(this.#failureListeners, error);
    // Listeners added by the logger have already been called.
    this.#failureListeners.clear();
  }
}
