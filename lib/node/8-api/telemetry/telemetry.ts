import { PeerKind } from '../../../../protocol/constants.ts';
import { decodeWatch, type NodeSummary } from '../../../../protocol/peer/peer-summary.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { NodeId } from '../../../core/types.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import type { ReachProbe } from '../../1-sensors/telemetry/reach-probe.ts';
import type { DescribedNode } from '../status/described-node.ts';
import type { NodeView } from '../status/node-view.ts';
import type { MembersView } from '../status/status.ts';
import { EventLog } from '../../1-sensors/telemetry/event-log.ts';
import { type Measured, Recorder } from './recorder.ts';
import { Summaries } from '../../1-sensors/telemetry/summaries.ts';
import type { DeadConnectionDetector } from '../../1-sensors/peers/dead-connection-detector.ts';
import { ANY_CAUSE, type Causes, NO_CAUSE } from '../../0-base/loop/cause.ts';

type ViewedNode = DescribedNode & {
  readonly view: NodeView;
  readonly deadConnections: Pick<DeadConnectionDetector, 'asked'>;
  readonly reachProbe: Pick<ReachProbe, 'received'>;
};

/**
 * All that a node knows about the cluster without asking: its own state, the summaries of the others, recent events,
 * and the figures of the last minutes.
 */
export class Telemetry {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.watch, PeerKind.summary],
    handle: (from, kind, ...frame) => {
      const { deadConnections, reachProbe, runtime } = this.#parts;
      if (kind === PeerKind.summary) reachProbe.received(from, this.summaries.handleSummary(from, ...frame));
      else {
        // Nothing else would replace a dead connection between followers, which fails probes long after a partition.
        for (const id of this.summaries.handleWatch(from, decodeWatch(...frame)))
          deadConnections.asked(id, runtime.now());
      }
    },
  };
  readonly events: EventLog;
  readonly recorder: Recorder;
  readonly summaries: Summaries;
  /** When the certificate for clients expires. Set by the server in front of the node. */
  clientCertificateUntil: () => number | undefined = () => undefined;
  readonly #parts: ViewedNode;
  readonly #startedAt: number;
  readonly #heardMs = new Map<NodeId, number>();
  #leader: NodeId = 0;
  #voters = '';
  #quarantined = false;

  constructor(parts: ViewedNode) {
    const { id, core, runtime } = parts;
    this.#parts = parts;
    this.events = new EventLog(runtime);
    this.recorder = new Recorder(runtime, () => measureNode(parts));
    this.summaries = new Summaries(parts, this.events, () => this.own());
    this.#startedAt = Math.round(runtime.wallNow());
    this.#voters = votersOf(core);
    this.events.add('restart', `node ${id} has started`);
  }

  /** The name of the cluster in its certificates; null without TLS. */
  get clusterName(): string | null {
    return this.#parts.environment.certificates?.current.cluster ?? null;
  }

  get wakesOn(): Causes {
    return this.summaries.isWatched ? ANY_CAUSE : NO_CAUSE;
  }

  nextVisitMs(): number {
    return this.recorder.dueMs;
  }

  turn(nowMs: number): void {
    this.recorder.record(nowMs);
    if (this.#parts.core.quarantined !== this.#quarantined) this.#followQuarantine();
    this.summaries.turn(nowMs);
  }

  /** Called when the node may have another leader. */
  followLeader(leader: NodeId): void {
    if (leader === this.#leader) return;
    this.#leader = leader;
    const { term } = this.#parts.core;
    if (leader === 0) this.events.add('leader', 'there is no leader');
    else this.events.add('leader', `node ${leader} leads, in term ${term}`, leader);
  }

  /** Called when another configuration is in force. */
  followMembers(): void {
    const voters = votersOf(this.#parts.core);
    if (voters === this.#voters) return;
    this.#voters = voters;
    this.events.add('members', voters);
  }

  /** Called when `peer` has sent something that does not concern the log. */
  heard(peer: NodeId): void {
    this.#heardMs.set(peer, this.#parts.runtime.now());
  }

  peerUp(peer: NodeId): void {
    this.#recordConnection(peer, true);
  }

  peerDown(peer: NodeId): void {
    this.#recordConnection(peer, false);
  }

  #recordConnection(peer: NodeId, isReached: boolean): void {
    const { id } = this.#parts;
    this.heard(peer);
    this.events.add('connection', `node ${id} has ${isReached ? 'reached' : 'lost'} node ${peer}`, peer);
    if (!isReached) this.summaries.lost(peer);
  }

  members(): MembersView {
    return this.#parts.view.members();
  }

  /** Describes this node for other nodes, and for people who look at the cluster. */
  own(): NodeSummary {
    const { environment, log, view } = this.#parts;
    const status = view.status();
    const syncMs = this.recorder.figure('syncMs');
    const { cacheBytes, fileBytes, liveBytes, misses } = this.#parts.state.pager.status;
    const certificatesUntil = [
      environment.certificates?.current.validTo,
      this.clientCertificateUntil(),
    ].filter((until) => until !== undefined);
    return {
      id: status.id,
      role: status.role,
      term: status.term,
      leader: status.leader ?? 0,
      appliedIndex: status.appliedIndex,
      ...(Boolean(status.backlogMs) && { backlogMs: status.backlogMs }),
      clientAddress: status.clientAddress,
      connected: status.peers.filter(({ connected }) => connected).map(({ id }) => id),
      diskFreeBytes: Math.floor(status.diskFreeBytes),
      diskUsedBytes: status.logBytes + log.stats.snapshotBytes + fileBytes,
      ...(liveBytes > 0 && { pagedBytes: liveBytes, cacheBytes, cacheMisses: misses }),
      syncUs: Number.isNaN(syncMs) ? 0 : Math.max(1, Math.round(syncMs * 1000)),
      version: status.version,
      certificateUntil: certificatesUntil.length === 0 ? 0 : Math.round(Math.min(...certificatesUntil)),
      startedAt: this.#startedAt,
      quarantine: status.quarantine ?? '',
      findings: view
        .explainSafely()
        .findings.filter(({ code }) => !KNOWN_OTHERWISE.includes(code))
        .map(({ code, topic, severity, message, peer, data }) => ({
          code,
          topic,
          severity,
          message,
          peer,
          data,
        })),
    };
  }

  /** Returns how long ago this node last received anything from another one; null if it never did. */
  silenceMsOf(id: NodeId): number | null {
    const { core, runtime } = this.#parts;
    const toldMs = Math.max(this.summaries.of(id)?.atMs ?? -Infinity, this.#heardMs.get(id) ?? -Infinity);
    // The core also starts its times for a node that has never answered.
    if (toldMs === -Infinity) return null;
    const ledMs = id === core.leader ? core.state.lastLeaderContactMs : -Infinity;
    const heardMs = Math.max(toldMs, ledMs, core.progressOf(id)?.lastActiveMs ?? -Infinity);
    return Math.max(0, Math.round(runtime.now() - heardMs));
  }

  /** Returns the recorder with all seconds that have passed, even if there was no turn since. */
  recorded(): Recorder {
    this.recorder.record(this.#parts.runtime.now());
    return this.recorder;
  }

  #followQuarantine(): void {
    const { id, core, registry } = this.#parts;
    this.#quarantined = core.quarantined;
    const text = core.quarantined
      ? 'is in quarantine: it cannot be the leader or serve requests'
      : 'has left its quarantine';
    this.events.add(
      'node',
      `node ${id} ${registry.removal === null ? text : 'was removed from the cluster'}`,
    );
  }
}

function votersOf({ config }: Pick<RaftCore, 'config'>): string {
  const { voters, outgoing, learners } = config;
  if (outgoing.length > 0)
    return `the voters are being changed from ${outgoing.join(', ')} to ${voters.join(', ')}`;
  return `the voters are ${voters.join(', ')}${learners.length === 0 ? '' : `, and the learners are ${learners.join(', ')}`}`;
}

/** Findings that a summary already contains in another form. */
const KNOWN_OTHERWISE: readonly string[] = ['LEADS', 'FOLLOWS'];

/** Returns the current figures of a node, and forgets the durations of its writes so far. */
function measureNode(node: DescribedNode): Measured {
  const { admission, applier, core, health, pipeline, reads, space, state } = node;
  return {
    writes: state.frames,
    commit: pipeline.proposals.latency.recent.drain(),
    sync: health.sync.recent.drain(),
    waitingBytes: admission.uncommittedBytes + reads.asideBytes,
    behind: core.commitIndex - applier.applied,
    commitIndex: core.commitIndex,
    lastIndex: core.lastIndex,
    diskFreeBytes: space.freeBytes,
  };
}
