import { type ErrorCode, messageOf } from '../../../../protocol/errors.ts';
import type { NodeId } from '../../../core/types.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { LinkChecks } from '../../3-apply-writes/links/link-checks.ts';
import { type ApplyBacklog, backlogText, BEHIND_MS } from '../../3-apply-writes/apply/apply-backlog.ts';
import { STOPPING } from '../../0-base/loop/turn-loop.ts';
import { type BaselineGate, NOT_RAISED } from '../../4-serve-requests/members/baseline-gate.ts';
import type { CatchUp } from '../../6-maintenance/catch-up.ts';
import type { NodeStatus } from './status.ts';
import type { SnapshotReceiver } from '../../3-apply-writes/snapshots/snapshot-receiver.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { NodeView } from './node-view.ts';

/** Entries by which a node that keeps up may lag: several times what a leader has in flight. */
const MAX_LAG = 32;

/** A condition of readiness that a node fails. `/readyz` responds with this code and message. */
export interface Unready {
  readonly code: ErrorCode | 'NOT_READY';
  readonly message: string;
}

export interface ReadinessDeps extends Pick<CommonDeps, 'core' | 'electionTimeoutMs' | 'holds' | 'loop'> {
  readonly backlog: Pick<ApplyBacklog, 'entries' | 'ms'>;
  readonly baseline: Pick<BaselineGate, 'isClosed' | 'obstacle'>;
  readonly catchUp: Pick<CatchUp, 'confirm' | 'isConfirmed'>;
  readonly links: Pick<LinkChecks, 'isCutFromLeader' | 'leaderTransferMs'>;
  readonly receiver: Pick<SnapshotReceiver, 'isReceiving'>;
  readonly services: Pick<Services, 'ready'>;
  readonly view: Pick<NodeView, 'status'>;
}

/**
 * Decides whether this node can serve. These are the conditions, in order:
 *
 * | condition          | `/readyz`    | `isCaughtUp` |
 * |--------------------|--------------|--------------|
 * | `unreadyByStatus`  | fails        | needs a read |
 * | `#fault`           | fails        | fails        |
 * | `#doubt`           | needs a read | needs a read |
 * | a service is late  | fails        | fails        |
 *
 * `ready` always waits for a read and for the services. The probes read only when in doubt, because they would otherwise keep
 * an idle cluster awake.
 */
export class Readiness {
  readonly #deps: ReadinessDeps;
  /** Why a service was not ready at the last check. */
  #lateService: string | null = null;

  constructor(deps: ReadinessDeps) {
    this.#deps = deps;
  }

  /** See `RaftNode.isCaughtUp`. */
  async check(): Promise<boolean> {
    const { catchUp, electionTimeoutMs, loop, services } = this.#deps;
    const deadlineMs = loop.now + electionTimeoutMs / 2;
    if (this.#fault() !== null) return false;
    if ((this.#doubt() ?? this.#byStatus()) !== null && !(await catchUp.confirm())) return false;
    this.#lateService = await services.ready({ deadlineMs }).then(() => null, messageOf);
    return this.#lateService === null;
  }

  /** Returns the first failing condition, which is the reason why a check or a read has just failed. */
  firstFailure(): Unready {
    const message = this.#fault() ?? this.#doubt() ?? this.#lateService ?? UNCONFIRMED.message;
    return this.#byStatus() ?? { code: 'NOT_READY', message };
  }

  /** Reports what this node still has to receive or apply. The other conditions have more specific findings. */
  findings(): Finding[] {
    const { backlog, core, electionTimeoutMs, links, loop, receiver } = this.#deps;
    const { entries, ms: backlogMs } = backlog;
    const reasons: string[] = [];
    // Entries count too, because a node that cannot apply any has no speed to measure.
    if (entries > MAX_LAG || backlogMs >= BEHIND_MS) {
      const time = backlogMs < BEHIND_MS ? '' : `, which will take ${backlogText(backlogMs)}`;
      reasons.push(`this node is catching up, and has ${entries} committed entries left to apply${time}`);
    }
    // A few large entries are no backlog by either measure.
    if (loop.now - links.leaderTransferMs < electionTimeoutMs)
      reasons.push(
        `calls to this node may be waiting for a slow transfer to or from the leader, node ${core.leader}`,
      );
    else if (receiver.isReceiving) reasons.push('the transfer of a snapshot to this node is in progress');
    if (reasons.length === 0) return [];
    return [warning('node', 'CATCHING_UP', reasons.join('; '), { data: { entries, backlogMs } })];
  }

  #byStatus(): Unready | null {
    const status = this.#deps.view.status();
    return unreadyByStatus(status, status.leader);
  }

  /** Returns why this node cannot serve, even if a read should succeed. */
  #fault(): string | null {
    const { baseline, core, holds, links, loop } = this.#deps;
    if (loop.stopped) return STOPPING;
    if (holds.isOutOfService) return 'this node is repairing its data: see cordwood explain';
    if (baseline.isClosed) return (baseline.obstacle ?? NOT_RAISED).message;
    if (!links.isCutFromLeader) return null;
    return `the link with the leader, node ${core.leader}, has stalled: check the MTU and the packet loss between the hosts`;
  }

  /** Returns why only a read can tell whether this node serves. */
  #doubt(): string | null {
    const { catchUp, core, holds } = this.#deps;
    const [lag] = this.findings();
    if (lag !== undefined) return `not caught up yet: ${lag.message}`;
    // A node that applies nothing answers no read, however few entries it lacks.
    if (holds.stopsReads || holds.applyLimit < core.commitIndex)
      return 'not caught up yet: this node has put reads or entries on hold; see cordwood explain';
    // A leader quiesces only while all members have every entry.
    return catchUp.isConfirmed || core.quiescent ? null : UNCONFIRMED.message;
  }
}

const UNCONFIRMED: Unready = {
  code: 'NOT_READY',
  message: 'not caught up yet: the leader has not confirmed a read',
};

/** Returns the first failing condition that a status shows. */
export function unreadyByStatus(status: NodeStatus, leader: NodeId | null): Unready | null {
  const { diskFull, peers, quarantine, quarantineCode, role, whyNoLeader } = status;
  if (quarantineCode === 'NODE_REMOVED') return { code: quarantineCode, message: `${quarantine}` };
  if (quarantineCode !== null) return { code: quarantineCode, message: `in quarantine: ${quarantine}` };
  if (leader === null) return { code: 'NO_LEADER', message: whyNoLeader ?? 'no leader is known' };
  if (peers.some(({ id, connected }) => id === leader && !connected))
    return { code: 'NO_LEADER', message: `node ${leader} is the leader but cannot be reached` };
  // A leader has all entries and refuses writes at once; a follower waits for entries that it does not accept.
  return diskFull && role !== 'leader' ? { code: 'DISK_FULL', message: 'the disk is nearly full' } : null;
}
