import type { ErrorCode } from '../../../protocol/errors.ts';
import { isVoter } from '../../core/quorum.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Config, Index, NodeId, Role, Term } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Applier } from '../loop/applier.ts';
import type { ResolvedOptions } from '../options/options.ts';
import { shownConfig } from '../members/shown-config.ts';
import type { Barred } from '../peers/peer-registry.ts';
import type { Quarantine } from '../guards/quarantine.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import type { SpaceGuard } from '../guards/space-guard.ts';
import type { TurnLoop } from '../loop/turn-loop.ts';
import type { LeaderInfo } from '../members/leader-watch.ts';
import { VERSION } from '../../version.ts';

export interface PeerStatus {
  readonly id: NodeId;
  readonly peerAddress: string;
  readonly clientAddress: string | null;
  readonly connected: boolean;
  /** Highest index known to be durable on this peer; null unless this node leads. */
  readonly match: Index | null;
  readonly voter: boolean;
}

/** The current state of a node. An index is a position in the log, counted from 1. */
export interface NodeStatus {
  readonly id: NodeId;
  readonly clusterId: string;
  readonly role: Role;
  readonly term: Term;
  /** The leader; null if this node knows of none. */
  readonly leader: NodeId | null;
  /** Why this node knows of no leader; null if it knows one. */
  readonly whyNoLeader?: string | null | undefined;
  /** Client address of the leader, if known. */
  readonly leaderAddress: string | null;
  readonly clientAddress: string;
  /** Last index in this node's log. */
  readonly lastIndex: Index;
  /** Last index that a majority has on disk, as far as this node knows. */
  readonly commitIndex: Index;
  /** Last index that this node's machine has applied. */
  readonly appliedIndex: Index;
  /** Last index that this node has on disk. */
  readonly durableIndex: Index;
  /** First index in this node's log. Earlier entries are in the snapshot only. */
  readonly firstIndex: Index;
  /** Last index that the newest snapshot covers; 0 if there is no snapshot. */
  readonly snapshotIndex: Index;
  /** Size of the log on disk. */
  readonly logBytes: number;
  /** Number of clients that the cluster remembers. */
  readonly sessions: number;
  /** The members, as this node knows them. */
  readonly config: Config;
  readonly peers: readonly PeerStatus[];
  /** Name of the state machine. */
  readonly machine: string;
  /** Version of this package, not of the machine. */
  readonly version: string;
  readonly uptimeMs: number;
  /** Set while the node may neither vote nor serve: its log is damaged, its place was taken, or it was removed. */
  readonly quarantine: string | null;
  /** The reason for `quarantine` as a code for programs: `LOG_DAMAGED`, `INCARNATION_CHANGED`, `NODE_REMOVED`. */
  readonly quarantineCode: ErrorCode | null;
  /** Free bytes on the disk of the data directory; 0 while unknown. */
  readonly diskFreeBytes: number;
  /** Disk space is so low that this node accepts no writes and should not lead. */
  readonly diskLow: boolean;
  /**
   * Disk space is so low that this node, as a follower, accepts no more entries: requests to it may wait until there is
   * space.
   */
  readonly diskFull: boolean;
  /**
   * Why the log grows and no snapshot shortens it; null if nothing is wrong. Nodes of older versions do not report it.
   */
  readonly snapshotTrouble?: string | null | undefined;
}

export interface StatusParts {
  readonly core: RaftCore;
  readonly options: Pick<ResolvedOptions, 'id' | 'clientAddress'>;
  readonly transport: Transport;
  readonly state: ReplicatedState;
  readonly applier: Applier;
  readonly log: LogStore;
  readonly loop: TurnLoop;
  readonly quarantine: Quarantine;
  readonly space: SpaceGuard;
  readonly snapshots: Snapshots;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
}

/** Returns what `cordwood status` and the status request show. */
export function statusOf(
  parts: StatusParts,
  clusterId: string,
  leader: LeaderInfo | null,
  uptimeMs: number,
  barred: Barred | null,
): NodeStatus {
  const { core, options, transport, state, applier, log, quarantine, space, connected } = parts;
  parts.loop.pollLog();
  return {
    id: options.id,
    clusterId,
    role: core.role,
    term: core.term,
    leader: leader?.id ?? null,
    leaderAddress: leader !== null && leader.address !== '' ? leader.address : null,
    clientAddress: options.clientAddress,
    lastIndex: core.lastIndex,
    commitIndex: core.commitIndex,
    appliedIndex: applier.applied,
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
        peerAddress: m.peerAddress,
        clientAddress: transport.clientAddress(m.id) ?? null,
        connected: connected.has(m.id),
        match: core.progressOf(m.id)?.match ?? null,
        voter: isVoter(core.config, m.id),
      })),
    machine: state.machine.name,
    version: VERSION,
    uptimeMs,
    quarantine: barred?.message ?? quarantine.reason,
    quarantineCode: barred?.code ?? (quarantine.reason === null ? null : 'LOG_DAMAGED'),
    diskFreeBytes: space.freeBytes,
    diskLow: space.low,
    diskFull: space.full,
    snapshotTrouble: parts.snapshots.trouble?.message ?? null,
  };
}
