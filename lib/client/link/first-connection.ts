import { CordwoodError } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import { type AbortListener, forgetAbort, listenForAbort } from '../calls/abort-signals.ts';
import type { ClusterLink } from './cluster-link.ts';

/** Waits until a new client has a connection, up to the timeout in its options. */
export class FirstConnection {
  #waiting: { resolve: () => void; reject: (error: CordwoodError) => void } | null = null;

  /** Begins to connect. Rejects if no node is reached in time, if the signal aborts, or with the error given to `fail`. */
  async wait(
    link: ClusterLink,
    runtime: Runtime,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    let cancelTimer: (() => void) | undefined;
    let listener: AbortListener | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        this.#waiting = { resolve, reject };
        const onAbort = (): void => {
          reject(new CordwoodError('ABORTED', 'connecting was aborted', { cause: signal?.reason }));
        };
        if (signal?.aborted === true) {
          onAbort();
          return;
        }
        listener = { onAbort };
        if (signal !== undefined) listenForAbort(signal, listener);
        cancelTimer = runtime.timer(timeoutMs, () => {
          reject(new CordwoodError('CONNECTION_LOST', `no node could be reached: ${link.book.describe()}`));
        });
        link.pump();
      });
    } finally {
      this.#waiting = null;
      cancelTimer?.();
      if (signal !== undefined && listener !== undefined) forgetAbort(signal, listener);
    }
  }

  /** The client has connected. */
  succeed(): void {
    this.#waiting?.resolve();
  }

  /** The client cannot connect, or has been closed. */
  fail(error: CordwoodError): void {
    this.#waiting?.reject(error);
  }
}
