import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { ReadRouter } from '../4-serve-requests/read-router.ts';

interface CatchUpDeps extends Pick<CommonDeps, 'electionTimeoutMs' | 'loop'> {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
}

/**
 * Knows whether this node has caught up with the cluster. Knowing the leader is not enough: a rolling restart would stop
 * the next node while this one lacks most of the data, and writes would wait until it has all.
 */
export class CatchUp {
  readonly #deps: CatchUpDeps;
  #isConfirmed = false;
  #confirming: Promise<boolean> | null = null;

  constructor(deps: CatchUpDeps) {
    this.#deps = deps;
  }

  /** Called when the leader is lost or another one is known: this node may have missed anything. */
  doubt(): void {
    this.#isConfirmed = false;
  }

  /** Whether the present leader has confirmed that this node had everything. */
  get isConfirmed(): boolean {
    return this.#isConfirmed;
  }

  /** Resolves to whether a linearizable read ends within half an election timeout. Concurrent callers share the read. */
  confirm(): Promise<boolean> {
    const { electionTimeoutMs, loop, readRouter } = this.#deps;
    this.#confirming ??= readRouter
      .barrier({ deadlineMs: loop.now + electionTimeoutMs / 2 })
      .then(
        () => (this.#isConfirmed = true),
        () => (this.#isConfirmed = false),
      )
      .finally(() => {
        this.#confirming = null;
      });
    return this.#confirming;
  }
}
