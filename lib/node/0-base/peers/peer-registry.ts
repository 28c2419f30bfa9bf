import { type ClusterLabel, compareLabels, labelText } from '../../../../protocol/cluster-label.ts';
import { CordwoodError, type ErrorCode } from '../../../../protocol/errors.ts';
import {
  type PeerIntroduction,
  type PeerRefusal,
  STANDARD_PEER_FEATURES,
} from '../../../../protocol/peer/peer-handshake.ts';
import { isMember } from '../../../core/quorum.ts';
import type { Config, Index, Member, NodeId } from '../../../core/types.ts';
import { covers } from '../../../machine/features.ts';
import { isBeforeOldestPeer, OLDEST_PEER_RELEASE } from '../../../util/version.ts';
import type { Logger } from '../../../util/logger.ts';
import type { Runtime } from '../../../util/runtime.ts';

/** Remembers which data directory this node has met under each id. Survives restarts. */
export interface PeerMemory {
  /** See `PeerFile.isComplete`. */
  readonly isComplete?: boolean;
  /** Describes damage to the memory, which has forgotten the nodes met before. Null or absent if there is none. */
  readonly damage?: string | null;
  /** All nodes met, by id. */
  readonly known: readonly (readonly [id: NodeId, incarnation: string])[];
  incarnationOf(id: NodeId): string | undefined;
  /** Stores the directory. Returns when this is durable; throws if the disk fails. */
  remember(id: NodeId, incarnation: string): void;
  /** See `PeerFile.suspendWrites`. */
  suspendWrites?(): boolean;
  resumeWrites?(): void;
}

/** The facts that a peer states about itself and on which this node relies. */
interface PeerFacts {
  readonly leaseMs: number;
  readonly priority: number;
  readonly features: readonly string[];
  readonly release: string | undefined;
}

/**
 * Overrides the members' addresses in the configuration. Replicas have a locator, because their addresses
 * change without an operator.
 */
export interface MemberLocator {
  /** Where to dial a member; null: nowhere. */
  addressOf(member: Member): string | null;
  /** Called when a peer that has dialled this node names its address. */
  heardFrom(id: NodeId, peerAddress: string): void;
  /** Whether a member has stopped on purpose, so that its absence is no reason for a warning. */
  isExcused(id: NodeId): boolean;
}

interface RegistryOptions {
  readonly id: NodeId;
  readonly cluster: ClusterLabel;
  readonly memory: PeerMemory;
  readonly logger: Logger;
  readonly runtime: Runtime;
  /**
   * Whether the node started with an empty log and the members have not agreed on its directory since. If another node
   * then knows its id by another directory, this node has forgotten something.
   */
  readonly isFresh: () => boolean;
  /** Whether something has been committed while this node ran. */
  readonly hasServed: () => boolean;
  /** How long this node stays connected to a removed member, so that the member learns of its removal. */
  readonly graceMs: number;
  /** Whether the configuration that the registry uses is known to be committed. */
  readonly isCommitted: () => boolean;
  /** Called when peers have made clear that this node must not take part. */
  readonly onEvicted: () => void;
}

/** Why this node must not take part any more. */
interface Eviction {
  readonly code: ErrorCode;
  readonly message: string;
}

/**
 * Stored as the directory of this node's own id when the node has learned that its current directory is not the
 * right one.
 */
const ANOTHER = 'another';

/** No configuration has more members than this, so any peer beyond that is not a member of a newer one. */
const MAX_UNKNOWN_PEERS = 64;

/** A peer that is not a member in this node's configuration, but may be one in the valid configuration. */
interface UnknownPeer {
  readonly member: Member;
  readonly configIndex: Index;
}

/** A member that may have moved. This node tries its announced address and its known address in turn. */
interface Moved extends UnknownPeer {
  readonly sinceMs: number;
}

/**
 * Decides which peers this node talks to, and at which addresses: the members of the configuration in force, those just
 * removed for a little longer, and members of configurations that have not arrived yet.
 *
 * It refuses a peer whose data directory is not the one known for its id, because a node that lost its directory has
 * forgotten votes and entries that others counted. Two voters are a majority of three. If one of them has forgotten, they
 * may elect a leader that lacks committed entries.
 */
export class PeerRegistry {
  /** Peers whose control lane is up. */
  readonly connected: Set<NodeId> = new Set();
  /** The configuration that the registry uses. It may be ahead of the core's for a moment, or throughout a quarantine. */
  config: Config;
  configIndex: Index;
  /** Set before `open`. Null: the members are where the configuration says. */
  locator: MemberLocator | null = null;
  readonly #options: RegistryOptions;
  readonly #facts = new Map<NodeId, PeerFacts>();
  readonly #unknownPeers = new Map<NodeId, UnknownPeer>();
  readonly #leaving = new Map<NodeId, Member>();
  readonly #moved = new Map<NodeId, Moved>();
  #connect: (members: readonly Member[]) => void = () => undefined;
  #peers: readonly Member[] = [];
  #eviction: Eviction | null = null;

  constructor(options: RegistryOptions, config: Config, configIndex: Index) {
    this.#options = options;
    this.config = config;
    this.configIndex = configIndex;
  }

  /** The nodes that the transport has links to. These include members that have just been removed. */
  get peers(): readonly Member[] {
    return this.#peers;
  }

  /** Begins to connect. `connect` is called whenever the peers change. */
  open(connect: (members: readonly Member[]) => void): void {
    if (this.#options.memory.incarnationOf(this.#options.id) === ANOTHER)
      this.evict({
        code: 'INCARNATION_CHANGED',
        message: this.#replacedMessage('this was detected at an earlier startup'),
      });
    this.#connect = connect;
    this.#update();
  }

  /** Called when the `locator` has other addresses than before. */
  reconnect(): void {
    this.#update();
  }

  /** Set once peers have made clear that this node must not take part. */
  get eviction(): Eviction | null {
    return this.#eviction;
  }

  /** If the cluster has removed this node, the message that says so; otherwise null. */
  get removal(): string | null {
    return this.#eviction?.code === 'NODE_REMOVED' ? this.#eviction.message : null;
  }

  /** Returns the data directory that this node has met under `id`; undefined if it has met none. */
  incarnationOf(id: NodeId): string | undefined {
    return this.#options.memory.incarnationOf(id);
  }

  factsOf(id: NodeId): PeerFacts | undefined {
    return this.#facts.get(id);
  }

  /** Whether a peer has named `feature` in its handshake. One that has not would treat its frames as errors. */
  supports(id: NodeId, feature: string): boolean {
    return covers(this.#facts.get(id)?.features ?? [], feature);
  }

  /** Called when the configuration in force has changed (also back, when its entry was replaced). */
  follow(config: Config, configIndex: Index): void {
    for (const member of this.config.members) {
      if (!config.members.some(({ id }) => id === member.id)) this.#letGo(member);
    }
    this.config = config;
    this.configIndex = configIndex;
    for (const known of [this.#unknownPeers, this.#moved])
      for (const [id, { configIndex: until }] of known) if (until <= configIndex) known.delete(id);
    for (const { id } of config.members) this.#leaving.delete(id);
    this.#update();
  }

  /** Decides whether to accept a peer that has introduced itself. An accepted peer is connected when this returns. */
  judge(other: PeerIntroduction): PeerRefusal | null {
    if (this.#eviction !== null) {
      // Do not use this node's own reason as the code: the peer would apply it to itself.
      return {
        code: 'UNKNOWN_PEER',
        message: `node ${this.#options.id} no longer participates in the cluster`,
      };
    }
    const refusal =
      this.#judgeIncarnation(other) ??
      this.#judgeCluster(other) ??
      this.#judgeMembership(other) ??
      tooOld(other) ??
      lacksFeatures(this.config, other.from, other.features);
    if (refusal !== null) return refusal;
    try {
      if (this.#options.memory.incarnationOf(other.from) === undefined) {
        this.#options.memory.remember(other.from, other.incarnation);
      }
    } catch (cause) {
      // This node could not recognise a peer that it cannot record, so it refuses the peer until the disk works.
      this.#options.logger.error(
        { err: cause, peer: other.from },
        "cannot store the ID of a peer's data directory",
      );
      return {
        code: 'DISK_FULL',
        message: `node ${this.#options.id} cannot write the identity of node ${other.from} to its disk`,
      };
    }
    if (this.locator === null) this.#noteAddress(other);
    // Learn addresses only from an incoming hello: if a dialled peer has answered, the dialled address works,
    // whatever address the peer states.
    else if ('lane' in other && other.peerAddress !== undefined)
      this.locator.heardFrom(other.from, other.peerAddress);
    const { leaseMs = 0, priority = 0, features, release } = other;
    this.#facts.set(other.from, { leaseMs, priority, features, release });
    return null;
  }

  /**
   * Returns the refusal for a peer whose introduction names another cluster. A cluster that was restored or recovered
   * has an id that no list of addresses gives. So a member that lost its directory comes back as a node of a new
   * cluster at these addresses, and two such members would elect each other and serve it. The peer must learn that its
   * directory is not the known one.
   */
  judgeForeigner(other: PeerIntroduction): PeerRefusal | null {
    const { from, configIndex = 0 } = other;
    const refusal = this.#judgeIncarnation(other);
    if (refusal !== null || !this.#options.isFresh() || configIndex === 0) return refusal;
    // This node may also be the one that has lost its directory. If it began its cluster alone, it never
    // contacts another node, so make it contact this peer now.
    if (!isMember(this.config, from)) this.#admitUnknownPeer(other);
    return null;
  }

  /** Called when a peer has refused this node. After some reasons, the node must never take part again. */
  turnedAway(peer: NodeId, code: string, message: string): void {
    if (code === 'INCARNATION_CHANGED') {
      const why = `node ${peer}: ${message}`;
      // Other nodes may not have met the old directory, and would accept this node's vote. But a single peer that is
      // wrong must not silence a node with which the cluster has already worked.
      if (!this.#options.isFresh()) {
        this.#options.logger.error({ peer, code }, supersededMessage(this.#options.id, why));
        return;
      }
      this.evict({ code, message: this.#replacedMessage(why) });
      this.#rememberToKeepQuiet();
    } else if (code === 'NODE_REMOVED') {
      this.#evictAsRemoved();
    } else {
      this.#options.logger.warn({ peer, code }, `node ${peer} refuses this node's connection: ${message}`);
    }
  }

  #replacedMessage(why: string): string {
    const { id, hasServed } = this.#options;
    return replacedMessage(id, why, hasServed());
  }

  /**
   * Records that another directory belongs to this node's id, because the node may not learn that in time at its
   * next start. A node that had begun its cluster alone would then elect itself again and serve clients, as a second
   * cluster beside the first.
   */
  #rememberToKeepQuiet(): void {
    const { id, logger, memory } = this.#options;
    try {
      memory.remember(id, ANOTHER);
      memory.resumeWrites?.();
    } catch (cause) {
      logger.error({ err: cause }, 'cannot store the record that excludes this node from the cluster');
    }
  }

  /**
   * Ends all connections, so that no votes, appends or campaigns of this node reach another one. The node
   * also stops serving, even if it considers itself the whole cluster. This is logged once.
   */
  evict(eviction: Eviction): void {
    if (this.#eviction !== null) return;
    this.#eviction = eviction;
    this.#options.onEvicted();
    this.#options.logger.error({ code: eviction.code }, eviction.message);
    this.#update();
  }

  /** Returns why a node must not be added under `id` with this incarnation; null if there is no objection. */
  objectionTo(id: NodeId, incarnation: string): CordwoodError | null {
    if (this.config.retired?.includes(id) === true) {
      return new CordwoodError('ID_RETIRED', `node ${id} was removed from the cluster: use a new ID`);
    }
    const known = this.#knownIncarnation(id);
    if (known === undefined || known === incarnation) return null;
    return new CordwoodError(
      'INCARNATION_CHANGED',
      `node ${id} is registered with another data directory (${known}): start it with that directory, or use a new ID`,
    );
  }

  #judgeIncarnation(other: PeerIntroduction): PeerRefusal | null {
    const known = this.#knownIncarnation(other.from);
    if (known === undefined || known === other.incarnation) return null;
    return {
      code: 'INCARNATION_CHANGED',
      message:
        `node ${other.from} connected with the data directory ${other.incarnation}, but ` +
        `is registered with ${known}: it gets no votes and no log entries. Start it with ` +
        'its old directory. If that directory is lost and a majority is intact, remove ' +
        'the node and add it under a new ID; without a majority use cordwood recover',
    };
  }

  /** A peer without an identity is accepted, because it learns the identity from this cluster's log. */
  #judgeCluster(other: PeerIntroduction): PeerRefusal | null {
    const { cluster, id } = this.#options;
    if (compareLabels(cluster, other) !== 'other') return null;
    const message =
      `node ${other.from} belongs to cluster ${labelText(other)}, but node ${id} belongs to cluster ${labelText(cluster)}, ` +
      'which was created with the same settings: check the peer addresses and the data directories of both nodes';
    return { code: 'WRONG_CLUSTER', message };
  }

  #judgeMembership(other: PeerIntroduction): PeerRefusal | null {
    const { from, configIndex = 0 } = other;
    if (this.config.members.some(({ id }) => id === from)) return null;
    if (this.#isRemoved(from)) {
      return { code: 'NODE_REMOVED', message: `node ${from} was removed from the cluster` };
    }
    if (this.#mayBeMember(configIndex) && this.#admitUnknownPeer(other)) return null;
    return { code: 'UNKNOWN_PEER', message: `node ${from} is not a member of this cluster` };
  }

  /**
   * Whether `id` may be a member in another configuration than this node's: a newer one, or any while this one is
   * uncommitted. Counter-example if indexes alone decided: 1 leads {1, 2, 3} and is cut off with a long tail of
   * entries, the last of them a configuration. The others replace 3 by 4, at a lower index. Then 4 leads and 2 dies.
   * Now 4 needs the vote of 1, but 1 would refuse it, although only 4 can tell 1 that its configuration is void. A node
   * that the uncommitted configuration removes must not be refused, either: perhaps only 1 has the entry that removes
   * 4, while only 4 has the entries committed since, and needs the vote of 1.
   */
  #mayBeMember(configIndex: Index): boolean {
    return configIndex > this.configIndex || !this.#options.isCommitted();
  }

  /**
   * Returns the directory that is known for `id`. The configuration takes precedence over this node's memory, because a
   * leader has checked the directory before it was added to the configuration.
   */
  #knownIncarnation(id: NodeId): string | undefined {
    const member = this.config.members.find((m) => m.id === id);
    return member?.incarnation ?? this.#options.memory.incarnationOf(id);
  }

  /**
   * Whether `id` was removed and is no longer needed. The removal may be certain earlier. But until it is committed,
   * nodes that do not know of it may need the removed node's vote, and that node may be the only one that can tell
   * them.
   */
  #isRemoved(id: NodeId): boolean {
    return this.config.retired?.includes(id) === true && this.#options.isCommitted();
  }

  /**
   * Bars this node if it was removed. If its removal is not settled yet, the others tell the node when it comes back to
   * them later.
   */
  #noticeRemoval(): void {
    const { id } = this.#options;
    if (isMember(this.config, id) || !this.#isRemoved(id)) return;
    this.#evictAsRemoved();
  }

  #evictAsRemoved(): void {
    const { id } = this.#options;
    const isReplica = this.locator !== null;
    this.evict({ code: 'NODE_REMOVED', message: isReplica ? removedReplicaMessage(id) : removedMessage(id) });
  }

  /**
   * Connects to a peer that is not a member here. Returns false if the peer does not name its address, or if there are
   * too many.
   */
  #admitUnknownPeer({ from, peerAddress, configIndex = 0 }: PeerIntroduction): boolean {
    const hasRoom = this.#unknownPeers.has(from) || this.#unknownPeers.size < MAX_UNKNOWN_PEERS;
    if (peerAddress === undefined || !hasRoom) return false;
    this.#unknownPeers.set(from, { member: { id: from, peerAddress }, configIndex });
    this.#update();
    return true;
  }

  /**
   * Records that a member may have moved. If it moved while this node was away, this node knows only its old address:
   * the member leads and gets no answer, and a majority that is up elects no leader. So this node accepts the new
   * address if the member knows a newer configuration. But perhaps only the member itself can be reached there, so the
   * old address is tried again, too.
   */
  #noteAddress({ from, peerAddress, configIndex = 0 }: PeerIntroduction): void {
    const member = this.config.members.find(({ id }) => id === from);
    if (member === undefined || peerAddress === undefined || peerAddress === member.peerAddress) return;
    if (configIndex <= this.configIndex || this.connected.has(from)) return;
    const { graceMs, runtime } = this.#options;
    const tried = this.#moved.get(from);
    const sinceMs = runtime.now();
    if (tried !== undefined && sinceMs - tried.sinceMs < graceMs) return;
    const isOld = tried === undefined || tried.member.peerAddress === member.peerAddress;
    const next = isOld ? peerAddress : member.peerAddress;
    this.#moved.set(from, { member: { ...member, peerAddress: next }, configIndex, sinceMs });
    this.#update();
  }

  /** Keeps the connection to a removed member for a moment. Nothing depends on whether this works. */
  #letGo(member: Member): void {
    this.#leaving.set(member.id, member);
    this.#options.runtime.timer(
      this.#options.graceMs,
      () => {
        if (this.#leaving.get(member.id) !== member) return;
        this.#leaving.delete(member.id);
        if (member.id === this.#options.id) this.#noticeRemoval();
        this.#update();
      },
      true,
    );
  }

  #update(): void {
    const wanted = new Map<NodeId, Member>();
    if (this.#eviction === null) {
      const want = (member: Member): void => {
        const peerAddress = this.locator === null ? member.peerAddress : this.locator.addressOf(member);
        if (peerAddress !== null) wanted.set(member.id, { ...member, peerAddress });
      };
      for (const member of this.#leaving.values()) want(member);
      for (const [id, { member }] of this.#unknownPeers) wanted.set(id, member);
      for (const member of this.config.members) want(this.#moved.get(member.id)?.member ?? member);
      wanted.delete(this.#options.id);
    }
    this.#peers = [...wanted.values()];
    this.#connect(this.#peers);
  }
}

/** Identifies the messages of a node about its own refused directory, which include their advice. */
export const BY_ANOTHER_DIRECTORY = 'by another data directory';

/**
 * Returns the message of a node whose directory is not the one that the others know, with advice for its operator.
 *
 * @param hasServed whether the node has taken part in decisions since it started with its empty directory
 */
function replacedMessage(id: NodeId, why: string, hasServed: boolean): string {
  const what =
    `the cluster knows node ${id} ${BY_ANOTHER_DIRECTORY}: this directory ` +
    'lacks the votes and log entries that the node acknowledged before. ';
  // Nodes that know the old directory would have refused this one. So the nodes with which it made decisions had lost
  // theirs, too.
  const way = hasServed
    ? 'Nodes with empty directories have begun a new cluster beside the old data, and what ' +
      'was written since is in their directories only. Nothing is deleted. Stop all nodes and ' +
      'keep all directories; if the old ones are permanently lost, cordwood recover builds ' +
      'one cluster from the remaining directories (docs/recovery.md, “Two histories”)'
    : 'Start the node with its old directory. If that directory is lost and a majority of the nodes ' +
      'is intact, replace the node. For a server, start it with --id auto and an empty directory, ' +
      `and run: cordwood member replace ${id}. In a program, start it with a new id, join: true and ` +
      `an empty directory, and call client.admin.replace(${id}) on another node. ` +
      'Without a majority use cordwood recover (docs/recovery.md, “Quorum lost”)';
  return `${what}${way}. ${firstSentence(why)}`;
}

/**
 * Returns the message of a node with data whose directory is not the one that a peer knows. It has forgotten
 * nothing: the cluster has continued without it.
 */
function supersededMessage(id: NodeId, why: string): string {
  return (
    `the cluster knows node ${id} ${BY_ANOTHER_DIRECTORY}, and refuses this directory. If the ` +
    'cluster was restored or recovered since, this directory belongs to the old cluster: stop ' +
    'this node. Otherwise, nodes with empty directories have begun a new cluster beside the old ' +
    'data: stop all nodes and keep all directories (docs/recovery.md, “Two histories”). ' +
    firstSentence(why)
  );
}

/**
 * Quotes only the first sentence of a peer's refusal. The rest is the peer's own advice, which concerns the
 * cluster without this node.
 */
function firstSentence(why: string): string {
  return `(${why.split('. ', 1)[0]})`;
}

/** The advice for a removed replica, which sets its directory aside and obtains a new ID automatically. */
export const RESTART_REPLICA = 'Restart this replica: it joins as a new node';

/** Returns the message of a removed replica about itself. */
export function removedReplicaMessage(id: NodeId): string {
  return `the cluster has removed node ${id}, as it does after a long absence. ${RESTART_REPLICA}`;
}

/** Returns the message of a removed node with a fixed ID about itself. */
function removedMessage(id: NodeId): string {
  return (
    `node ${id} was removed from the cluster and no longer participates. Stop it; to use the ` +
    'host again, start a node with an empty directory, an ID never used before, and --join'
  );
}

function tooOld({ from, features, release }: PeerIntroduction): PeerRefusal | null {
  const hasStandard = STANDARD_PEER_FEATURES.every((feature) => features.includes(feature));
  if (hasStandard && !isBeforeOldestPeer(release)) return null;
  const message =
    `node ${from} runs a version before ${OLDEST_PEER_RELEASE}, from which a rolling upgrade is not possible: ` +
    'stop all nodes, and then start them with the new version. The data is kept';
  return { code: 'INCOMPATIBLE_VERSION', message };
}

/** Returns why node `id` must not take part; null if it has all active features. */
export function lacksFeatures(
  { features = [] }: Config,
  id: NodeId,
  supported: readonly string[],
): (PeerRefusal & { readonly code: 'INCOMPATIBLE_VERSION' }) | null {
  const missing = features.filter((feature) => !covers(supported, feature));
  if (missing.length === 0) return null;
  const message =
    `the cluster uses ${missing.join(', ')}, which node ${id} does not ` +
    `support: start node ${id} with the same version as the others`;
  return { code: 'INCOMPATIBLE_VERSION', message };
}

/**
 * Refuses data that this program would apply by other rules than the other replicas do.
 *
 * @throws CordwoodError `INCOMPATIBLE_VERSION`
 */
export function mustKnowFeatures({ features = [] }: Config, supported: readonly string[]): void {
  const missing = features.filter((feature) => !covers(supported, feature));
  if (missing.length === 0) return;
  const message =
    `the cluster uses ${missing.join(', ')}, which this program does not ` +
    'support: start the node with the version that the other nodes run';
  throw new CordwoodError('INCOMPATIBLE_VERSION', message);
}
