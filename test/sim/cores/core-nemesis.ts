import { isMember } from '../../../lib/core/quorum.ts';
import type { Random } from '../../../lib/core/random.ts';
import type { Config, NodeId } from '../../../lib/core/types.ts';
import { memberOf, type CoreCluster } from './core-cluster.ts';
import type { CoreNode } from './core-node.ts';
import type { CoreRepairs } from './core-repairs.ts';
import { normalConditions, partition, partitionKinds } from '../../../lib/testing/faults.ts';
import {
  drawQuorum,
  hasImpatience,
  hasQuorums,
  pick,
  type FaultPlan,
} from '../../../lib/testing/scenario.ts';

/** How many further leaders an impatient operator asks for the same change. */
const REPEATS = 3;

export interface CoreNemesisOptions {
  readonly seed: number;
  /** Whether to change the cluster's members too. */
  readonly changes: boolean;
  /** The normal value, to which a slow disk returns. */
  readonly maxDiskMs: number;
  /** Set in runs with more damage, and with its repair. */
  readonly repairs: CoreRepairs | null;
}

/** Injects every kind of fault that Raft survives into a cluster of cores. Only `repairs` injects more than that. */
export class CoreNemesis {
  /** Number of nodes that have lost a part of their log. */
  damages = 0;
  /** Number of accepted changes of the quorum settings. */
  quorums = 0;
  readonly #cluster: CoreCluster;
  readonly #options: CoreNemesisOptions;
  readonly #plan: FaultPlan;

  constructor(cluster: CoreCluster, plan: FaultPlan, options: CoreNemesisOptions) {
    this.#plan = plan;
    this.#cluster = cluster;
    this.#options = options;
  }

  start(): void {
    this.#plan.start(10, 400, (rng) => this.#disturb(rng));
  }

  /** Ends every fault. */
  heal(): void {
    const cluster = this.#cluster;
    this.#plan.isOver = true;
    cluster.trace('the faults end');
    Object.assign(cluster.conditions, normalConditions);
    cluster.healLinks();
    for (const node of cluster.nodes) {
      if (!node.up) cluster.restart(node);
      else if (node.paused) node.resume();
    }
    // Connections on which only messages were lost are replaced.
    for (const a of cluster.nodes)
      for (const b of cluster.nodes) if (a.id < b.id) cluster.disconnect(a.id, b.id);
  }

  #disturb(rng: Random): void {
    const cluster = this.#cluster;
    const node = pick(rng, cluster.nodes);
    const other = pick(rng, cluster.nodes);
    const roll = rng.next() * 100;
    const { repairs } = this.#options;
    if (repairs !== null && rng.next() < 0.2) {
      if (roll < 40) repairs.damage(rng);
      else if (roll < 70) this.#rot(node, rng);
      else repairs.destroy(rng);
    } else if (roll < 18) this.#crash(node, rng);
    else if (roll < 26) this.#pause(node, rng);
    else if (roll < 42) this.#partition(rng);
    else if (roll < 58) cluster.healLinks();
    else if (roll < 64) cluster.disconnect(node.id, other.id);
    else if (roll < 70) this.#slowDisk(rng);
    else if (roll < 78) this.#onLeader((leader) => this.#handOver(leader, node.id, rng));
    else if (roll < 96 && this.#options.changes) this.#onLeader((leader) => this.#changeConfig(leader, rng));
    else if (roll < 97) this.#onLeader((leader) => leader.core.stepDown());
    else if (roll < 98.5) this.#rot(node, rng);
    else if (node.running) node.act(() => node.core.leaderConnectionRefused(node.core.leader));
  }

  /** Transfers leadership. Sometimes the old leader receives nothing afterwards and may still believe that it leads. */
  #handOver(leader: CoreNode, target: NodeId, rng: Random): void {
    const cluster = this.#cluster;
    leader.core.transfer(pick(rng, [0, target]));
    if (rng.next() < 0.5) return;
    this.#plan.later(rng.between(0, 20), () => {
      for (const node of cluster.nodes) if (node !== leader) cluster.cut(node.id, leader.id);
      cluster.trace(`${leader.id} hears nobody`);
    });
  }

  #crash(node: CoreNode, rng: Random): void {
    const cluster = this.#cluster;
    cluster.crash(node);
    // Sometimes a second node crashes with it, or all of them.
    const rest = rng.next();
    if (rest < 0.2) cluster.crash(pick(rng, cluster.nodes));
    if (rest < 0.05) for (const n of cluster.nodes) cluster.crash(n);
    for (const n of cluster.nodes) {
      if (!n.up) cluster.events.after(rng.between(0, rng.next() < 0.5 ? 20 : 1500), () => cluster.restart(n));
    }
  }

  /** Damages a disk, one at a time, if the cluster does not need it. */
  #rot(node: CoreNode, rng: Random): void {
    const cluster = this.#cluster;
    const leader = cluster.nodes.find((n) => n.running && n.core.role === 'leader');
    const { config, configIndex, commitIndex } = leader?.core ?? {};
    if (!config || config.voters.length < 3 || config.outgoing.length > 0 || !isMember(config, node.id))
      return;
    if (configIndex! > commitIndex! || cluster.nodes.some((n) => n.tainted)) return;
    // Another node may have become leader, lost contact with all others, and appended a membership change that takes
    // effect as soon as this node has the entry. With too few other nodes left, the cluster would then need this disk
    // (core seed 319378480).
    if (cluster.nodes.some((n) => isMember(config, n.id) && n.core.configIndex !== configIndex)) return;
    cluster.crash(node);
    node.disk.rot(rng);
    this.damages++;
    cluster.trace(
      `the log of ${node.id} is damaged (${node.disk.damage}), it ends at ${node.disk.log.lastIndex}`,
    );
    cluster.events.after(rng.between(0, 500), () => cluster.restart(node));
  }

  #pause(node: CoreNode, rng: Random): void {
    if (!node.running) return;
    this.#cluster.trace(`${node.id} stands still`);
    node.pause(rng.next() < 0.3);
    this.#cluster.events.after(rng.between(10, 1000), () => {
      if (node.up && node.paused) node.resume();
    });
  }

  #partition(rng: Random): void {
    const cluster = this.#cluster;
    const kind = pick(rng, partitionKinds);
    const ids = cluster.nodes.map((n) => n.id);
    for (const [from, to] of partition(kind, ids, rng)) {
      cluster.cut(from, to);
      if (rng.next() < 0.5) cluster.disconnect(from, to);
    }
    cluster.trace(`partition, ${kind}`);
  }

  #slowDisk(rng: Random): void {
    const { conditions } = this.#cluster;
    conditions.maxDiskMs = rng.between(50, 600);
    this.#plan.later(rng.between(50, 500), () => (conditions.maxDiskMs = this.#options.maxDiskMs));
  }

  /** A node that does not vote until its log is complete must not be needed for a majority, unless the run may end waiting. */
  #mayChange(): boolean {
    return this.#options.repairs !== null || !this.#cluster.nodes.some((n) => n.tainted);
  }

  #changeConfig(leader: CoreNode, rng: Random): void {
    if (!this.#mayChange()) return;
    const { seed } = this.#options;
    const ids = this.#cluster.nodes.map((n) => n.id);
    // In runs about quorums, often only the quorum settings are changed.
    const keeps = hasQuorums(seed) && !hasImpatience(seed) && rng.next() < 0.6;
    const shareOf = (id: NodeId): number => (hasImpatience(seed) && id === leader.id ? 0.2 : 0.6);
    const voters = keeps ? [...leader.core.config.voters] : ids.filter((id) => rng.next() < shareOf(id));
    const learners = ids.filter((id) => !voters.includes(id) && rng.next() < 0.5);
    this.#propose(leader, { voters, learners }, rng, hasImpatience(seed) ? REPEATS : 0);
  }

  #propose(
    leader: CoreNode,
    target: Pick<Config, 'voters' | 'learners'>,
    rng: Random,
    repeats: number,
  ): void {
    const cluster = this.#cluster;
    const { seed } = this.#options;
    const { voters, learners } = target;
    const members = cluster.nodes.map(({ id }) => memberOf(id, seed));
    const quorum = hasQuorums(seed) ? drawQuorum(rng, voters.length) : {};
    const result = leader.core.proposeConfig({ ...target, members, ...quorum }, leader.core.configIndex);
    if (hasQuorums(seed) && typeof result === 'number') this.quorums++;
    cluster.trace(
      `${leader.id} config voters ${voters.join(' ')} learners ${learners.join(' ')} ${JSON.stringify(quorum)}: ${result}`,
    );
    if (repeats === 0) return;
    if (typeof result === 'number' && rng.next() < 0.9) this.#interrupt(leader, rng);
    const { term } = leader.core;
    const repeatAt = (next: CoreNode): void => {
      if (this.#mayChange()) next.act(() => this.#propose(next, target, rng, repeats - 1));
    };
    this.#when(() => this.#leaderAfter(term), repeatAt);
  }

  /** Cuts a leader off as soon as it has appended the next configuration, or this one, and lets it crash then. */
  #interrupt(leader: CoreNode, rng: Random): void {
    const cluster = this.#cluster;
    const index = leader.core.configIndex + (leader.core.termCommitted ? 1 : 0);
    this.#when(
      () => (leader.running && leader.core.configIndex >= index ? leader : undefined),
      () => {
        for (const { id } of cluster.nodes) if (id !== leader.id) cluster.cut(leader.id, id);
        this.#plan.later(rng.between(0, 2 * this.#options.maxDiskMs + 5), () => {
          this.#crash(leader, rng);
          cluster.healLinks();
        });
      },
    );
  }

  #leaderAfter(term: number): CoreNode | undefined {
    return this.#cluster.nodes.find((n) => n.running && n.core.role === 'leader' && n.core.term > term);
  }

  /** Calls `action` with the node that `find` returns, as soon as it returns one. Gives up after two seconds. */
  #when(find: () => CoreNode | undefined, action: (node: CoreNode) => void, leftMs = 2000): void {
    this.#plan.later(1, () => {
      if (leftMs === 0) return;
      const node = find();
      if (node === undefined) this.#when(find, action, leftMs - 1);
      else action(node);
    });
  }

  #onLeader(action: (leader: CoreNode) => void): void {
    const leader = this.#cluster.nodes.find((n) => n.running && n.core.role === 'leader');
    leader?.act(() => action(leader));
  }
}
