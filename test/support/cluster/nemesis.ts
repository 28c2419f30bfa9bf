import type { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';
import { Random } from '../random.ts';
import { pause } from '../until.ts';

export type Deed =
  | 'kill'
  | 'kill-leader'
  | 'kill-all'
  | 'freeze'
  | 'freeze-leader'
  | 'stop'
  | 'storm'
  | 'flap'
  | 'isolate'
  | 'isolate-leader'
  | 'one-way'
  | 'split'
  | 'slow';
export const ALL_DEEDS: readonly Deed[] = [
  'kill',
  'kill-leader',
  'kill-all',
  'freeze',
  'freeze-leader',
  'stop',
  'storm',
  'flap',
];
/** Deeds on links: for clusters whose nodes talk by way of proxies. */
export const LINK_DEEDS: readonly Deed[] = ['isolate', 'isolate-leader', 'one-way', 'split', 'slow'];

/**
 * Does bad things to the nodes of a cluster, one after another, and undoes each after a while. Never more than what a
 * cluster must survive without loss, which is anything that leaves the disks alone.
 */
export class Nemesis {
  readonly done: Map<Deed, number> = new Map();
  /** Processes that got a SIGKILL. */
  killed = 0;
  /** Nodes that ended on their own, or not as they were asked to. */
  readonly crashes: string[] = [];
  readonly #cluster: TestCluster;
  readonly #random: Random;
  /** Nodes that are down because something here has taken them down, and will start them again. */
  readonly #down = new Set<TestNode>();

  constructor(cluster: TestCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new Random(seed);
  }

  /**
   * Continues until the time is up and each deed was done at least once, however slow the machine; then all nodes run. None
   * is repeated before that: drawn freely, a short round may never touch the leader.
   */
  async rage(durationMs: number, deeds: readonly Deed[] = ALL_DEEDS): Promise<void> {
    const end = performance.now() + durationMs;
    for (;;) {
      const missing = deeds.filter((deed) => !this.done.has(deed));
      if (missing.length === 0 && performance.now() >= end) break;
      await this.commit(this.#random.pick(missing.length > 0 ? missing : deeds));
      await pause(this.#random.below(400));
      this.#checkAlive();
    }
    await this.#cluster.settled();
  }

  /** Stops a node in an orderly way and starts it again. */
  restart(node: TestNode): Promise<void> {
    return this.#strike([node], 'SIGTERM');
  }

  /** Kills a node and starts it again, also while something else is being done to others. */
  kill(node: TestNode): Promise<void> {
    return this.#strike([node], 'SIGKILL');
  }

  /** Does one thing, and undoes it. */
  async commit(deed: Deed): Promise<void> {
    this.done.set(deed, (this.done.get(deed) ?? 0) + 1);
    const random = this.#random;
    const { nodes } = this.#cluster;
    switch (deed) {
      case 'kill':
        await this.#strike(this.#some(), 'SIGKILL');
        break;
      case 'kill-leader':
        await this.#strike([await this.#cluster.leader()], 'SIGKILL');
        break;
      case 'kill-all':
        await this.#strike(nodes, 'SIGKILL');
        break;
      case 'stop':
        await this.#strike(this.#some(), 'SIGTERM');
        break;
      case 'freeze':
        await this.#freeze(this.#some());
        break;
      case 'freeze-leader':
        await this.#freeze([await this.#cluster.leader()]);
        break;
      case 'storm':
        // A node dies while another is frozen, and comes back before that one does.
        for (const node of this.#some()) {
          node.freeze();
          await this.#strike([random.pick(nodes.filter((other) => other !== node))], 'SIGKILL');
          node.thaw();
        }
        break;
      case 'flap':
        // Dies again and again, wherever in its start it is.
        for (const node of this.#some()) {
          for (let lives = 1 + random.below(6); lives > 0; lives--) {
            await this.#strike([node], 'SIGKILL');
            await pause(random.below(1200));
          }
        }
        break;
      case 'isolate':
        await this.#splitOff(this.#some());
        break;
      case 'isolate-leader':
        await this.#splitOff([await this.#cluster.leader()]);
        break;
      case 'split':
        await this.#splitOff(nodes.filter(() => random.next() < 0.5));
        break;
      case 'one-way':
        for (const node of this.#some()) {
          for (const other of nodes) {
            if (other === node) continue;
            const link =
              random.next() < 0.5 ? this.#cluster.link(node, other) : this.#cluster.link(other, node);
            link.state = 'hole';
          }
        }
        await this.#heal();
        break;
      case 'slow':
        for (const a of nodes) {
          for (const b of nodes) if (a !== b) this.#cluster.link(a, b).delayMs = random.below(60);
        }
        await this.#heal();
    }
  }

  async #splitOff(some: readonly TestNode[]): Promise<void> {
    const others = this.#cluster.nodes.filter((node) => !some.includes(node));
    this.#cluster.split(some, others, this.#random.next() < 0.7 ? 'hole' : 'cut');
    await this.#heal();
  }

  async #heal(): Promise<void> {
    await pause(this.#random.below(2500));
    this.#cluster.heal();
  }

  async #strike(chosen: readonly TestNode[], signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const nodes = chosen.filter((node) => !this.#down.has(node));
    for (const node of nodes) this.#down.add(node);
    if (signal === 'SIGKILL') this.killed += nodes.length;
    await Promise.all(
      nodes.map(async (node) => {
        // One that has not come as far as taking signals dies of this one, which is its right.
        const { ready } = node;
        const exit = await node.signal(signal);
        if (signal === 'SIGTERM' && ready && exit.code !== 0) this.#report(node, JSON.stringify(exit));
      }),
    );
    await pause(this.#random.below(600));
    for (const node of nodes) {
      if (this.#belongs(node)) node.start();
      this.#down.delete(node);
    }
  }

  async #freeze(nodes: readonly TestNode[]): Promise<void> {
    for (const node of nodes) node.freeze();
    await pause(this.#random.below(2000));
    for (const node of nodes) node.thaw();
  }

  /** One node or two, as long as that leaves a majority. */
  #some(): TestNode[] {
    const { nodes } = this.#cluster;
    const most = Math.max(1, (nodes.length - 1) >> 1);
    const count = 1 + this.#random.below(most);
    const left = [...nodes];
    return Array.from({ length: count }, () => left.splice(this.#random.below(left.length), 1)[0]!);
  }

  #checkAlive(): void {
    for (const node of this.#cluster.nodes) {
      if (!node.alive && !this.#down.has(node)) {
        this.#report(node, 'ended on its own');
        node.start();
      }
    }
  }

  /** False once the node has been removed, which ends it permanently. */
  #belongs(node: TestNode): boolean {
    return this.#cluster.nodes.includes(node);
  }

  #report(node: TestNode, how: string): void {
    if (!this.#belongs(node)) return;
    this.crashes.push(`node ${node.id} ${how}:\n${node.logTail()}`);
  }
}
