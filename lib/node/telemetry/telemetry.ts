import type { EventKind, NodeEvent, NodeSummary } from '../../../protocol/peer/peer-summary.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { DescribedNode } from '../status/described-node.ts';
import type { NodeView } from '../status/node-view.ts';
import type { MembersView } from '../status/status.ts';
import { type Measured, Recorder } from './recorder.ts';
import {
  KnownNodes,
  type KnownNodesParts,
  type KnownSummary,
  SUMMARY_EVERY_MS,
  SummarySender,
} from './summaries.ts';

type ViewedNode = DescribedNode & KnownNodesParts & { readonly view: NodeView };

/** Another node, as this one knows it. */
interface KnownNode {
  /** The node's latest description of itself; null if there is no recent one. */
  readonly summary: NodeSummary | null;
  /** How many committed entries the node had not applied according to its latest summary; null if that is not known. */
  readonly behind: number | null;
  /** How long ago this node last received anything from it; null if it never did. */
  readonly heardMs: number | null;
}

/**
 * All that a node knows about the cluster without asking: its own state, the summaries of the others, recent events,
 * and the figures of the last minutes.
 */
export class Telemetry {
  readonly events: EventLog;
  readonly recorder: Recorder;
  readonly known: KnownNodes;
  readonly sender: SummarySender;
  /** When the certificate for clients expires. Set by the server in front of the node. */
  clientCertificateUntil: () => number | undefined = () => undefined;
  readonly #parts: ViewedNode;
  readonly #startedAt: number;
  readonly #heardMs = new Map<NodeId, number>();
  #leader: NodeId = 0;
  #voters = '';
  #quarantined = false;
  #isLow = false;

  constructor(parts: ViewedNode) {
    const { id, core, runtime } = parts;
    this.#parts = parts;
    this.events = new EventLog(runtime);
    this.recorder = new Recorder(runtime, () => measureNode(parts));
    this.known = new KnownNodes(parts);
    this.sender = new SummarySender({
      runtime,
      transport: parts.transport,
      events: this.events,
      summary: () => this.own(),
    });
    this.#startedAt = Math.round(runtime.wallNow());
    this.#voters = votersOf(core);
    this.events.add('restart', `node ${id} has started`);
  }

  /** The name of the cluster in its certificates; null without TLS. */
  get clusterName(): string | null {
    return this.#parts.environment.certificates?.current.cluster ?? null;
  }

  /** Called in each turn, so it must be cheap. */
  turn(nowMs: number): void {
    if (nowMs >= this.recorder.dueMs) this.recorder.record(nowMs);
    if (this.#parts.core.quarantined !== this.#quarantined) this.#followQuarantine();
    if (this.sender.isWatched) this.sender.turn(nowMs);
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

  /** @param isLow whether the disk is nearly full */
  followSpace(isLow: boolean): void {
    if (isLow === this.#isLow) return;
    this.#isLow = isLow;
    const text = isLow ? 'is nearly full' : 'has room again';
    this.events.add('node', `the disk of node ${this.#parts.id} ${text}`);
  }

  /** Called when `peer` has sent something that does not concern the log. */
  heard(peer: NodeId): void {
    this.#heardMs.set(peer, this.#parts.runtime.now());
  }

  /** Called when the control lane to `peer` has been connected or lost. */
  reached(peer: NodeId, isReached: boolean): void {
    const { id } = this.#parts;
    this.heard(peer);
    this.events.add('connection', `node ${id} has ${isReached ? 'reached' : 'lost'} node ${peer}`, peer);
    if (isReached) return;
    this.known.lost(peer);
    this.sender.lost(peer);
  }

  members(): MembersView {
    return this.#parts.view.members();
  }

  /** Describes this node for other nodes, and for people who look at the cluster. */
  own(): NodeSummary {
    const { environment, log, view } = this.#parts;
    const status = view.status();
    const syncMs = this.recorder.figure('syncMs');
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
      clientAddress: status.clientAddress,
      connected: status.peers.filter(({ connected }) => connected).map(({ id }) => id),
      diskFreeBytes: status.diskFreeBytes,
      diskUsedBytes: status.logBytes + log.stats.snapshotBytes,
      syncUs: Number.isNaN(syncMs) ? 0 : Math.max(1, Math.round(syncMs * 1000)),
      version: status.version,
      certificateUntil: certificatesUntil.length === 0 ? 0 : Math.round(Math.min(...certificatesUntil)),
      startedAt: this.#startedAt,
      quarantine: status.quarantine ?? '',
      findings: view
        .explain()
        .findings.filter(({ code }) => !KNOWN_OTHERWISE.includes(code))
        .map(({ code, topic, severity, message, peer }) => ({ code, topic, severity, message, peer })),
    };
  }

  /** Records the seconds that have passed, even if there was no turn since. Call it before you read the recorder. */
  catchUp(): void {
    this.recorder.record(this.#parts.runtime.now());
  }

  /** Returns what is known about another node. */
  of(id: NodeId): KnownNode {
    const { core, runtime } = this.#parts;
    const now = runtime.now();
    const known = this.known.of(id);
    const toldMs = Math.max(known?.atMs ?? -Infinity, this.#heardMs.get(id) ?? -Infinity);
    // The core also starts this time for a node that has never answered.
    const heardMs =
      toldMs === -Infinity
        ? toldMs
        : Math.max(
            toldMs,
            core.progressOf(id)?.lastActiveMs ?? -Infinity,
            id === core.leader ? core.state.lastLeaderContactMs : -Infinity,
          );
    return {
      summary: known?.summary ?? null,
      behind: known === undefined ? null : this.#behind(known, now),
      heardMs: heardMs === -Infinity ? null : Math.max(0, Math.round(now - heardMs)),
    };
  }

  /**
   * Compares a summary with what was committed when it arrived. If there has been time for another summary since, it is
   * compared with what is committed now, because that node has applied nothing more.
   */
  #behind({ atMs, commitIndex, summary }: KnownSummary, now: number): number {
    const isNew = now - atMs < 2 * SUMMARY_EVERY_MS;
    return Math.max(0, (isNew ? commitIndex : this.#parts.core.commitIndex) - summary.appliedIndex);
  }

  close(): void {
    this.sender.close();
  }

  #followQuarantine(): void {
    const { id, core } = this.#parts;
    this.#quarantined = core.quarantined;
    const text = core.quarantined
      ? 'is in quarantine: it neither votes nor serves'
      : 'has left its quarantine';
    this.events.add('node', `node ${id} ${text}`);
  }
}

function votersOf({ config }: Pick<RaftCore, 'config'>): string {
  const { voters, outgoing, learners } = config;
  if (outgoing.length > 0)
    return `the voters are being changed from ${outgoing.join(', ')} to ${voters.join(', ')}`;
  return `the voters are ${voters.join(', ')}${learners.length === 0 ? '' : `, the learners ${learners.join(', ')}`}`;
}

/** Findings that a summary already contains in another form. */
const KNOWN_OTHERWISE: readonly string[] = ['LEADS', 'FOLLOWS'];

/** Returns the current figures of a node, and forgets the durations of its writes so far. */
function measureNode(node: DescribedNode): Measured {
  const { admission, applier, core, health, pipeline, reads, space, state } = node;
  return {
    writes: state.frames,
    commit: pipeline.proposals.latency.recent.take(),
    sync: health.sync.recent.take(),
    waitingBytes: admission.uncommittedBytes + reads.asideBytes,
    behind: core.commitIndex - applier.applied,
    commitIndex: core.commitIndex,
    lastIndex: core.lastIndex,
    diskFreeBytes: space.freeBytes,
  };
}

/** Number of events kept of each kind. A kind that floods the log thus does not push out the others. */
const KEPT = 30;
/** If an event is repeated within this time, it is counted and not listed again. */
const REPEAT_MS = 60_000;
const REPEATED: readonly EventKind[] = ['connection', 'refusal', 'login', 'reload'];

/** Remembers the recent events of a node, for people who ask later. */
export class EventLog {
  readonly #runtime: Pick<Runtime, 'wallNow'>;
  readonly #events = new Map<EventKind, NodeEvent[]>();
  #version = 0;

  constructor(runtime: Pick<Runtime, 'wallNow'>) {
    this.#runtime = runtime;
  }

  /** Increases with each change. */
  get version(): number {
    return this.#version;
  }

  /** @param about the other node that the event concerns, if there is one */
  add(kind: EventKind, text: string, about?: NodeId): void {
    this.#version++;
    const time = Math.round(this.#runtime.wallNow());
    let events = this.#events.get(kind);
    if (events === undefined) this.#events.set(kind, (events = []));
    const at = REPEATED.includes(kind) ? events.findLastIndex((event) => event.text === text) : -1;
    const [repeated] = at !== -1 && time - events[at]!.time < REPEAT_MS ? events.splice(at, 1) : [];
    events.push({ time, kind, text, about, times: 1 + (repeated?.times ?? 0) });
    if (events.length > KEPT) events.shift();
  }

  /** Returns the remembered events, oldest first. */
  list(): NodeEvent[] {
    return [...this.#events.values()].flat().sort((a, b) => a.time - b.time);
  }
}
