import type { Index, Term } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PendingReads } from './pending-reads.ts';
import type { WaitingQueries } from './waiting-queries.ts';
import { ANY_CAUSE, Cause, type Causes } from '../../0-base/loop/cause.ts';

export interface CommitInterestDeps extends Pick<CommonDeps, 'core' | 'loop' | 'options'> {
  readonly reads: Pick<PendingReads, 'refresh'>;
  readonly waiting: Pick<WaitingQueries, 'count'>;
}

/**
 * Keeps the watches and other waiting queries of a follower from waiting for a heartbeat. A leader sends each commit at once
 * to the followers that have asked it something within an election timeout. So while queries wait here and entries arrive,
 * this node asks for a read index twice in that time.
 *
 * The request leaves before the ack of the entry, so it is in time even after a pause, and an idle cluster can quiesce.
 */
export class CommitInterest {
  readonly #deps: CommitInterestDeps;
  #asked: { readonly term: Term; readonly lastIndex: Index; readonly atMs: number } | null = null;

  constructor(deps: CommitInterestDeps) {
    this.#deps = deps;
  }

  get wakesOn(): Causes {
    return this.#deps.waiting.count > 0 ? ANY_CAUSE : Cause.wait;
  }

  /** Called before the reads are passed to the core. */
  turn(nowMs: number): void {
    const { core, loop, options, reads, waiting } = this.#deps;
    if (waiting.count === 0 || core.role !== 'follower' || core.leader === 0) return;
    const { term, lastIndex } = core;
    const asked = this.#asked;
    if (asked?.term === term) {
      if (asked.lastIndex === lastIndex || nowMs - asked.atMs < options.electionTimeoutMs / 2) return;
    }
    this.#asked = { term, lastIndex, atMs: nowMs };
    reads.refresh(loop);
  }
}
