import { formatAddress, isSameAddress, parseAddress } from '../../../protocol/address.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import type { PeerRefusal } from '../../../protocol/peer/peer-handshake.ts';
import type { NodeId } from '../../core/types.ts';
import type { DataDirectory } from '../../log/directory/data-directory.ts';
import { createTcpTransport, type TcpTransport } from '../../transport/tcp-transport.ts';
import type { PeerTls } from '../../transport/tls/peer-tls.ts';
import type { TcpTransportOptions } from '../../transport/transport-options.ts';
import type { PeerPolicy, TransportEvents } from '../../transport/transport.ts';
import { shellCommand } from '../../util/text.ts';
import { announce } from '../0-base/peers/joining-nodes.ts';
import { announcedFeatures } from '../4-serve-requests/members/activation.ts';
import { listenEverywhere } from '../0-base/options/listen-place.ts';
import type { ResolvedOptions } from '../0-base/options/options.ts';
import { isSameList, listText } from '../8-api/status/cluster-list.ts';
import { ASK_TIMEOUT_MS, type Introduce, withinCluster } from '../0-base/peers/introduce.ts';

export interface ConnectPeersOptions {
  readonly directory: Pick<DataDirectory, 'identity' | 'isNew' | 'peers'>;
  readonly resolved: ResolvedOptions;
  readonly introduce: Introduce;
  /** Whether the options set the address to listen on. */
  readonly isPlaceGiven: boolean;
  /** Encrypts connections with the other nodes. Absent if they are plain. */
  readonly tls?: PeerTls | undefined;
  /** Aborted when the node is closed. */
  readonly closed: AbortSignal;
}

/** Listens for the other nodes, logs the address, and finds out why connecting nodes belong to another cluster. */
export async function connectPeers(
  opened: ConnectPeersOptions,
  events: TransportEvents,
  policy: PeerPolicy,
): Promise<TcpTransport> {
  const { directory, resolved, introduce, isPlaceGiven, tls } = opened;
  const { identity } = directory;
  const foreign = new ForeignPeers({
    introduce,
    own: () => policy.introduction(),
    tell: (peer, code, message) => events.onRejected(peer, code, message),
  });
  const hasBegunWithout = (peer: NodeId): boolean =>
    directory.isNew &&
    directory.peers.incarnationOf(peer) === undefined &&
    (policy.introduction().lastIndex ?? 0) > 0;
  const options: Omit<TcpTransportOptions, 'listen'> = {
    identity: {
      clusterId: identity.clusterId,
      nodeId: resolved.id,
      incarnation: identity.incarnation,
      clientAddress: resolved.clientAddress,
      peerAddress: resolved.peerAddress,
      priority: resolved.priority,
      features: announcedFeatures(resolved.features, resolved.holdVersion),
      leaseMs: resolved.leaseReads ? Math.floor(resolved.electionTimeoutMs) : 0,
    },
    events: {
      ...events,
      onRejected: (peer, code, message) => {
        if (code === 'WRONG_CLUSTER' && peer !== 0) void foreign.refused(peer, { code, message });
        else if (code === 'UNREACHABLE' && hasBegunWithout(peer))
          events.onRejected(peer, code, `${message}. ${begunWithout(peer)}`);
        else events.onRejected(peer, code, message);
      },
      onTurnedAway: (peer, code, message) => {
        if (code === 'WRONG_CLUSTER') void foreign.refused(peer, { code, message });
        else events.onTurnedAway?.(peer, code, message);
      },
    },
    explain: (peer, refusal) => foreign.explain(peer, refusal),
    listenWait: resolved.listenWait,
    names: resolved.slot?.names,
    policy,
    tls,
  };
  const transport =
    (isPlaceGiven ? null : await listenByName(options, resolved, policy)) ??
    (await createTcpTransport({ ...options, listen: parseAddress(resolved.listenAddress) }));
  const { host, port } = transport;
  resolved.logger.info({ address: formatAddress(host, port) }, 'listening for the other nodes');
  if (!transport.sharesReadBuffer)
    resolved.logger.info(
      { runtime: process.version },
      'connections are read in a slower way, because Cordwood does not know the internals of this version of Node.js',
    );
  // The autopilot of a replica does this, and nobody has to run a command for it.
  if (resolved.slot === null && policy.introduction().config.voters.length === 0)
    void waitToBeAdded(opened, policy);
  return transport;
}

/**
 * Tells the members that this node waits to be added. If it has waited since an earlier start, no member has told it
 * yet how it is added; this function then logs that.
 */
async function waitToBeAdded(
  { directory, resolved, introduce, closed }: ConnectPeersOptions,
  policy: PeerPolicy,
): Promise<void> {
  const { id, join, logger, peerAddress, runtime } = resolved;
  const { members, incarnation } = directory.identity;
  let isTold = join === null || join.advice.isComplete;
  await announce({
    node: { id, incarnation, peerAddress },
    addresses: join?.addresses ?? members.map((member) => member.peerAddress),
    runtime,
    signal: closed,
    isWaiting: () => policy.introduction().config.voters.length === 0,
    introduce: withinCluster(directory.identity, introduce),
    onAnswers: (answers) => {
      if (isTold || join === null) return;
      isTold = true;
      for (const answer of answers) join.advice.met(answer);
      logger.info({}, `waiting to be added: ${join.advice.text}`);
    },
  });
}

/**
 * Listens on all addresses if the node's own name stands for the loopback. Returns null if the node should listen at
 * its address in the list.
 */
async function listenByName(
  options: Omit<TcpTransportOptions, 'listen'>,
  { join, listenAddress, logger, members }: ResolvedOptions,
  policy: PeerPolicy,
): Promise<TcpTransport | null> {
  const known = [...members, ...policy.introduction().config.members].map(({ peerAddress }) => peerAddress);
  const place = await listenEverywhere(listenAddress, [...known, ...(join?.addresses ?? [])]);
  if (place === null) return null;
  try {
    const transport = await createTcpTransport({ ...options, listen: place });
    logger.warn(
      { listening: formatAddress(transport.host, transport.port) },
      `${parseAddress(listenAddress).host} resolves to a loopback address, where the other nodes cannot ` +
        'reach this node, so it listens for them on all addresses. Choose an address with --peer-listen',
    );
    return transport;
  } catch (error) {
    // Another node on this host may use the port on one of its addresses.
    if (CordwoodError.is(error) && error.code === 'ADDRESS_IN_USE') return null;
    throw error;
  }
}

/**
 * Returns a warning about a peer that is down. The others may have lost their disks, and then that peer has the only
 * data left.
 */
function begunWithout(peer: NodeId): string {
  return (
    `The cluster has started without node ${peer}, which this node has never ` +
    'been connected to. If that node has existing data, stop all nodes now and ' +
    'start it first: writes made until then will not be part of its history'
  );
}

interface ForeignPeersOptions {
  readonly introduce: Introduce;
  /** Returns how this node introduces itself. */
  readonly own: () => Introduction;
  /** Called once for each reason that is found. */
  readonly tell: (peer: NodeId, code: string, message: string) => void;
}

/**
 * Finds out why a node at the address of a member belongs to another cluster. The two ids that the handshake compares
 * are hashes and mean nothing to people, but the lists from which they are made do. So the peer is asked who it is. Nodes of every
 * version answer that.
 */
export class ForeignPeers {
  readonly #options: ForeignPeersOptions;
  readonly #found = new Map<NodeId, string>();
  readonly #asking = new Set<NodeId>();

  constructor(options: ForeignPeersOptions) {
    this.#options = options;
  }

  /** Returns the refusal with an explanation, as far as the reason is known yet. */
  explain(peer: NodeId, refusal: PeerRefusal): PeerRefusal {
    const message = refusal.code === 'WRONG_CLUSTER' ? this.#found.get(peer) : undefined;
    return message === undefined ? refusal : { ...refusal, message };
  }

  /** Called when one of the two nodes has refused the other because of its cluster id. */
  async refused(peer: NodeId, refusal: PeerRefusal): Promise<void> {
    if (this.#asking.has(peer)) return;
    this.#asking.add(peer);
    const message = (await this.#compare(peer)) ?? refusal.message;
    this.#asking.delete(peer);
    if (this.#found.get(peer) === message) return;
    this.#found.set(peer, message);
    this.#options.tell(peer, refusal.code, message);
  }

  async #compare(peer: NodeId): Promise<string | null> {
    const { introduce, own } = this.#options;
    const address = own().config.members.find(({ id }) => id === peer)?.peerAddress;
    if (address === undefined) return null;
    try {
      const other = await introduce(address, ASK_TIMEOUT_MS);
      return other.clusterId === own().clusterId ? null : compareClusters(own(), other);
    } catch {
      return null;
    }
  }
}

/** Returns why `own` and `other` belong to different clusters, and what to do about it. */
export function compareClusters(own: Introduction, other: Introduction): string {
  const lists = `node ${other.nodeId}: ${listText(other.config.members)}; node ${own.nodeId}: ${listText(own.config.members)}`;
  const runs = [own, other].filter((one) => (one.lastIndex ?? 0) > 0);
  const [running, ...more] = runs;
  const fresh = running === own ? other : own;
  const oneRuns = running !== undefined && more.length === 0;
  if (isSameList(own.config.members, other.config.members)) {
    const ids = `${other.clusterId}, not ${own.clusterId}`;
    return (
      `node ${other.nodeId} has the same members and belongs to another cluster (${ids}): ` +
      (oneRuns ? emptied(fresh) : '') +
      'their --cluster-name differs, or one of the two was restored or recovered without the other'
    );
  }
  if (oneRuns && isPart(running, fresh)) return grown(running, fresh, lists);
  return (
    `the --cluster lists differ (${lists}): each node belongs to a separate ` +
    'cluster. Start them with the same list, in the same order'
  );
}

/** The likely cause if only one of two nodes has data: the id of a cluster comes from its first list, not the present one. */
function emptied({ nodeId }: Introduction): string {
  return (
    `node ${nodeId} has started with an empty directory. Start it with its old ` +
    'directory. If that is lost, start it with --id auto and run: ' +
    `${shellCommand('cordwood', 'member', 'replace', nodeId)}. If it never had ` +
    'a directory, '
  );
}

/** Whether all members of the first cluster are in the list of the second. */
function isPart({ config: { members } }: Introduction, { config: { members: all } }: Introduction): boolean {
  return members.every(({ peerAddress }) => all.some((one) => isSameAddress(one.peerAddress, peerAddress)));
}

/**
 * Returns advice for an operator who has added new nodes to a list and started them: they form a new cluster beside the
 * old one.
 */
function grown(running: Introduction, fresh: Introduction, lists: string): string {
  const { peerAddress, nodeId } = fresh;
  const addr = running.clientAddress === '' ? [] : ['--addr', running.clientAddress];
  const add = shellCommand('cordwood', 'member', 'add', nodeId, peerAddress, ...addr);
  return (
    `the --cluster lists differ (${lists}): node ${running.nodeId} is already ` +
    `running, and node ${nodeId} was started as a member of a new cluster. To ` +
    `add it, start it with --join and an empty directory, and then run: ${add}`
  );
}
