import type { PeerReport } from '../../../protocol/peer/peer-report.ts';
import { canElect, canWrite, isVoter } from '../../core/quorum.ts';
import type { Index, NodeId, Term } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { ReportSender } from './report-sender.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';
import { waitUntil } from '../0-base/loop/turn-loop.ts';
import type { Leadership } from '../5-leadership/leadership.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

export interface PlannedStopsDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'electionTimeoutMs' | 'id' | 'laggards' | 'liveness' | 'loop' | 'reports'
> {
  readonly leadership: Pick<Leadership, 'resign' | 'settle'>;
  readonly pipeline: Pick<Pipeline, 'batcher' | 'pauses'>;
  readonly reportSender: Pick<ReportSender, 'send'>;
}

/**
 * Lets voters stop in any order without leaving an entry behind that commits only after their restart:
 *
 * 1. A stopping voter says so in its report, and keeps storing entries.
 * 2. The leader stops counting on it, and refuses writes if too few voters remain (`missingCopies`).
 * 3. The leader *releases* the voter: at once if the others suffice and have caught up, and otherwise when the writes that
 *    it accepted before step 2 are committed.
 * 4. The voter stops when it is released, or after an election timeout.
 */
export class PlannedStops {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: PlannedStopsDeps;
  /** The term with which this node has started. */
  readonly #firstTerm: Term;
  /** On the leader: the voters that await their release, each with the last entry that needs it, once that has an index. */
  readonly #waiting = new Map<NodeId, Index | null>();
  /** On a stopping node: the terms in which it has last announced its stop, and been released. */
  #toldTerm: Term | null = null;
  #releasedTerm: Term | null = null;

  constructor(deps: PlannedStopsDeps) {
    this.#deps = deps;
    this.#firstTerm = deps.core.term;
  }

  /** Announces this node's stop, transfers leadership if it leads, and waits until no accepted write needs it. Never fails. */
  async leave(): Promise<void> {
    const { core, electionTimeoutMs, laggards, leadership, loop, pipeline, reports } = this.#deps;
    const leads = (): boolean => core.role === 'leader';
    const hasLed = leads();
    // Only the leader knows how far its followers are.
    const leavesLaggard = hasLed && !canWrite(core.config, (id) => laggards.hasCaughtUp(id));
    reports.ownStopping = true;
    this.#announce();
    await leadership.resign();
    const limits = { deadlineMs: loop.now + electionTimeoutMs };
    // A former leader whose followers suffice skips the wait: its successor already knows of the stop, and
    // may run new code whose entries this node should not apply.
    if (!hasLed || leavesLaggard || !this.#othersSuffice())
      await waitUntil(loop, () => !this.#awaitsRelease(), limits, '').catch(() => undefined);
    // A leader that was stopping too may have chosen this node before it heard the announcement.
    if (!hasLed) await leadership.resign();
    if (!leads()) return;
    pipeline.pauses++;
    await leadership.settle(electionTimeoutMs);
  }

  /** Called with each report of a peer. */
  heard(peer: NodeId, { released, stopping }: PeerReport): void {
    const { core, loop, reports } = this.#deps;
    // A leader that is handing over cannot speak for its successor, which may be this node.
    const isReleased = released === true && reports.ownStopping && peer === core.leader;
    if (isReleased) this.#releasedTerm = core.term;
    if (stopping !== true) this.#waiting.delete(peer);
    else if (core.role === 'leader' && !this.#waiting.has(peer)) this.#waiting.set(peer, null);
    if (isReleased || stopping === true) loop.wake();
  }

  nextVisitMs(): number {
    return this.#waiting.size > 0 ? 0 : Infinity;
  }

  turn(): void {
    const { core, laggards, pipeline, reports, reportSender } = this.#deps;
    if (reports.ownStopping && core.leader !== 0 && core.term !== this.#toldTerm) this.#announce();
    if (this.#waiting.size === 0) return;
    if (core.role !== 'leader') this.#waiting.clear();
    const othersSuffice = this.#othersSuffice((id) => laggards.hasCaughtUp(id));
    // A new leader accepts writes until it knows that a follower lags, and those writes may need the stopping voters.
    if (!othersSuffice && this.#othersSuffice((id) => !laggards.isLate(id))) return;
    for (const [peer, known] of this.#waiting) {
      const last = known ?? (pipeline.batcher.queuedBytes === 0 ? core.lastIndex : null);
      this.#waiting.set(peer, last);
      if (!othersSuffice && (last === null || core.commitIndex < last)) continue;
      this.#waiting.delete(peer);
      reportSender.send(peer);
    }
  }

  #announce(): void {
    const { core, loop, reportSender } = this.#deps;
    // Only a node that leads when the report arrives will answer it.
    if (core.leader !== 0) this.#toldTerm = core.term;
    reportSender.send();
    loop.wake();
  }

  #awaitsRelease(): boolean {
    const { connected, core, id: own } = this.#deps;
    const { config, leader } = core;
    if (this.#releasedTerm === core.term || leader === own || !isVoter(config, own)) return false;
    if (connected.has(leader)) return true;
    // An election may just have been won. Its winner has to commit the last entries of the previous leader.
    const isElecting = leader === 0 && core.term > this.#firstTerm && core.role !== 'preCandidate';
    return isElecting && connected.size > 0 && canElect(config, (id) => id === own || connected.has(id));
  }

  /** Whether the voters that are not stopping can commit a write. A leader remains until its own writes are committed. */
  #othersSuffice(keepsUp: (id: NodeId) => boolean = () => true): boolean {
    const { core, id: own, liveness, reports } = this.#deps;
    return canWrite(core.config, (id) => {
      if (id === core.leader) return true;
      const report = reports.of(id);
      const stays = id !== own && report?.stopping !== true;
      return stays && liveness.canVote(id) && report?.low !== true && keepsUp(id);
    });
  }
}
