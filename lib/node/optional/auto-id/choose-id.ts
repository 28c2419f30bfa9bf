import { setMaxListeners } from 'node:events';
import { isSameAddress, normalAddress } from '../../../../protocol/address.ts';
import type { IntroduceRequest, Introduction } from '../../../../protocol/peer/introduction.ts';
import type { NodeId } from '../../../core/types.ts';
import type { JoiningIdentity } from '../../../log/directory/data-directory.ts';
import type { PeerNames } from '../../../transport/transport.ts';
import type { Logger } from '../../../util/logger.ts';
import { throwIfAborted } from '../../../util/runtime.ts';
import type { NodeOptions } from '../../0-base/options/node-options.ts';
import { nobody } from '../../0-base/options/options.ts';
import { clusterIdOfList, commonLabel } from '../../8-api/status/cluster-list.ts';
import { mustHaveName } from '../../start/cluster-name.ts';
import {
  answerOrReason,
  ASK_TIMEOUT_MS,
  isFromMember,
  keepAsking,
  withinCluster,
} from '../../0-base/peers/introduce.ts';
import { type Ask, IdClaim } from './claim-id.ts';
import { type Host, systemHost } from './host.ts';
import { type ListedNode, nextStep, NO_NEW_CLUSTER, positionOf } from './next-step.ts';
import { findOwnAddress } from './own-address.ts';

export interface IdOptions extends Pick<
  NodeOptions,
  | 'cluster'
  | 'clusterName'
  | 'formerClusterName'
  | 'dataDir'
  | 'join'
  | 'peerAddress'
  | 'peerListen'
  | 'tls'
  | 'trustedNetwork'
> {
  /** Name of the state machine. */
  readonly machine: string;
  /** Absent: the addresses are real ones. */
  readonly names?: PeerNames | undefined;
  /** Absent: the node knows nothing but `cluster`. */
  readonly guide?: SearchGuide;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** What a node knows before it asks the others. */
export interface Outlook {
  /** Where there may be members, besides the addresses in `cluster`. */
  readonly further: readonly string[];
  /** False if the node knows of data beside which no new cluster may begin. */
  readonly mayBegin: boolean;
}

/** Lets a replica, which sees other directories than its own, steer the search for its id. */
export interface SearchGuide {
  /** The next step if the node could start a new cluster, but no other node answers. */
  readonly adviceIfAlone?: string | undefined;
  /**
   * Called before the node listens, and again before each further round of queries. May throw to end the
   * search.
   */
  look(): Promise<Outlook>;
  /** Whether the addresses in the configuration of this member may be used. */
  trusts(member: Introduction): boolean;
  /** Called with each request that the node answers while it searches. */
  hear(request: IntroduceRequest): void;
}

/** The options of a node that found its own id. */
export type OwnId = Pick<NodeOptions, 'id' | 'join' | 'peerAddress'>;

/**
 * How long an empty node waits for silent addresses once it has seen a running cluster. It must then assume
 * that it has lost its data, although it may never have taken part.
 */
const GRACE_MS = 10_000;

/**
 * Returns the id of the node whose data is in `dataDir`. If the directory is empty, it finds out whether the node
 * begins a new cluster with the others in `cluster`, or asks a running one for an id that was never used.
 *
 * @throws CordwoodError `ABORTED`, `BAD_OPTION`, `WRONG_CLUSTER`, `DIRECTORY_LOCKED` …
 */
export async function chooseId(options: IdOptions, host: Host = systemHost): Promise<OwnId> {
  const identity = host.identityIn(options.dataDir);
  if (identity !== null && identity.joined !== true) return { id: identity.nodeId };
  const cluster = options.cluster.map((address) => normalAddress(address));
  const waiting = { ...options, runtime: host.runtime };
  const peerAddress =
    options.peerAddress ??
    (await keepAsking(() => findOwnAddress(cluster, host.own), waiting, 'warn')).address;
  if (identity !== null) return { id: identity.nodeId, join: true, peerAddress };
  let own: OwnId | null = null;
  await host.fillDirectory(options.dataDir, options.machine, async () => {
    const found = await new IdSearch({ ...options, cluster, peerAddress }, host).run();
    own = typeof found === 'number' ? { id: found } : { id: found.nodeId, join: true, peerAddress };
    return typeof found === 'number' ? null : found;
  });
  return own!;
}

type SearchOptions = IdOptions & { readonly peerAddress: string };

/** The search of one node without data. While it asks the others, it answers those that do the same. */
class IdSearch {
  readonly #options: SearchOptions;
  readonly #host: Host;
  /** Id of the cluster that would begin with this list. */
  readonly #clusterId: string;
  readonly #incarnation: string;
  #outlook: Outlook;
  #runningSinceMs = Infinity;

  constructor(options: SearchOptions, host: Host) {
    this.#options = options;
    this.#host = host;
    this.#clusterId = clusterIdOfList(options.cluster, options.clusterName);
    this.#incarnation = host.newIncarnation();
    this.#outlook = { further: [], mayBegin: options.join !== true };
  }

  /** Resolves to the node's position in a new cluster, or to its id and the members of a running one. */
  async run(): Promise<NodeId | JoiningIdentity> {
    const { guide, logger, peerAddress, signal } = this.#options;
    await this.#look();
    throwIfAborted(signal, 'startup was aborted');
    if (this.#position > 0 && this.#others.length === 0) return this.#position;
    const network = await this.#host.openNetwork(this.#options);
    // All addresses are asked at once, and Node warns of more than ten listeners on the caller's signal.
    const asking = new AbortController();
    setMaxListeners(0, asking.signal);
    const abort = (): void => asking.abort(signal.reason);
    signal.addEventListener('abort', abort);
    const ask: Ask = (address, request, cluster) => {
      const introduce = cluster === undefined ? network.introduce : withinCluster(cluster, network.introduce);
      return introduce(address, ASK_TIMEOUT_MS, asking.signal, request);
    };
    const claim = new IdClaim({ incarnation: this.#incarnation, peerAddress }, ask);
    let rounds = 0;
    const round = async (): Promise<NodeId | JoiningIdentity | string> => {
      if (rounds++ > 0) await this.#look();
      return this.#askOthers(ask, claim);
    };
    try {
      const listener = await network.listen(this.#options, (request = {}) => {
        guide?.hear(request);
        return this.#introduction();
      });
      const waiting = { logger, signal, runtime: this.#host.runtime };
      return await keepAsking(round, waiting).finally(() => listener.close());
    } finally {
      signal.removeEventListener('abort', abort);
      network.close();
    }
  }

  async #look(): Promise<void> {
    this.#outlook = (await this.#options.guide?.look()) ?? this.#outlook;
  }

  /** The id that the node would have in a new cluster; 0 if it can only join. */
  get #position(): NodeId {
    return this.#outlook.mayBegin ? positionOf(this.#options.peerAddress, this.#options.cluster) : 0;
  }

  get #others(): string[] {
    const { cluster, peerAddress } = this.#options;
    const all = new Set([...cluster, ...this.#outlook.further]);
    return [...all].filter((address) => !isSameAddress(address, peerAddress));
  }

  #introduction(): Introduction {
    return {
      // Nodes form a cluster only with peers that report the same cluster ID, so `NO_NEW_CLUSTER` stops the
      // others too.
      clusterId: this.#outlook.mayBegin ? this.#clusterId : NO_NEW_CLUSTER,
      nodeId: 0,
      incarnation: this.#incarnation,
      peerAddress: this.#options.peerAddress,
      clientAddress: '',
      empty: true,
      config: nobody,
      configIndex: 0,
    };
  }

  /** Asks all other addresses once. Resolves to a text that says what the node waits for if that decides nothing. */
  async #askOthers(ask: Ask, claim: IdClaim): Promise<NodeId | JoiningIdentity | string> {
    const { guide, logger, names } = this.#options;
    const { runtime } = this.#host;
    const position = this.#position;
    const answerOf = async (address: string): Promise<ListedNode> => ({
      address: names?.describe(address) ?? address,
      said: await answerOrReason(ask(address, position === 0 ? {} : { about: position })),
    });
    const answers = await Promise.all(this.#others.map(answerOf));
    const isLate = runtime.now() - this.#runningSinceMs > GRACE_MS;
    const next = nextStep({ position, clusterId: this.#clusterId }, answers, isLate);
    if (answers.some(({ said }) => typeof said !== 'string' && isFromMember(said)))
      this.#runningSinceMs = Math.min(this.#runningSinceMs, runtime.now());
    if (next.kind === 'initial') return next.id;
    if (next.kind === 'wait') {
      const isAlone = position > 0 && answers.every(({ said }) => typeof said === 'string');
      const advice = isAlone && guide?.adviceIfAlone !== undefined ? `. ${guide.adviceIfAlone}` : '';
      return `this node has no data, and is waiting to learn its node ID: ${next.why}${advice}`;
    }
    mustHaveName(next.members, this.#options);
    const waits = 'this node has no data, and is waiting to be assigned a node ID';
    const members = next.members.filter((member) => guide?.trusts(member) ?? true);
    if (members.length === 0)
      return `${waits}: the members' addresses have changed, and the cluster needs a leader to record the new ones`;
    const claimed = await claim.attempt(members);
    if (claimed.id === null) return `${waits}: ${claimed.why}`;
    const { id } = claimed;
    logger.info({ id }, `this node has no data and the cluster already exists, so it joins as node ${id}`);
    return {
      ...commonLabel(members),
      clusterName: this.#options.clusterName ?? '',
      nodeId: id,
      members: members[0]!.config.members,
      incarnation: this.#incarnation,
    };
  }
}
