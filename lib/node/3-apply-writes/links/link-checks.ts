import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import {
  decodeLinkMark,
  decodeLinkStatus,
  encodeLinkStatus,
  type LinkStatus,
} from '../../../../protocol/peer/peer-link-check.ts';
import { canWrite } from '../../../core/quorum.ts';
import type { Message, NodeId } from '../../../core/types.ts';
import { type Finding, problem, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { DeadConnectionDetector } from '../../1-sensors/peers/dead-connection-detector.ts';
import { PAUSE_MS, PAUSE_TIMEOUTS } from './lane-watch.ts';
import { FAILED_STALLS, LinkWatch, ROUNDS_PER_TIMEOUT } from './link-watch.ts';
import { QuietPauses } from './quiet-pauses.ts';
import type { Resignations } from '../../1-sensors/peers/resignations.ts';
import type { SnapshotTransfers } from '../snapshots/snapshot-transfers.ts';
import { ANY_CAUSE, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

/** For how many election timeouts a survey continues after a stall of the leader's data, and after the leader's request. */
const SURVEY_TIMEOUTS = 3;
/** With this many recent pauses, a link is lossy. The leader starts a survey at the first one. */
const LOSSY_PAUSES = 3;

export interface LinkChecksDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'electionTimeoutMs' | 'id' | 'logger' | 'runtime' | 'transport' | 'wake'
> {
  readonly deadConnections: Pick<DeadConnectionDetector, 'heard'>;
  readonly resignations: Pick<Resignations, 'forget' | 'note'>;
  readonly transfers: Pick<SnapshotTransfers, 'active'>;
}

/**
 * Finds links that carry heartbeats but no data. While a node has data outstanding, it asks the peer in rounds what has
 * arrived (`LaneWatch`). An idle link has no rounds.
 *
 * When a link of the leader stalls or pauses, the leader starts a *survey*: all nodes test their links, also
 * with full-sized packets. The results tell `HandOver` whether another leader would do better.
 */
export class LinkChecks {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.linkMark, PeerKind.linkStatus],
    handle: (from, kind, ...frame) => {
      if (kind === PeerKind.linkStatus) this.#received(this.#linkTo(from), decodeLinkStatus(...frame));
      else {
        const { lane, mark } = decodeLinkMark(...frame);
        this.#linkTo(from).lane(lane)!.receivedMark = mark;
      }
    },
  };
  readonly #deps: LinkChecksDeps;
  /** Has only peers with the feature `links`. */
  readonly #links = new Map<NodeId, LinkWatch>();
  #roundDueMs = Infinity;
  #surveySinceMs = -Infinity;
  #surveyUntilMs = -Infinity;
  readonly #quietPauses: QuietPauses;

  constructor(deps: LinkChecksDeps) {
    this.#deps = deps;
    this.#quietPauses = new QuietPauses(deps.electionTimeoutMs);
  }

  /** Returns undefined for a peer that has not connected. */
  of(peer: NodeId): LinkWatch | undefined {
    return this.#links.get(peer);
  }

  /** Whether the link with `peer` has stalled again on a new connection. */
  hasFailed(peer: NodeId): boolean {
    return (this.of(peer)?.stalls(this.#deps.runtime.now()) ?? 0) >= FAILED_STALLS;
  }

  /** Whether the link with `peer` has failed, or keeps losing packets. */
  isUnreliable(peer: NodeId): boolean {
    return this.hasFailed(peer) || this.#pausesOf(peer) >= LOSSY_PAUSES;
  }

  /**
   * Whether this node knows a leader, but cannot exchange entries and requests with it. If a survey has already shown that
   * new connections do not help, one stall of the data lane is enough.
   */
  get isCutFromLeader(): boolean {
    const { core, runtime } = this.#deps;
    return (this.of(core.leader)?.dataStalls(runtime.now()) ?? 0) > 0 && this.hasFailed(core.leader);
  }

  /** When a slow transfer, for which forwarded requests may be waiting, last advanced. */
  get leaderTransferMs(): number {
    const link = this.of(this.#deps.core.leader);
    return link === undefined ? -Infinity : Math.max(link.data.transferMs, link.peerTransferMs);
  }

  /** Whether frames to `peer` are waiting on the data lane behind a slow transfer that advances. */
  isTransferringTo(peer: NodeId): boolean {
    const { electionTimeoutMs, runtime } = this.#deps;
    return runtime.now() - (this.of(peer)?.data.transferMs ?? -Infinity) < electionTimeoutMs;
  }

  isSurveying(nowMs: number): boolean {
    return nowMs < this.#surveyUntilMs;
  }

  /** Returns the nodes whose links with `peer` have passed the survey. */
  surveyedPeersOf(peer: NodeId): readonly NodeId[] {
    return this.of(peer)?.peerStatus(this.#deps.runtime.now())?.reaches ?? [];
  }

  /** Tells `successors` that this node has stepped down, so that they need not wait for an election timeout. */
  announceResignation(successors: readonly NodeId[]): void {
    const { core } = this.#deps;
    for (const link of this.#links.values())
      if (successors.includes(link.peer)) this.#send(link, 0, false, core.term);
  }

  /**
   * Whether a message of the control lane takes the data lane too. `isSent`: the control lane has a connection.
   *
   * A read needs the data lanes anyway, for its entries. It should not also depend on both control connections: they carry few
   * packets, so TCP repairs their losses only by timeouts, which double. A repeat on the same connection would wait as long.
   */
  needsDataLane(peer: NodeId, message: Message, isSent: boolean): boolean {
    if (message.kind !== 'readRequest' && message.kind !== 'readResponse') return false;
    const link = this.of(peer);
    if (link === undefined) return false;
    if (!isSent) return true;
    if (message.kind === 'readRequest') return message.isRepeat === true;
    return this.#deps.runtime.now() - link.readAskedMs < this.#deps.electionTimeoutMs;
  }

  /** Called for a read request on the data lane. The peer's control lane, or this node's, has failed to deliver in time. */
  readAskedOnDataLane(peer: NodeId): void {
    const link = this.of(peer);
    if (link !== undefined) link.readAskedMs = this.#deps.runtime.now();
  }

  peerUp(peer: NodeId): void {
    const { connected, core } = this.#deps;
    for (const known of this.#links.keys())
      if (!connected.has(known) && !core.config.members.some(({ id }) => id === known)) this.#forget(known);
    this.#linkTo(peer).forgetQuery();
  }

  #forget(peer: NodeId): void {
    this.#links.delete(peer);
    this.#deps.resignations.forget(peer);
  }

  /** Data that leaves begins the rounds, which then follow the clock. */
  get wakesOn(): Causes {
    return this.#roundDueMs === Infinity ? ANY_CAUSE : NO_CAUSE;
  }

  turn(nowMs: number): void {
    const isDue = nowMs >= this.#roundDueMs;
    if (!isDue && this.#roundDueMs !== Infinity) return;
    const { connected, core, electionTimeoutMs } = this.#deps;
    const isSurveying = this.isSurveying(nowMs);
    const concernsAll = isSurveying || (isDue && this.#isCommitInTransfer());
    this.#roundDueMs = Infinity;
    for (const link of this.#links.values()) {
      if (!connected.has(link.peer) || !(concernsAll || link.needsRound)) continue;
      // The first round waits too, so that it adds nothing to the latency of a single write.
      this.#roundDueMs = nowMs + electionTimeoutMs / ROUNDS_PER_TIMEOUT;
      if (!isDue) continue;
      const pausesBefore = link.pauses(nowMs);
      const round = link.beginRound(nowMs, isSurveying, link.peer === core.leader);
      if (link.pauses(nowMs) > pausesBefore) this.#judge(link, pausesBefore, false, nowMs);
      if (round !== 0) this.#send(link, round, false);
    }
  }

  nextTurnMs(): number {
    return this.#roundDueMs;
  }

  *findings(): Generator<Finding> {
    const { connected, core, id, runtime } = this.#deps;
    for (const link of this.#links.values()) {
      const { peer, data, bulk } = link;
      if (!connected.has(peer) || !this.hasFailed(peer)) continue;
      const isCut = peer === core.leader && this.isCutFromLeader;
      const hasDataFailed = isCut && link.dataStalls(runtime.now()) >= FAILED_STALLS;
      const ownStalls = hasDataFailed ? data.stalls : Math.max(data.stalls, bulk.stalls);
      const [from, to] = ownStalls >= FAILED_STALLS ? [id, peer] : [peer, id];
      const message =
        `the link from node ${from} to node ${to} carries small messages, but its data does not arrive, ` +
        'even on a new connection: check the MTU and the packet loss between these hosts';
      yield (isCut ? problem : warning)('peer', 'LINK_STALLED', message, { peer, data: { from, to } });
    }
  }

  #pausesOf(peer: NodeId): number {
    const nowMs = this.#deps.runtime.now();
    return this.#quietPauses.count(peer, this.of(peer)?.pauses(nowMs) ?? 0, nowMs);
  }

  #linkTo(peer: NodeId): LinkWatch {
    const { electionTimeoutMs, transport } = this.#deps;
    if (!this.#links.has(peer)) this.#links.set(peer, new LinkWatch(transport, peer, electionTimeoutMs));
    return this.#links.get(peer)!;
  }

  /** Handles a peer's link status, usually without a turn. */
  #received(link: LinkWatch, status: LinkStatus): void {
    const { core, deadConnections, logger, runtime, transport, wake } = this.#deps;
    const { peer } = link;
    const nowMs = runtime.now();
    const hadStalled = link.data.stalls > 0;
    const pausesBefore = link.pauses(nowMs);
    link.received(status, nowMs);
    if (status.resignedTerm !== 0) this.#deps.resignations.note(peer, status.resignedTerm);
    if (!hadStalled && link.data.stalls > 0)
      logger.info({ peer }, `reconnecting to node ${peer}, because the data sent to it has stopped arriving`);
    if (!this.#isBusy(link) && status.isAnswer && link.data.awaits(status.round)) {
      // Check again soon: by the next regular round, TCP would have retransmitted a lost packet, and the
      // pause would go unnoticed.
      this.#roundDueMs = Math.min(this.#roundDueMs, nowMs + PAUSE_MS);
      wake();
    }
    this.#judge(link, pausesBefore, status.wantsSurvey, nowMs);
    if (status.resignedTerm !== 0 && status.resignedTerm === core.term) {
      wake();
      core.leaderConnectionRefused(peer);
    }
    // While answers come, bytes decide about the data lane, and no timeout interrupts a slow transfer.
    if (status.isAnswer) deadConnections.heard(peer, Lane.data);
    else {
      this.#send(link, status.round, true);
      transport.flush();
    }
  }

  #isBusy(link: LinkWatch): boolean {
    return link.isBusy || this.#deps.transfers.active > 0;
  }

  /** Notes a new pause, and starts or prolongs a survey. */
  #judge(link: LinkWatch, pausesBefore: number, isSurveyWanted: boolean, nowMs: number): void {
    const { core, electionTimeoutMs, wake } = this.#deps;
    if (this.#isBusy(link)) this.#quietPauses.busy(nowMs);
    if (link.pauses(nowMs) > pausesBefore) {
      link.pausedMs = nowMs;
      this.#quietPauses.paused(link.peer, nowMs);
    }
    const isSuspect = link.dataStalls(nowMs) > 0 || this.#pausesOf(link.peer) > 0;
    if (!(core.role === 'leader' ? isSuspect : isSurveyWanted)) return;
    if (!this.isSurveying(nowMs)) this.#surveySinceMs = nowMs;
    this.#surveyUntilMs = nowMs + SURVEY_TIMEOUTS * electionTimeoutMs;
    wake();
  }

  #send(link: LinkWatch, round: number, isAnswer: boolean, resignedTerm = 0): void {
    const { connected, core, electionTimeoutMs, runtime, transport } = this.#deps;
    const nowMs = runtime.now();
    const isSurveying = this.isSurveying(nowMs);
    // One round would not reveal a lossy link.
    const hasResults = isSurveying && nowMs - this.#surveySinceMs >= electionTimeoutMs;
    const frame = encodeLinkStatus({
      round,
      isAnswer,
      data: link.data.status,
      bulk: link.bulk.status,
      pauses: link.data.pauses(nowMs),
      isTransferring: this.isTransferringTo(link.peer) || this.#isCommitInTransfer(),
      wantsSurvey: isSurveying && core.role === 'leader',
      reaches: hasResults ? [...connected].filter((peer) => this.#hasPassed(peer, nowMs)) : [],
      resignedTerm,
    });
    transport.send(link.peer, Lane.control, [frame]);
    // A leader resigns when its connections stall, so either may deliver this first.
    if (resignedTerm !== 0) transport.send(link.peer, Lane.data, [frame]);
  }

  /**
   * Whether the link with `peer` has passed the survey. If all links lose packets, the survey never ends, and sooner or later
   * a dozen marks in a row would pass by chance. So a pause counts against a link however many marks have followed it,
   * unless the link with the leader has failed: then even a link with some loss is better.
   */
  #hasPassed(peer: NodeId, nowMs: number): boolean {
    const { core, electionTimeoutMs } = this.#deps;
    const link = this.of(peer);
    // Nothing is known against a link that has only just come up.
    if (link === undefined) return true;
    if (!link.isProven(nowMs)) return false;
    return nowMs - link.pausedMs >= PAUSE_TIMEOUTS * electionTimeoutMs || this.hasFailed(core.leader);
  }

  /** Whether this node leads, and its next commit needs a peer to which a slow transfer is under way. */
  #isCommitInTransfer(): boolean {
    const { connected, core, id } = this.#deps;
    const { role, commitIndex, lastIndex } = core;
    if (role !== 'leader' || commitIndex === lastIndex) return false;
    const slow = [...connected].filter((peer) => this.isTransferringTo(peer));
    const isPrompt = (voter: NodeId): boolean =>
      voter === id || (connected.has(voter) && !slow.includes(voter));
    return slow.length > 0 && !canWrite(core.config, isPrompt);
  }
}
