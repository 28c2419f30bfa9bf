import type { ClusterOptions } from '../../lib/command-line/cluster-options.ts';
import { connectOptions } from '../../lib/command-line/connect-options.ts';
import {
  logPath,
  type LogQuery,
  type LogReport,
  missingLog,
  type NodeLog,
} from '../../protocol/client/log-report.ts';
import type { ClusterLabel } from '../../protocol/cluster-label.ts';
import type { CordwoodError } from '../../protocol/errors.ts';
import { askNode, HttpAsker, NO_NODE, type NodeAnswer } from '../cluster/ask-node.ts';
import { noAnswer } from '../cluster/find-nodes.ts';
import { meantCluster, objectionTo } from '../cluster/meant-cluster.ts';

/** The default time after which a node is shown as not responding. */
export const VIEW_TIMEOUT_MS = 2_000;

/** The latest response from one client address. */
interface Probe extends Omit<NodeAnswer<unknown>, 'answer'> {
  readonly log: NodeLog | null;
}

/**
 * Collects the logs of all members. Each node is asked through its own client port, so that both sides of a partition are
 * visible. A member whose client port gives no log is asked through another node.
 */
export class ClusterLogs {
  readonly #asker: HttpAsker;
  readonly #seeds: readonly string[];
  readonly #timeoutMs: number;
  readonly #query: LogQuery;
  readonly #probes = new Map<string, Probe>();
  readonly #relayed = new Map<number, LogReport | null>();
  /** The addresses, and the IDs for relayed requests, that have a request in flight. */
  readonly #pending = new Set<string | number>();
  /** The client address of each member, if known. The last members remain listed while no node responds. */
  #members = new Map<number, string | null>();
  /** The cluster at the given addresses. It stays while none of them responds. */
  #cluster: ClusterLabel | undefined;

  constructor(options: ClusterOptions, query: LogQuery) {
    const connect = connectOptions(options);
    this.#asker = new HttpAsker(connect);
    this.#seeds = connect.addresses;
    this.#timeoutMs = options.timeout;
    this.#query = query;
  }

  /** The latest report of each member, in the order of their IDs. */
  get reports(): LogReport[] {
    return [...this.#members.keys()].sort((a, b) => a - b).map((id) => this.#reportOf(id));
  }

  /** The reason why no node has responded. */
  get failure(): CordwoodError {
    return noAnswer(
      [...this.#probes].map(([address, probe]) => ({ ...probe, address, id: null, status: null })),
    );
  }

  /** Asks each node once. Calls may overlap: a node that has not responded yet is skipped, and delays no other node. */
  async refresh(asked: Set<string | number> = new Set()): Promise<void> {
    const addresses = new Set([...this.#seeds, ...[...this.#members.values()].filter((one) => one !== null)]);
    for (const address of this.#probes.keys()) if (!addresses.has(address)) this.#probes.delete(address);
    const lacking = [...this.#members.keys()].filter((id) => this.#logOf(id) === undefined);
    for (const id of this.#relayed.keys()) if (!lacking.includes(id)) this.#relayed.delete(id);
    await Promise.all(
      [...addresses, ...lacking].map(async (target) => {
        if (asked.has(target) || this.#pending.has(target)) return;
        asked.add(target);
        this.#pending.add(target);
        if (typeof target === 'number') this.#relayed.set(target, await this.#askThroughPeer(target));
        else this.#probes.set(target, await this.#probe(target));
        this.#pending.delete(target);
        this.#updateMembers();
        // The response may have named further members.
        await this.refresh(asked);
      }),
    );
  }

  async #probe(address: string): Promise<Probe> {
    const { answer, ...failure } = await this.#ask<NodeLog>(address, logPath(this.#query));
    if (Array.isArray(answer?.entries)) return { log: answer, problem: '' };
    return { ...failure, log: null, problem: failure.problem || NO_NODE };
  }

  async #askThroughPeer(id: number): Promise<LogReport | null> {
    const via = this.#responding().find(([, { log }]) =>
      log?.peers.some((peer) => peer.id === id && peer.connected),
    );
    if (via === undefined) return null;
    const { answer } = await this.#ask<LogReport>(via[0], logPath({ ...this.#query, node: id }));
    return answer?.state === 'up' && !this.#isOfCluster(answer, true) ? null : answer;
  }

  #ask<T>(address: string, path: string): Promise<NodeAnswer<T>> {
    return askNode<T>(this.#asker, address, path, this.#timeoutMs);
  }

  /** Ignores nodes of other clusters, which may be listening on a default port or on a stopped member's port. */
  #responding(): [string, Probe][] {
    return [...this.#probes].filter(
      ([address, { log }]) => log !== null && this.#isOfCluster(log, this.#seeds.includes(address)),
    );
  }

  #isOfCluster(log: NodeLog, isGiven: boolean): boolean {
    return this.#cluster !== undefined && objectionTo(log, this.#cluster, isGiven) === null;
  }

  #updateMembers(): void {
    this.#cluster =
      meantCluster(this.#seeds.flatMap((address) => this.#probes.get(address)?.log ?? [])) ?? this.#cluster;
    const responding = this.#responding();
    if (responding.length === 0) return;
    const members = new Map<number, string | null>();
    for (const { id, clientAddress } of responding.flatMap(([, { log }]) => log!.peers))
      members.set(id, clientAddress || (members.get(id) ?? this.#members.get(id) ?? null));
    for (const [address, { log }] of responding) members.set(log!.id, address);
    this.#members = members;
  }

  #logOf(id: number): NodeLog | undefined {
    return this.#responding().find(([, { log }]) => log?.id === id)?.[1].log ?? undefined;
  }

  #reportOf(id: number): LogReport {
    const report = this.#logOf(id) ?? this.#relayed.get(id);
    if (report?.state === 'up') return report;
    const probe = this.#probes.get(this.#members.get(id) ?? '');
    if (probe?.isTimeout === true) return missingLog(id, 'silent');
    if (probe?.refusal !== undefined) return { id, state: 'unreachable', problem: probe.problem };
    return report ?? missingLog(id, 'unreachable');
  }
}
