import { isMember } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import type { LeavingMark } from '../../../log/directory/journal-files.ts';
import type { CommonDeps } from '../../../node/common-deps.ts';
import { type BarrierDeps, readBarrier } from '../../../node/requests/catch-up.ts';

export type RemovalFenceDeps = BarrierDeps &
  Pick<CommonDeps, 'id' | 'core' | 'runtime' | 'logger' | 'electionTimeoutMs'>;

/** Stands for the leaders that closed the fence before a restart. No node has this ID. */
const UNKNOWN_LEADER = 0;

/**
 * Keeps a member from accepting changes after it has handed over its CRDTs. Neither time nor a restart alone may end that:
 *
 * 1. The leader fetches the member's changes, and removes the member.
 * 2. The member is partitioned before that configuration arrives, so it still considers itself a member.
 * 3. It acknowledges a change, which no node will ever fetch.
 *
 * The fence therefore opens only if the leader gives up, or a linearizable read shows that the member was not removed.
 */
export class RemovalFence {
  readonly #deps: RemovalFenceDeps;
  readonly #mark: LeavingMark | undefined;
  /** Until this time, a leader may rely on the fence, although its configuration does not show a removal yet. */
  #untilMs = -Infinity;
  /** The leaders that may rely on the fence. A deposed one may give up after its successor has removed this node. */
  readonly #leaders = new Set<NodeId>();
  #isMarked = false;
  #isChecking = false;

  constructor(deps: RemovalFenceDeps, mark: LeavingMark | undefined) {
    this.#deps = deps;
    this.#mark = mark;
  }

  /** Whether this node accepts no changes, because it is being removed. */
  get isClosed(): boolean {
    return this.#leaders.size > 0;
  }

  /** Closes the fence for at least `forMs` if it was closed when the node stopped. */
  restore(forMs: number): void {
    this.#isMarked = this.#mark?.exists() === true;
    if (this.#isMarked) this.close(UNKNOWN_LEADER, forMs);
  }

  /** Closes the fence for a removal that `leader` carries out. No read opens it within `forMs`. */
  close(leader: NodeId, forMs: number): void {
    this.#untilMs = this.#deps.runtime.now() + forMs;
    this.#leaders.add(leader);
    if (this.#isMarked) return;
    try {
      this.#mark?.set();
      this.#isMarked = true;
    } catch (err) {
      // A failing disk is a common reason for a removal, so it must not prevent one.
      this.#deps.logger.warn(
        { err },
        'this node cannot record that it is being removed. Do not restart it after the removal: ' +
          'it could accept CRDT changes that no member receives',
      );
    }
  }

  /** Called when `leader` has given up its removal before it proposed a configuration. */
  cancel(leader: NodeId): void {
    if (this.#leaders.delete(leader) && !this.isClosed) this.#open();
  }

  #open(): void {
    this.#untilMs = -Infinity;
    this.#leaders.clear();
    this.#isMarked = false;
    try {
      this.#mark?.clear();
    } catch (err) {
      this.#deps.logger.warn(
        { err },
        'this node cannot record that its removal has failed. After a restart, it needs a leader before it accepts CRDT changes',
      );
    }
  }

  /** Called in each turn: opens the fence if its time is over and the removal has failed. */
  turn(): void {
    if (!this.isClosed || this.#isChecking) return;
    if (this.#deps.runtime.now() >= this.#untilMs && this.#isSettledMember()) void this.#check();
  }

  async #check(): Promise<void> {
    const { electionTimeoutMs, loop } = this.#deps;
    const untilMs = this.#untilMs;
    const deadlineMs = loop.now + electionTimeoutMs;
    this.#isChecking = true;
    const isCurrent = await readBarrier(this.#deps, { deadlineMs }).then(
      () => true,
      () => false,
    );
    this.#isChecking = false;
    // The read proves nothing about a removal that has begun since.
    if (loop.stopped || this.#untilMs !== untilMs) return;
    if (isCurrent && this.#isSettledMember()) this.#open();
    else this.#untilMs = deadlineMs;
  }

  #isSettledMember(): boolean {
    const { core, id } = this.#deps;
    const isSettled = core.config.outgoing.length === 0 && core.configIndex <= core.commitIndex;
    return core.leader !== 0 && isSettled && isMember(core.config, id);
  }
}
