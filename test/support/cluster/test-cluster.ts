import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { Test } from 'tap';
import { Client } from '../../../lib/built-in/client.ts';
import type { ClientOptions } from '../../../lib/client/options.ts';
import type { NodeStatus } from '../../../lib/node/8-api/status/status.ts';
import { Links, PeerGate } from './link-proxy.ts';
import { freePorts } from '../free-ports.ts';
import { TestNode } from './test-node.ts';
import { PATIENCE_MS, pause, until } from '../until.ts';

export interface ClusterOptions {
  readonly nodes?: number;
  /** The `cordwood` command of the first nodes. Default: `PROGRAM`. */
  readonly program?: string;
  /** Further arguments of every node. */
  readonly args?: readonly string[];
  /** Further arguments of node `id`; `dir` is the directory of the cluster. */
  readonly argsOf?: (id: number, dir: string) => readonly string[];
  /** Nodes talk to each other by way of proxies, so that links can be broken: see `link`. */
  readonly proxied?: boolean;
  /** Called before the nodes start, with the directory in which node N will find its data under the name N. */
  readonly prepare?: (dir: string) => void;
}

/**
 * A cluster of real processes on free ports and a directory of its own. What ends it is `close`, and, whatever
 * happens, the end of this process.
 */
export class TestCluster extends Links {
  readonly dir: string;
  #nodes: readonly TestNode[] = [];
  readonly #isProxied: boolean;
  readonly #clients = new Set<Client>();
  readonly #gates: PeerGate[] = [];
  /** Where each node is reached by the others, by its number. */
  readonly #peerAddresses = new Map<number, string>();
  #lastId = 0;

  private constructor(dir: string, isProxied: boolean) {
    super();
    this.dir = dir;
    this.#isProxied = isProxied;
  }

  /** Starts all nodes and waits until they agree on a leader. */
  static async open(options: ClusterOptions = {}): Promise<TestCluster> {
    const count = options.nodes ?? 3;
    const dir = mkdtempSync(path.join(tmpdir(), 'cordwood-test-'));
    options.prepare?.(dir);
    const opened = new TestCluster(dir, options.proxied === true);
    const ports = await freePorts(3 * count);
    const peers = ports.slice(count, 2 * count);
    const gates = options.proxied === true ? ports.slice(2 * count) : peers;
    const cluster = gates.map((port) => `127.0.0.1:${port}`);
    try {
      for (const [i, peerPort] of peers.entries()) {
        const args = [...(options.args ?? []), ...(options.argsOf?.(i + 1, dir) ?? [])];
        await opened.#make({
          clientPort: ports[i]!,
          peerPort,
          gatePort: gates[i]!,
          cluster,
          args,
          program: options.program,
        });
      }
      await opened.startAll();
    } catch (error) {
      await opened.close();
      throw error;
    }
    return opened;
  }

  /** As `open`; the test closes it at its end, and shows the nodes' logs if it has failed. */
  static async start(t: Test, options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = await TestCluster.open(options);
    t.teardown(async () => {
      if (!t.passing()) t.comment(cluster.logs());
      await cluster.close();
    });
    return cluster;
  }

  /** All that belong to the cluster, whether they run or not; also those that wait to be added to its members. */
  get nodes(): readonly TestNode[] {
    return this.#nodes;
  }

  get addresses(): string[] {
    return this.nodes.map((node) => node.address);
  }

  /** Starts a node with the next unused number, which waits until `cordwood member add` names it. */
  async add(args: readonly string[]): Promise<TestNode> {
    const [clientPort, peerPort, ownGate] = (await freePorts(3)) as [number, number, number];
    const gatePort = this.#isProxied ? ownGate : peerPort;
    const cluster = [...this.nodes.map((node) => this.peerAddress(node)), `127.0.0.1:${gatePort}`];
    const node = await this.#make({
      clientPort,
      peerPort,
      gatePort,
      cluster,
      args: [...args, '--join'],
    });
    node.start();
    return node;
  }

  /** Permanently kills a node that is no longer a member. */
  async remove(node: TestNode): Promise<void> {
    this.#nodes = this.#nodes.filter((other) => other !== node);
    await node.kill();
  }

  /** Where the others reach a node, as `cordwood member add` takes it. */
  peerAddress(node: TestNode): string {
    return this.#peerAddresses.get(node.id)!;
  }

  node(id: number): TestNode {
    const node = this.nodes.find((one) => one.id === id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Nodes that run and are not frozen. */
  get live(): TestNode[] {
    return this.nodes.filter((node) => node.alive && !node.frozen);
  }

  async startAll(): Promise<void> {
    for (const node of this.nodes) if (!node.alive) node.start();
    await this.settled();
  }

  /**
   * Waits until all live members serve and follow the same leader, who is one of them, and returns that.
   *
   * @param other a node that must not be the leader any more
   */
  settled(other?: TestNode): Promise<TestNode> {
    return until(`a leader of ${this.live.length} nodes`, async () => {
      await this.#letStart();
      const live = this.live;
      const all = await Promise.all(live.map((node) => node.status()));
      const leader = all.find((status) => status?.role === 'leader');
      if (!leader || leader.id === other?.id) return null;
      const members = new Set(leader.config.members.map(({ id }) => id));
      if (live.some(({ id }, i) => members.has(id) && all[i]?.leader !== leader.id)) return null;
      return live.find((node) => node.id === leader.id);
    });
  }

  /** Some live node that leads, and by the word of a majority of the voters. */
  leader(): Promise<TestNode> {
    return until('a leader', async () => {
      const live = this.live;
      const all = await Promise.all(live.map((node) => node.status()));
      return live.find(({ id }, i) => {
        const voters = all[i]?.config.voters ?? [];
        const followers = voters.filter((voter) =>
          all.some((status) => status?.id === voter && status.leader === id),
        );
        return followers.length > voters.length / 2;
      });
    });
  }

  /** Waits until all nodes run and have applied as much as the furthest of them. */
  async converged(): Promise<NodeStatus[]> {
    let last: (NodeStatus | null)[] = [];
    try {
      return await until('all nodes at the same place', async () => {
        await this.#letStart();
        last = await Promise.all(this.nodes.map((node) => node.status()));
        const known = last.filter((status) => status !== null);
        if (known.length < last.length) return null;
        const end = Math.max(...known.map((status) => status.lastIndex));
        return known.every((status) => status.appliedIndex === end && status.leader !== null) ? known : null;
      });
    } catch (cause) {
      throw new Error(`${(cause as Error).message}: ${JSON.stringify(last)}`, { cause });
    }
  }

  /** A client of all nodes, closed with the cluster. */
  async client(options: Partial<ClientOptions> = {}): Promise<Client> {
    const client = await Client.connect({
      addresses: this.addresses,
      timeoutMs: 20_000,
      connectTimeoutMs: PATIENCE_MS,
      ...options,
    });
    this.#clients.add(client);
    return client;
  }

  logs(): string {
    return this.nodes.map((node) => `--- node ${node.id}\n${node.logTail()}`).join('\n');
  }

  async close(): Promise<void> {
    for (const client of this.#clients) await client.close();
    await Promise.all(this.nodes.map((node) => node.kill()));
    this.cutAll();
    await Promise.all(this.#gates.map((gate) => gate.close()));
    rmSync(this.dir, { recursive: true, force: true });
  }

  /** Waits a little if a node is still starting: each query to the others would take the processor from it. */
  async #letStart(): Promise<void> {
    for (let i = 0; i < 20 && this.live.some(({ ready }) => !ready); i++) await pause(25);
  }

  /** Makes the next node, and the proxy in front of it. */
  async #make(options: {
    readonly clientPort: number;
    readonly peerPort: number;
    readonly gatePort: number;
    readonly cluster: readonly string[];
    readonly args: readonly string[];
    readonly program?: string | undefined;
  }): Promise<TestNode> {
    const { clientPort, peerPort, gatePort, cluster, args, program } = options;
    const id = ++this.#lastId;
    const listen = this.#isProxied ? ['--peer-listen', `127.0.0.1:${peerPort}`] : [];
    const node = new TestNode({
      id,
      clientPort,
      peerPort,
      cluster: cluster.map((address) => `http://${address}`).join(','),
      dir: this.dir,
      args: [...listen, ...args],
      program,
    });
    this.#nodes = [...this.#nodes, node];
    this.#peerAddresses.set(id, `127.0.0.1:${gatePort}`);
    if (this.#isProxied)
      this.#gates.push(await PeerGate.open(gatePort, peerPort, (from) => this.link({ id: from }, node)));
    return node;
  }
}
