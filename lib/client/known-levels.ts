import type { Levels } from '../../protocol/client/client-codec.ts';
import { type Runtime, soon } from '../util/runtime.ts';
import { runningTimer } from './calls/running-clock.ts';

/** The pause before a node that did not know the levels is asked again. */
const ASK_AGAIN_MS = 100;

/**
 * The levels that are in force in the client's cluster, as far as nodes have said. Levels never go down, so what a node
 * that lags says lowers nothing.
 */
export class KnownLevels {
  readonly #runtime: Runtime;
  readonly #ask: () => Promise<Levels | null>;
  readonly #levels = new Map<string, number>();
  readonly #waiters = new Set<() => void>();
  #clusterId: string | null = null;
  #isKnown = false;
  /** The connected node is of a release that tells no levels, and has not been asked since its latest news. */
  #mustAsk = false;
  #cancelPause = (): void => undefined;

  /** `ask` reads the levels from the status of the connected node; null if it does not know them yet. */
  constructor(runtime: Runtime, ask: () => Promise<Levels | null>) {
    this.#runtime = runtime;
    this.#ask = ask;
  }

  /** See `PartCalls.level`. */
  readonly of = (component: string): number => {
    if (this.#mustAsk) this.#askSoon();
    return this.#levels.get(component) ?? 0;
  };

  /** See `PartCalls.whenLevelsKnown`. */
  readonly whenKnown = (maxMs: number): Promise<void> | null => {
    if (this.#mustAsk) this.#askSoon();
    if (this.#isKnown) return null;
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        this.#waiters.delete(end);
        resolve();
      };
      const cancel = runningTimer(this.#runtime, maxMs, end);
      this.#waiters.add(end);
    });
  };

  /** Takes what a node has said: null if it does not know yet, undefined if it is of a release that does not say. */
  hear(clusterId: string, levels: Levels | null | undefined): void {
    if (clusterId !== this.#clusterId) this.#levels.clear();
    this.#clusterId = clusterId;
    this.#mustAsk = levels === undefined;
    if (levels !== undefined) this.#learn(levels);
    else if (this.#waiters.size > 0) this.#askSoon();
  }

  /** Called when the cluster has gone back in time, perhaps to before an activation. */
  forget(): void {
    this.#levels.clear();
  }

  /** Ends all waits, now and in future. */
  endWaits(): void {
    this.#isKnown = true;
    this.#cancelPause();
    for (const end of this.#waiters) end();
  }

  #learn(levels: Levels | null): void {
    if (levels === null) return;
    for (const [component, level] of Object.entries(levels))
      this.#levels.set(component, Math.max(level, this.#levels.get(component) ?? 0));
    this.endWaits();
  }

  /** Not at once, because the caller may be in the middle of writing a request. */
  #askSoon(): void {
    this.#mustAsk = false;
    const clusterId = this.#clusterId;
    soon(() => {
      this.#ask().then(
        (levels) => {
          if (clusterId === null || clusterId !== this.#clusterId) return;
          this.#learn(levels);
          this.#cancelPause();
          if (levels === null)
            this.#cancelPause = runningTimer(this.#runtime, ASK_AGAIN_MS, () =>
              this.hear(clusterId, undefined),
            );
        },
        // A client that may not see the status uses the plain forms.
        () => this.endWaits(),
      );
    });
  }
}
