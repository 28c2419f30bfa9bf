import { runningTimer } from '../../../client/calls/running-clock.ts';
import type { CallOptions } from '../../../client/options.ts';
import { systemRuntime } from '../../../util/runtime.ts';

/** How long closing waits for the calls under way. */
const GRACE_MS = 5000;

/** The options of some calls of a backend, which wait through outages until it gives up on them. */
export class PendingCalls {
  options: CallOptions;
  calls = 0;
  #stop = new AbortController();
  #onIdle: (() => void)[] = [];

  constructor(timeoutMs: number) {
    this.options = { timeoutMs, signal: this.#stop.signal };
  }

  ended(): void {
    if (--this.calls === 0) for (const onIdle of this.#onIdle.splice(0)) onIdle();
  }

  /** Resolves when no call is under way. Those that still are after `GRACE_MS` are aborted. */
  async settle(): Promise<void> {
    if (this.calls === 0) return;
    const cancel = runningTimer(systemRuntime, GRACE_MS, () => this.giveUp());
    await new Promise<void>((resolve) => this.#onIdle.push(resolve));
    cancel();
  }

  /** Aborts the calls under way. */
  giveUp(): void {
    const stop = this.#stop;
    this.#stop = new AbortController();
    this.options = { ...this.options, signal: this.#stop.signal };
    stop.abort();
    for (const onIdle of this.#onIdle.splice(0)) onIdle();
  }
}
