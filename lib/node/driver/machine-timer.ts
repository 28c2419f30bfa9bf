import type { RaftCore } from '../../core/raft-core.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { ClusterClock } from '../clock/cluster-clock.ts';
import type { Hibernation } from '../peers/liveness.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import type { Pipeline } from '../loop/pipeline.ts';

export interface MachineTimerParts {
  readonly core: RaftCore;
  readonly state: ReplicatedState;
  readonly clock: ClusterClock;
  readonly pipeline: Pipeline;
  readonly hibernation: Hibernation;
  readonly space: SpaceGuard;
  /** How late an entry may be before a follower checks whether the leader is alive. */
  readonly electionTimeoutMs: number;
}

/** Longest wait between two checks of the clocks, because timers stand still while the machine sleeps. */
const LONGEST_MS = 5_000;

/**
 * Adds entries to the log when the machine is due to be called and no client sends anything. Only the leader does this,
 * and only if no other entry is in flight, because every entry calls a machine that is due.
 */
export class MachineTimer {
  readonly #parts: MachineTimerParts;
  /** Index of the last entry proposed here. */
  #proposed = 0;
  /** The due time for which this follower has checked on the leader. */
  #missedMs = 0;

  constructor(parts: MachineTimerParts) {
    this.#parts = parts;
  }

  /** Called in each turn, before new entries leave: proposes one if the machine is due. */
  turn(): void {
    const { hibernation, pipeline } = this.#parts;
    const { dueMs } = this.#parts.state;
    if (dueMs === null) return;
    const lateMs = this.#parts.clock.read() - dueMs;
    if (lateMs >= 0 && this.#mayPropose()) this.#proposed = pipeline.proposeEmpty();
    else if (this.#isMissed(dueMs, lateMs)) {
      // The leader may have died during its pause. An idle cluster would notice that only seconds later.
      this.#missedMs = dueMs;
      hibernation.end();
    }
  }

  /** Returns when the machine needs the next turn, on the node's own clock. */
  nextTurnMs(now: number): number {
    const { clock, core, electionTimeoutMs, state } = this.#parts;
    const { dueMs } = state;
    if (dueMs === null) return Infinity;
    const waitMs = dueMs - clock.read();
    if (waitMs > 0) return now + Math.min(waitMs, LONGEST_MS);
    if (core.role !== 'leader')
      return this.#missedMs === dueMs ? Infinity : now + Math.max(0, waitMs + electionTimeoutMs);
    return this.#mayPropose() ? now : Infinity;
  }

  /** If this is false on a leader, a turn follows anyway when that changes. */
  #mayPropose(): boolean {
    const { core, pipeline, space, state } = this.#parts;
    if (core.role !== 'leader' || !core.termCommitted || core.transferring) return false;
    // Entries that are in flight call the machine, too.
    if (this.#proposed > state.appliedIndex || pipeline.proposals.inFlight > 0) return false;
    // When the disks are full, clients' commands are refused, so clients could not renew what would expire here.
    return pipeline.batcher.queuedBytes === 0 && space.refusal === null;
  }

  #isMissed(dueMs: number, lateMs: number): boolean {
    const { core, electionTimeoutMs } = this.#parts;
    return core.role !== 'leader' && lateMs >= electionTimeoutMs && this.#missedMs !== dueMs;
  }
}
