import type { Welcome } from '../../../protocol/client/client-codec.ts';
import { type ClusterLabel, compareLabels, labelOf, labelText } from '../../../protocol/cluster-label.ts';
import type { AddressBook } from './address-book.ts';

/**
 * The cluster that a client belongs to. Only the program's own addresses can choose it, because an address that a node
 * announces may lead elsewhere from the client's network:
 *
 * 1. An app in the Kubernetes namespace `shop` connects to `cordwood.prod`, and reaches a follower.
 * 2. The follower names its leader, `cordwood-2.cordwood-nodes`.
 * 3. In `shop`, that name leads to the cluster of `shop`, which has the same settings and therefore the same ID.
 */
export class HomeCluster {
  /** Null before the first connection. The active connection always has exactly this label. */
  label: ClusterLabel | null = null;
  /**
   * The choice is final: it comes from a cluster with a leader, or from a node that has answered more than a status request.
   * A node without a leader may have been left behind when its cluster moved or was restored elsewhere.
   */
  isBound = false;
  readonly #given: readonly string[];
  readonly #book: Pick<AddressBook, 'addresses'>;
  /**
   * The addresses that have been tried in vain since the client last knew a leader. The value is the welcome of another
   * cluster's node, or null.
   */
  readonly #misses = new Map<string, Welcome | null>();

  constructor(given: readonly string[], book: Pick<AddressBook, 'addresses'>) {
    this.#given = given;
    this.#book = book;
  }

  /**
   * Returns why the client must send nothing to the node that welcomes it at `address`; null if it may.
   *
   * @param maySwitch whether that node would be a better choice, if the choice is not final
   */
  objectionTo(address: string, welcome: Welcome, maySwitch: boolean): string | null {
    const { label } = this;
    if (label === null) return null;
    const relation = compareLabels(label, welcome);
    const mayChoose =
      (relation === 'unknown' && label.clusterIdentity === undefined) || (maySwitch && !this.isBound);
    if (relation === 'same' || (mayChoose && this.#given.includes(address))) return null;
    return relation === 'other'
      ? `node of another cluster, ${labelText(welcome)}`
      : `the node is not known to belong to cluster ${labelText(label)}`;
  }

  /** Requests go to the node with this welcome from now on. */
  follow(welcome: Welcome): void {
    this.label = labelOf(welcome);
  }

  /** The client has reached a node of its cluster that knows a leader. */
  found(): void {
    this.#misses.clear();
  }

  /** A search for the leader has had no success at `address`. `welcome` is absent if no node has answered. */
  missed(address: string, welcome?: Welcome): void {
    // What is known of an address stays while its node restarts.
    if (welcome === undefined) this.#misses.set(address, this.#misses.get(address) ?? null);
    else this.#misses.set(address, this.#isRival(welcome) ? welcome : null);
  }

  /**
   * Whether another cluster has taken the place of this one: no address leads to a leader, and most of the program's addresses
   * lead to other clusters, or one leads to a cluster that was restored from this one. Fewer prove nothing, because one address
   * may pass to another cluster while the other nodes restart.
   */
  get isReplaced(): boolean {
    if (this.#misses.size === 0) return false;
    const rivals = this.#given.flatMap((address) => this.#misses.get(address) ?? []);
    return (
      (2 * rivals.length > this.#given.length || rivals.some((rival) => this.#isSuccessor(rival))) &&
      this.#book.addresses().every((address) => this.#misses.has(address))
    );
  }

  /** Whether a node belongs to a cluster that is certainly not this one. */
  #isRival(welcome: Welcome): boolean {
    const { label } = this;
    if (label === null || compareLabels(label, welcome) === 'same') return false;
    // That includes this cluster's own disks from before its activation, which cannot be told from those of a twin.
    if (compareLabels(label, welcome) === 'unknown')
      return label.clusterIdentity !== undefined && welcome.awaitsIdentity !== true;
    // A member that has lost its directory may state another ID, but it has neither an identity nor a leader.
    return welcome.clusterIdentity !== undefined || welcome.leader !== null || this.#isSuccessor(welcome);
  }

  #isSuccessor({ restoredFrom }: Welcome): boolean {
    return restoredFrom === this.label?.clusterId;
  }
}
