import { NO_CAUSE, type Causes } from '../0-base/loop/cause.ts';
import { reapSessions } from '../6-maintenance/shortage/session-reaper.ts';
import type { ApiLayer } from '../8-api/layer.ts';

/** Handles cases that no event reports: answers that were lost on the way, and transfers without progress. */
export class Sweeper {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #node: ApiLayer;
  #dueMs = -Infinity;

  constructor(node: ApiLayer) {
    this.#node = node;
  }

  /** No turn is needed for the sweep alone: heartbeats cause turns, and without heartbeats, the election timeout does. */
  nextVisitMs(): number {
    return this.#dueMs;
  }

  turn(now: number): void {
    if (now < this.#dueMs) return;
    const node = this.#node;
    const { admin, admission, electionTimeoutMs, forwarder, reads, receiver, transfers } = node;
    const timeoutMs = 5 * electionTimeoutMs;
    this.#dueMs = now + electionTimeoutMs;
    admission.expire(now);
    node.baseline.sweep();
    forwarder.expireAtFormerLeaders(node.core.leader, now - electionTimeoutMs);
    if (now - node.links.leaderTransferMs >= timeoutMs) {
      forwarder.expire(now - timeoutMs);
      reads.expire(now - timeoutMs);
    }
    admin.relay.expire(now, timeoutMs);
    node.transferNotices.sweep(now);
    transfers.sweep(timeoutMs);
    receiver.sweep();
    node.reportSender.sendIfDue(now);
    node.wallClocks.check();
    node.deadConnections.check(now);
    node.records.trim();
    node.state.pager.retry();
    node.holdWatch.sweep();
    reapSessions(node);
  }
}
