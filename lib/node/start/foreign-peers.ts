import { isSameAddress } from '../../../protocol/address.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';
import type { Refusal } from '../../../protocol/peer/peer-handshake.ts';
import type { NodeId } from '../../core/types.ts';
import type { Introduce } from '../peers/introduce.ts';
import { isSameList, listText } from '../peers/cluster-list.ts';
import { shellCommand } from '../../util/text.ts';

const ASK_TIMEOUT_MS = 2_000;

export interface ForeignPeersOptions {
  readonly introduce: Introduce;
  /** Returns how this node introduces itself. */
  readonly own: () => Introduction;
  /** Called once for each reason that is found. */
  readonly tell: (peer: NodeId, code: string, message: string) => void;
}

/**
 * Finds out why a node at the address of a member belongs to another cluster. The two ids that the handshake compares
 * are hashes and mean nothing to people, but the lists behind them do. So the peer is asked who it is. Nodes of every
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
  explain(peer: NodeId, refusal: Refusal): Refusal {
    const message = refusal.code === 'WRONG_CLUSTER' ? this.#found.get(peer) : undefined;
    return message === undefined ? refusal : { ...refusal, message };
  }

  /** Called when one of the two nodes has refused the other because of its cluster id. */
  async refused(peer: NodeId, refusal: Refusal): Promise<void> {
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
    `the --cluster lists differ (${lists}): each node takes part in a cluster of its own. Start them with the same list, ` +
    'in the same order'
  );
}

/** The likely cause if only one of two nodes has data: the id of a cluster comes from its first list, not the present one. */
function emptied({ nodeId }: Introduction): string {
  return (
    `node ${nodeId} has started with an empty directory. Start it with its old one, or if that is lost with --id auto, and ` +
    `run: ${shellCommand('cordwood', 'member', 'replace', nodeId)}. If it never had one, `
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
    `the --cluster lists differ (${lists}): node ${running.nodeId} is already running, and node ${nodeId} was started as one of a ` +
    `new cluster. To add it, start it with --join and an empty directory, and then run: ${add}`
  );
}
