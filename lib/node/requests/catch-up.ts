import type { RaftCore } from '../../core/raft-core.ts';
import type { Index } from '../../core/types.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Finding } from '../../util/finding.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { type QueryTarget, readBarrier } from './read-barrier.ts';

/** Entries by which a node that keeps up may lag: several times what a leader has in flight. */
const MAX_LAG = 32;

/**
 * Knows whether this node has caught up with the cluster. Knowing the leader is not enough: a rolling restart would stop
 * the next node while this one lacks most of the data, and writes would wait until it has all.
 */
export class CatchUp {
  readonly #core: RaftCore;
  readonly #state: ReplicatedState;
  readonly #options: Pick<ResolvedOptions, 'electionTimeoutMs' | 'runtime'>;
  /** The highest index that a leader has said is committed. Heartbeats name only what the receiver already has. */
  #committed: Index = 0;
  /** Whether the present leader has confirmed that this node had everything. */
  #isConfirmed = false;
  #asking: Promise<boolean> | null = null;

  constructor(
    core: RaftCore,
    state: ReplicatedState,
    options: Pick<ResolvedOptions, 'electionTimeoutMs' | 'runtime'>,
  ) {
    this.#core = core;
    this.#state = state;
    this.#options = options;
  }

  /** Called when entries or a snapshot from a leader show that `index` is committed. */
  hearOf(index: Index): void {
    if (index > this.#committed) this.#committed = index;
  }

  /** Called when the leader is lost or another one is known: this node may have missed anything. */
  doubt(): void {
    this.#isConfirmed = false;
  }

  /**
   * Resolves to whether this node has caught up. If it cannot tell by itself, it makes a linearizable read, which must
   * end within half an election timeout. It does not always ask, because probes would keep an idle cluster awake.
   */
  check(node: QueryTarget): Promise<boolean> {
    // A leader hibernates only while all members have every entry.
    if (this.#lag <= MAX_LAG && (this.#isConfirmed || this.#core.hibernating)) return Promise.resolve(true);
    const { electionTimeoutMs, runtime } = this.#options;
    this.#asking ??= readBarrier(node, runtime, { deadlineMs: runtime.now() + electionTimeoutMs / 2 })
      .then(
        () => (this.#isConfirmed = true),
        () => (this.#isConfirmed = false),
      )
      .finally(() => {
        this.#asking = null;
      });
    return this.#asking;
  }

  findings(): Finding[] {
    const entries = this.#lag;
    if (entries <= MAX_LAG) return [];
    const message = `this node is catching up, and has ${entries} committed entries left to apply`;
    return [{ topic: 'node', code: 'CATCHING_UP', severity: 'warning', message, data: { entries } }];
  }

  get #lag(): number {
    return Math.max(this.#committed, this.#core.commitIndex) - this.#state.appliedIndex;
  }
}
