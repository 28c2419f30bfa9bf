import type { CoreOptions } from '../../../lib/core/state.ts';
import { areSafeCopies, canElect, isMember, isVoter, memberIds } from '../../../lib/core/quorum.ts';
import { Random } from '../../../lib/core/random.ts';
import type { Config } from '../../../lib/core/types.ts';
import { CoreCluster, describeNode } from './core-cluster.ts';
import { SafetyViolation } from '../../../lib/testing/checks/core-checker.ts';
import { CoreNemesis } from './core-nemesis.ts';
import type { CoreNode } from './core-node.ts';
import { CoreRepairs } from './core-repairs.ts';
import {
  below,
  drawQuorum,
  FaultPlan,
  hasImpatience,
  hasIdlePeriods,
  hasQuorums,
  idleMs,
  pick,
  type ScenarioOptions,
} from '../../../lib/testing/scenario.ts';

export interface CoreChaosResult {
  readonly seed: number;
  readonly virtualMs: number;
  readonly committed: number;
  readonly terms: number;
  /** How many nodes lost a part of their log. */
  readonly damages: number;
  /** How often a lease was held. */
  readonly leasesHeld: number;
  /** Number of acks that logs sent automatically. */
  readonly logAcks: number;
  /** How often a leader announced to a follower that it was going to quiesce. */
  readonly rests: number;
  /** How often the quorum settings were changed. */
  readonly quorums: number;
  /** 1 if the run ended without a leader, because nodes that have lost data are needed for an election; otherwise 0. */
  readonly waits: number;
}

/**
 * Runs one random simulation of a cluster of cores: faults of every kind under load, then a phase without faults, in
 * which the cluster must recover. Throws `ScenarioFailure` with the seed in the message.
 */
export function coreChaos(seed: number, options: ScenarioOptions = {}): CoreChaosResult {
  return resultOf(new Scenario(seed, options, false));
}

/** The same, with logs that are damaged on many nodes at once, and with every other input of the core (`CoreRepairs`). */
export function coreRepairChaos(seed: number, options: ScenarioOptions = {}): CoreChaosResult {
  return resultOf(new Scenario(seed, options, true));
}

function resultOf(scenario: Scenario): CoreChaosResult {
  try {
    return scenario.run();
  } catch (error) {
    const { cluster } = scenario;
    for (const node of cluster.nodes) cluster.trace(`${node.id}: ${node.up ? describeNode(node) : 'down'}`);
    throw scenario.plan.failure(error);
  }
}

class Scenario {
  readonly cluster: CoreCluster;
  readonly plan: FaultPlan;
  readonly #nemesis: CoreNemesis;
  readonly #repairs: CoreRepairs | null;
  readonly #seed: number;
  /** Random numbers for the load. Faults and the durations in the cluster have their own. */
  readonly #rng: Random;
  readonly #chaosMs: number;
  readonly #loadMs: number;
  readonly #snapshots: boolean;
  readonly #readRate: number;

  constructor(seed: number, options: ScenarioOptions, hasRepairs: boolean) {
    this.#seed = seed;
    const rng = (this.#rng = new Random(seed ^ 0x5bd1e995));
    const voters = pick(rng, [1, 2, 3, 3, 3, 3, 4, 5, 5]);
    const hasSpare = hasRepairs && seed % 2 === 1;
    const core: Omit<CoreOptions, 'id' | 'seed'> = {
      heartbeatMs: 40,
      idleHeartbeatMs: seed % 2 === 0 ? 140 : 40,
      restMs: hasIdlePeriods(seed) ? 300 : 0,
      electionTimeoutMs: 200,
      lostLeaderDelayMs: 10,
      maxMessageBytes: pick(rng, [100, 400, 4000]),
      maxInflightMessages: pick(rng, [1, 2, 4, 16]),
      maxInflightBytes: pick(rng, [100, 1000, 100_000]),
      // With 20 ms only the highest load becomes a stream, and with 200 ms most do.
      spareHoldMs: seed % 8 === 4 ? 20 : hasSpare ? 200 : 0,
      spareAfterRaces: seed % 3 === 0 ? 1 : 8,
      emptyEntryBytes: 40,
      leases: pick(rng, [false, false, true]),
    };
    this.#chaosMs = rng.between(2000, 8000);
    this.#loadMs = pick(rng, [5, 20, 60]);
    this.#snapshots = rng.next() < 0.7;
    const changes = rng.next() < 0.6 || hasImpatience(seed);
    // A follower that serves reads is never spare.
    this.#readRate = pick(rng, hasSpare ? [0.005] : [0.1, 0.3, 1]);
    const spares = changes ? pick(rng, [0, 1, 2]) : 0;
    this.cluster = new CoreCluster({
      seed,
      nodes: voters + spares,
      voters,
      quorum: hasQuorums(seed) ? this.#safeQuorum(voters) : undefined,
      core,
      distant: hasSpare ? voters : undefined,
      clockDrift: pick(rng, [0, 0, 0.05]),
      trace: options.trace,
    });
    const maxDiskMs = pick(rng, [1, 3, 20, 100]);
    Object.assign(this.cluster.conditions, {
      lossRate: pick(rng, [0, 0, 0.02, 0.1]),
      duplicateRate: pick(rng, [0, 0.05, 0.2]),
      reorder: rng.next() < 0.4,
      maxDelayMs: pick(rng, [2, 5, 20, 60]),
      maxDiskMs,
    });
    this.plan = new FaultPlan(this.cluster.events, seed, options.faults);
    const repairs = (this.#repairs = hasRepairs ? new CoreRepairs(this.cluster) : null);
    if (repairs !== null) this.#repairLater(repairs);
    this.#nemesis = new CoreNemesis(this.cluster, this.plan, { seed, changes, maxDiskMs, repairs });
  }

  run(): CoreChaosResult {
    const { cluster } = this;
    this.#loadLater();
    this.#nemesis.start();
    cluster.events.runUntil(this.#chaosMs);
    this.#nemesis.heal();
    const waits = this.#settle() ? 0 : 1;
    const terms = Math.max(...cluster.nodes.map((n) => n.core.term));
    const { committedIndex: committed, leasesHeld } = cluster.checker;
    const { nowMs: virtualMs, logAcks, rests } = cluster;
    const { quorums } = this.#nemesis;
    const damages = this.#nemesis.damages + (this.#repairs?.losses ?? 0);
    return {
      seed: this.#seed,
      virtualMs,
      committed,
      terms,
      damages,
      leasesHeld,
      logAcks,
      rests,
      quorums,
      waits,
    };
  }

  // --- load ---------------------------------------------------------------------------------------------------------

  #loadLater(): void {
    const pauseMs = this.#rng.between(0, 2 * this.#loadMs) + idleMs(this.#seed, this.cluster.nowMs);
    this.plan.later(pauseMs, () => {
      this.#load();
      this.#loadLater();
    });
  }

  #repairLater(repairs: CoreRepairs): void {
    this.plan.later(this.#rng.between(0, 20) + idleMs(this.#seed, this.cluster.nowMs), () => {
      repairs.step(this.#rng);
      this.#repairLater(repairs);
    });
  }

  #load(): void {
    const running = this.cluster.nodes.filter((n) => n.running);
    for (const node of running) {
      if (node.core.role !== 'leader') continue;
      const sizeBytes = Math.floor(this.#rng.between(40, this.#rng.next() < 0.1 ? 900 : 120));
      node.act(() => node.propose(sizeBytes));
    }
    for (let node of running) {
      // A leader that has been replaced and does not know it yet is the most interesting node to ask.
      if (node.core.role !== 'leader') node = pick(this.#rng, running);
      if (this.#rng.next() < this.#readRate) node.act(() => node.read());
    }
    const saver = running[below(this.#rng, running.length)];
    if (saver && this.#snapshots && this.#rng.next() < 0.05) {
      const trailing = pick(this.#rng, [0, 0, 3, 20]);
      saver.act(() => saver.takeSnapshot(trailing));
    }
  }

  // --- after faults -------------------------------------------------------------------------------------------------

  /** Returns false if the cluster rightly waits for an operator. */
  #settle(): boolean {
    const { cluster } = this;
    const { events } = cluster;
    const until = (what: string, done: () => boolean, limitMs: number): void => {
      const end = events.nowMs + limitMs;
      while (!done()) {
        if (events.nowMs > end) throw new SafetyViolation(`no progress: ${what} not within ${limitMs} ms`);
        events.runUntil(events.nowMs + 20);
      }
    };
    const patienceEndMs = events.nowMs + 9000;
    const waits = (): boolean => events.nowMs > patienceEndMs && this.#needsOperator();
    const hasLeader = (): boolean => this.#leader() !== undefined || waits();
    // With the smallest window, a follower gets one entry per round trip.
    const catchUpMs = (): number => 10_000 + 20 * Math.max(...cluster.nodes.map((n) => n.core.lastIndex));
    until('a leader', () => hasLeader() || this.#hasLeavingLeader(), 10_000);
    until('one leader that all members follow', hasLeader, catchUpMs());
    if (this.#leader() === undefined) return false;
    until('equal logs', () => this.#equal(), catchUpMs());
    // A final check from this state: an entry must be committed, and a read must succeed on every member.
    const before = cluster.checker.committedIndex;
    let proposed = 0;
    const propose = (): void => {
      const leader = this.#leader();
      // The leader refuses this while leadership is being transferred.
      leader?.act(() => (proposed = Math.max(proposed, leader.propose(50))));
    };
    until(
      'a new entry committed',
      () => {
        if (proposed === 0) propose();
        return cluster.checker.committedIndex > before && this.#equal();
      },
      5000,
    );
    for (const id of memberIds(this.#leader()!.core.config)) {
      const node = cluster.node(id)!;
      node.act(() => node.read());
    }
    until('reads settled', () => cluster.checker.unsettledReads.length === 0, 5000);
    return true;
  }

  /** Whether a node has lost data, and an election needs nodes that can do nothing more about their quarantine. */
  #needsOperator(): boolean {
    const { cluster } = this;
    const { nodes } = cluster;
    if (this.#repairs === null || !nodes.some(({ disk }) => disk.hasLostData)) return false;
    if (nodes.some(({ recovery }) => recovery.fetchedLog() !== null)) return false;
    return nodes.some(({ core }) => !canElect(core.config, (id) => !cluster.node(id)!.core.quarantined));
  }

  /** Whether a node leads until its own removal is committed. That commit may need a follower that is far behind. */
  #hasLeavingLeader(): boolean {
    return this.cluster.nodes.some(({ id, core }) => core.role === 'leader' && !isVoter(core.config, id));
  }

  /** Returns the leader once all members follow it. */
  #leader(): CoreNode | undefined {
    const { nodes } = this.cluster;
    // A removed node may have reached a higher term, but no other node follows it or receives its messages.
    const leaders = nodes.filter((n) => n.core.role === 'leader');
    const top = Math.max(...leaders.map((n) => n.core.term));
    const leader = leaders.find((n) => n.core.term === top);
    if (!leader || !isVoter(leader.core.config, leader.id)) return undefined;
    const { config } = leader.core;
    if (!nodes.every((n) => !isMember(config, n.id) || n.core.leader === leader.id)) return undefined;
    return leader;
  }

  #equal(): boolean {
    const leader = this.#leader();
    if (!leader) return false;
    const { core } = leader;
    if (core.commitIndex !== core.lastIndex || core.config.outgoing.length > 0) return false;
    return this.cluster.nodes.every(
      (n) =>
        !isMember(core.config, n.id) ||
        (n.core.lastIndex === core.lastIndex && n.applied === core.lastIndex && !n.core.quarantined),
    );
  }

  /** Draws quorum settings until the core would not refuse them. */
  #safeQuorum(voters: number): Pick<Config, 'copies' | 'zones'> {
    for (;;) {
      const { copies, zones } = drawQuorum(this.#rng, voters);
      if (zones > Math.min(3, voters)) continue;
      if (copies === 'majority') return { zones };
      if (areSafeCopies(voters, copies)) return { copies, zones };
    }
  }
}
