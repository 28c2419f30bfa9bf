import { isMember } from '../../../core/quorum.ts';
import type { LeavingMark } from '../../../log/directory/journal-files.ts';
import type { CommonDeps } from '../../../node/common-deps.ts';
import { type BarrierDeps, readBarrier } from '../../../node/requests/catch-up.ts';

export type RemovalFenceDeps = BarrierDeps &
  Pick<CommonDeps, 'id' | 'core' | 'runtime' | 'logger' | 'electionTimeoutMs'>;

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
  #needsProof = false;
  #isMarked = false;
  #isChecking = false;

  constructor(deps: RemovalFenceDeps, mark: LeavingMark | undefined) {
    this.#deps = deps;
    this.#mark = mark;
  }

  get isClosed(): boolean {
    return this.#needsProof || this.#deps.runtime.now() < this.#untilMs;
  }

  /** Closes the fence for at least `forMs` if it was closed when the node stopped. */
  restore(forMs: number): void {
    this.#isMarked = this.#mark?.exists() === true;
    if (this.#isMarked) this.close(forMs, { hasData: true });
  }

  /**
   * Closes the fence for at least `forMs`. A node without CRDT data gets no file, and needs no proof afterwards: its
   * successor can merge its first changes (`Inheritance`).
   */
  close(forMs: number, { hasData }: { readonly hasData: boolean }): void {
    this.#untilMs = this.#deps.runtime.now() + forMs;
    if (!hasData) return;
    this.#needsProof = true;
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

  open(): void {
    this.#untilMs = -Infinity;
    if (!this.#needsProof) return;
    this.#needsProof = this.#isMarked = false;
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
    if (!this.#needsProof || this.#isChecking) return;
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
    if (isCurrent && this.#isSettledMember()) this.open();
    else this.#untilMs = deadlineMs;
  }

  #isSettledMember(): boolean {
    const { core, id } = this.#deps;
    const isSettled = core.config.outgoing.length === 0 && core.configIndex <= core.commitIndex;
    return core.leader !== 0 && isSettled && isMember(core.config, id);
  }
}
