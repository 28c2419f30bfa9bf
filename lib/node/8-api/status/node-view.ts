import { messageOf } from '../../../../protocol/errors.ts';
import { isVoter } from '../../../core/quorum.ts';
import { isRecord } from '../../../machine/features.ts';
import type { StateMachine } from '../../../machine/state-machine.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import { VERSION } from '../../../util/version.ts';
import { isChanging, shownConfig } from '../../4-serve-requests/members/config-change.ts';
import { quorumNow } from '../../4-serve-requests/members/quorum-view.ts';
import type { DescribedNode } from './described-node.ts';
import { catchUpBytesOf, explain, type Explanation, whyNoLeader } from './explain.ts';
import { keyMetricsOf } from './key-retention.ts';
import type { MembersView, MemberView, NodeMetrics, NodeStatus } from './status.ts';
import { labelOf } from '../../../../protocol/cluster-label.ts';

/**
 * Reports the state of a node: to the program that embeds it, to clients and to the `cordwood` command.
 *
 * `status` has the facts, and `explain` judges them. The metrics contain the status, and the summary for
 * other nodes (lib/node/8-api/telemetry) is made from both. They remain separate types because each is published,
 * in the API or on the wire. Only the report (report-sender.ts) reads the components directly: leaders decide
 * by it, so it is sent all the time, and must not cost a whole status.
 */
export class NodeView {
  readonly #node: DescribedNode;
  readonly #sources = new Set<() => readonly Finding[]>();

  constructor(node: DescribedNode) {
    this.#node = node;
  }

  /** Replicas that share a directory have names in the configuration. People need their addresses. */
  #shown(address: string): string {
    return this.#node.options.slot?.names?.describe(address) ?? address;
  }

  status(): NodeStatus {
    const { applier, core, log, loop, options, quarantine, snapshots, space, state, transport } = this.#node;
    const { eviction } = this.#node.registry;
    const { leader } = this.#node.leaderWatch;
    loop.pollLog();
    return {
      id: options.id,
      ...labelOf(this.#node.cluster),
      role: core.role,
      term: core.term,
      leader: leader?.id ?? null,
      leaderAddress: leader !== null && leader.address !== '' ? leader.address : null,
      clientAddress: options.clientAddress,
      lastIndex: core.lastIndex,
      commitIndex: core.commitIndex,
      appliedIndex: applier.applied,
      backlogMs: this.#node.backlog.ms,
      durableIndex: core.durableIndex,
      firstIndex: core.prevIndex + 1,
      snapshotIndex: log.snapshots.latest?.meta.index ?? 0,
      logBytes: log.stats.logBytes,
      sessions: state.sessionCount,
      config: shownConfig(core.config),
      peers: core.config.members
        .filter((m) => m.id !== options.id)
        .map((m) => ({
          id: m.id,
          peerAddress: this.#shown(m.peerAddress),
          clientAddress: transport.clientAddress(m.id) ?? null,
          connected: this.#node.registry.removal === null && this.#node.connected.has(m.id),
          match: core.progressOf(m.id)?.match ?? null,
          backlogMs: this.#node.peerBacklogs.of(m.id),
          voter: isVoter(core.config, m.id),
        })),
      machine: state.machine.name,
      version: VERSION,
      uptimeMs: loop.now - this.#node.startedMs,
      quarantine: eviction?.message ?? quarantine.reason,
      quarantineCode: eviction?.code ?? (quarantine.reason === null ? null : 'LOG_DAMAGED'),
      diskFreeBytes: space.freeBytes,
      diskLow: space.low,
      diskFull: space.full,
      snapshotTrouble: snapshots.trouble?.message ?? null,
      whyNoLeader: leader === null ? this.whyNoLeader() : null,
    };
  }

  /** Collects the figures that the parts of a node count anyway. Collecting takes some time, counting hardly any. */
  metrics(): NodeMetrics {
    const { log, state, admission, reads, pipeline, snapshots, health, waiters, wallClocks, memory } =
      this.#node;
    const certificate = this.#node.environment.certificates?.current;
    const { segments, snapshotBytes } = log.stats;
    const backup = this.#node.services.backupStatus();
    return {
      status: this.status(),
      queuedBytes: admission.uncommittedBytes + reads.asideBytes,
      saturated: admission.saturated,
      takers: waiters.count,
      idempotencyKeys: keyMetricsOf(state),
      leaderChanges: this.#node.leaderWatch.changes,
      segments,
      snapshotBytes,
      snapshots: snapshots.counts,
      sync: health.sync.counts(),
      commit: pipeline.proposals.latency.counts(),
      clockOffsets: wallClocks.offsets(),
      memory: memory.status,
      paging: state.pager.status,
      integrity: {
        verifiedMs: log.stats.verifiedMs ?? 0,
        ...this.#node.dataRepair.counts,
        repairedFiles:
          (log.recovery.repaired?.length ?? 0) +
          (this.#node.environment.repairedFiles?.() ?? 0) +
          snapshots.replacedFiles,
        ...this.#node.logRepair.counts,
        catchUpBytes: catchUpBytesOf(this.#node),
        answersDiffer: [...this.#node.answers.findings()].length > 0,
      },
      ...countsOf(state.machine),
      ...this.#node.services.metrics(),
      ...(backup && { backup }),
      ...(certificate && {
        certificateValidTo: certificate.validTo,
        certificateOverdueAt: certificate.overdueAt,
      }),
    };
  }

  /** Returns the members, as this node knows them. The leader's information is the most current. */
  members(): MembersView {
    const { cluster, core, liveness, loop, joiningNodes, options, registry, transport } = this.#node;
    loop.pollLog();
    const { config } = core;
    return {
      id: options.id,
      ...labelOf(cluster),
      leader: core.leader === 0 ? null : core.leader,
      configIndex: core.configIndex,
      changing: isChanging(core),
      members: config.members.map(({ id, peerAddress, incarnation, zone }): MemberView => {
        const own = id === options.id;
        return {
          id,
          kind: isVoter(config, id) ? 'voter' : 'learner',
          peerAddress: this.#shown(peerAddress),
          clientAddress: own ? options.clientAddress || null : (transport.clientAddress(id) ?? null),
          incarnation: incarnation ?? null,
          zone: zone ?? null,
          leader: id === core.leader,
          live: liveness.isLive(id),
          features: own ? options.features : (registry.factsOf(id)?.features ?? null),
          match: own ? core.durableIndex : (core.progressOf(id)?.match ?? null),
        };
      }),
      waiting: joiningNodes.waiting.map(({ id, peerAddress }) => ({
        id,
        peerAddress: this.#shown(peerAddress),
      })),
      retired: config.retired ?? [],
      features: (config.features ?? []).filter((feature) => !isRecord(feature)),
      quorum: quorumNow(this.#node),
    };
  }

  explain(): Explanation {
    return explain(this.#node, this.#added);
  }

  /** The findings of a running node. With `onlyCheap`, those that require reading its data are left out. */
  currentFindings(onlyCheap: boolean): readonly Finding[] {
    if (this.#node.failure !== null || this.#node.loop.stopped) return [];
    return this.explainSafely(onlyCheap).findings;
  }

  /** Like `explain`, for timers and peers: an error of the program's function becomes a finding. */
  explainSafely(onlyCheap = false): Explanation {
    return explain(this.#node, () => [...this.#sources].flatMap(findingsOrFailure), onlyCheap);
  }

  readonly #added = (): Finding[] => [...this.#sources].flatMap((source) => source());

  addFindings(source: () => readonly Finding[]): () => void {
    this.#sources.add(source);
    return () => this.#sources.delete(source);
  }

  /** Returns why calls that need a leader fail; null if there is one and this node reaches it. */
  whyNoLeader(): string | null {
    return whyNoLeader(this.#node);
  }
}

/** An error in the `counts` of a program's machine must not hide the state of its node. */
function countsOf(machine: StateMachine): Pick<NodeMetrics, 'machine' | 'machineError'> {
  try {
    return { machine: machine.counts?.() ?? {} };
  } catch (error) {
    return { machine: {}, machineError: messageOf(error) };
  }
}

/** The periodic check runs in a timer and in `close`, where an error of the program's function would crash it or keep the node open. */
function findingsOrFailure(source: () => readonly Finding[]): readonly Finding[] {
  try {
    return source();
  } catch (error) {
    return [warning('node', 'SETUP', `a function passed to addFindings has failed: ${messageOf(error)}`)];
  }
}
