import type { Test } from 'tap';
import { Client } from '../../lib/built-in/client.ts';
import type { RaftNode } from '../../lib/built-in/node.ts';
import type { ClientOptions } from '../../lib/client/options.ts';
import type { NodeStatus } from '../../lib/node/8-api/status/status.ts';
import { startServer } from '../../lib/server.ts';
import { pause } from '../../lib/util/runtime.ts';
import { FAST_ELECTIONS, NodeCluster } from '../support/cluster/node-cluster.ts';
import { steadyClock } from '../support/steady-clock.ts';
import { Links, PeerGate } from '../support/cluster/link-proxy.ts';
import { freePorts } from '../support/free-ports.ts';
import { PATIENCE_MS } from '../support/until.ts';

export const ELECTION_TIMEOUT_MS = 1_000;

const addressOf = (port: number): string => `127.0.0.1:${port}`;

/**
 * Nodes with servers, connected over TCP through proxies. All run in this process on the steady clock: if nodes had their
 * own processes, a pause of a leader or of the proxies would be a partition that the test has not asked for.
 */
export class PartitionedCluster extends Links {
  readonly #cluster: NodeCluster;
  readonly #addresses: readonly string[];
  /** What must be closed before the nodes, newest first. */
  readonly #users: { close(): Promise<void> }[] = [];

  private constructor(cluster: NodeCluster, addresses: readonly string[]) {
    super();
    this.#cluster = cluster;
    this.#addresses = addresses;
  }

  static async start(t: Test, size: number): Promise<PartitionedCluster> {
    const ports = await freePorts(3 * size);
    const [clientPorts, peerPorts, gatePorts] = [ports.splice(0, size), ports.splice(0, size), ports];
    const options = {
      cluster: gatePorts.map(addressOf),
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      heartbeatMs: 100,
    };
    const nodes = await NodeCluster.start(t, 0, { ...FAST_ELECTIONS, ...options });
    const cluster = new PartitionedCluster(nodes, clientPorts.map(addressOf));
    const gates: PeerGate[] = [];
    t.teardown(async () => {
      for (const user of cluster.#users) await user.close();
      await nodes.close();
      cluster.cutAll();
      await Promise.all(gates.map((gate) => gate.close()));
    });
    for (const [i, port] of clientPorts.entries()) {
      const id = i + 1;
      gates.push(
        await PeerGate.open(gatePorts[i]!, peerPorts[i]!, (from) => cluster.link({ id: from }, { id })),
      );
      const node = await nodes.startNode(id, {
        clientAddress: addressOf(port),
        peerListen: addressOf(peerPorts[i]!),
      });
      cluster.#users.unshift(await startServer({ node, listen: { host: '127.0.0.1', port } }));
    }
    await cluster.settled();
    return cluster;
  }

  get nodes(): RaftNode[] {
    return this.#cluster.nodes;
  }

  addressOf({ id }: RaftNode): string {
    return this.#addresses[id - 1]!;
  }

  /** A client of all nodes. Its timeouts are in real time, so by default they are as long as the test's own. */
  async client(options: Partial<ClientOptions> = {}): Promise<Client> {
    const patient = { timeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS };
    const client = await Client.connect({ addresses: this.#addresses, ...patient, ...options });
    this.#users.unshift(client);
    return client;
  }

  /** Resolves to the leader once all nodes follow it. */
  settled(): Promise<RaftNode> {
    return this.#cluster.settled();
  }

  /** Resolves to the status of each node once all have a leader, and have applied as much as the furthest has stored. */
  async converged(): Promise<NodeStatus[]> {
    let all: NodeStatus[] = [];
    await this.until('all nodes at the same place', () => {
      all = this.nodes.map((node) => node.status());
      const end = Math.max(...all.map(({ lastIndex }) => lastIndex));
      return all.every(({ appliedIndex, leader }) => appliedIndex === end && leader !== null);
    });
    return all;
  }

  until(what: string, done: () => boolean): Promise<unknown> {
    return this.#cluster.until(what, done);
  }

  /** Lets so many election timeouts go by on the nodes' clock. */
  elapse(timeouts: number): Promise<void> {
    return pause(steadyClock, timeouts * ELECTION_TIMEOUT_MS);
  }
}
