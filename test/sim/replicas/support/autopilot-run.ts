import { Random } from '../../../../lib/core/random.ts';
import { majority } from '../../../../lib/core/quorum.ts';
import type { Config, NodeId } from '../../../../lib/core/types.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { type ListedNode, nextStep } from '../../../../lib/node/optional/auto-id/next-step.ts';
import type { ReplicaSlot } from '../../../../lib/node/0-base/options/node-options.ts';
import { nobody } from '../../../../lib/node/0-base/options/options.ts';
import { memberOf } from '../../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import { partition, partitionKinds } from '../../../../lib/testing/faults.ts';
import { pick } from '../../../../lib/testing/scenario.ts';
import { spokenVersions } from '../../../../protocol/constants.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const REPLACE_AFTER_MS = 300;
const STEPS = 40;
const STEP_MS = 250;
/** Longer than a leader takes to notice that a node is gone, so that no change under way can still count on it. */
const BETWEEN_LOSSES_MS = 1000;

/** The slot of every replica in a simulation. The caller may add to both lists. */
export function simulatedSlot(
  list: readonly string[],
  others: readonly string[],
  isShared: boolean,
): ReplicaSlot {
  return {
    voters: list.length,
    replaceAfterMs: REPLACE_AFTER_MS,
    hasSuccessor: false,
    isListed: (address) => list.includes(address),
    sharesVolume: () => isShared,
    refresh: () => undefined,
    addresses: async () => others,
    hasStopped: () => false,
    isVoterWaiting: async () => false,
    unusedDirectories: async () => [],
    standIns: null,
    soleVoter: () => null,
    noteVoters: () => undefined,
    noteStop: () => undefined,
    releaseAddress: () => Promise.resolve(),
    release: () => Promise.resolve(),
  };
}

/** Where a replica runs: a host, or a slot on the shared volume. The first ones are in the list. */
interface Slot {
  /** Null while the replica there is empty and looks for its number. */
  node: SimNode | null;
  /** Whether no replica runs there any more. */
  isGone: boolean;
  /** The node whose place in the network it has. */
  last: NodeId;
}

/**
 * Identical replicas without an operator: they crash, are closed, are cut off, leave permanently and come back empty. The
 * nodes and their autopilots are the real ones, and an empty replica decides by `nextStep` over their real answers.
 *
 * Most runs destroy data only if the voters can spare it at that moment. The cluster must then end whole, with every
 * answered write. The others destroy data regardless, and no second cluster may begin while the first can still elect.
 */
export class AutopilotRun {
  readonly counts: Map<string, number> = new Map();
  readonly #rng: Random;
  readonly #simulation: Simulation;
  readonly #voters: number;
  readonly #isShared: boolean;
  readonly #isReckless: boolean;
  readonly #slots: Slot[];
  readonly #list: string[];
  readonly #others: string[];
  readonly #lost = new Set<NodeId>();
  readonly #configs = new Map<NodeId, Config>();
  #committed: { readonly index: number; readonly config: Config } = { index: -1, config: nobody };
  #lostMs = -Infinity;
  #hasNewCluster = false;

  constructor(seed: number, trace?: (line: string) => void) {
    const rng = (this.#rng = new Random(seed));
    this.#voters = pick(rng, [3, 3, 5]);
    this.#isShared = rng.next() < 0.5;
    this.#isReckless = rng.next() < 0.3;
    this.#list = Array.from({ length: this.#voters }, (_, i) => memberOf(i + 1).peerAddress);
    this.#others = [...this.#list];
    const slot = simulatedSlot(this.#list, this.#others, this.#isShared);
    const machine = (): StackMachine => new StackMachine();
    this.#simulation = new Simulation({
      seed,
      nodes: this.#voters,
      machine,
      options: { slot },
      trace,
    });
    const further = Array.from({ length: pick(rng, [0, 1, 2, 3]) }, () => ({ node: null, last: 1 }));
    const first = this.#simulation.nodes.map((node) => ({ node, last: node.id }));
    this.#slots = [...first, ...further].map((slot) => ({ ...slot, isGone: false }));
  }

  /** Rejects if a rule is broken. */
  async run(): Promise<void> {
    const simulation = this.#simulation;
    const client = simulation.client({ timeoutMs: 2000 });
    const answered: number[] = [];
    await this.#pass(1000);
    for (let step = 0; step < STEPS && !this.#hasNewCluster; step++) {
      void client
        .stack('jobs')
        .push(step)
        .then(
          () => answered.push(step),
          () => undefined,
        );
      this.#disturb();
      await this.#pass(this.#rng.between(0, 2 * STEP_MS));
    }
    void client.close();
    simulation.network.heal();
    if (this.#isReckless) return;
    for (let waitedMs = 0; !this.#isWhole(); waitedMs += STEP_MS) {
      if (waitedMs > 60_000) throw new Error(`not whole: ${JSON.stringify(simulation.leader?.core.config)}`);
      for (const { node, isGone } of this.#slots) if (!isGone) node?.start();
      await this.#pass(STEP_MS);
    }
    const addresses = [simulation.leader!.raft!.leader!.address];
    let left: unknown[] | undefined;
    const last = simulation.client({ addresses });
    void last
      .stack('jobs')
      .push(-1)
      .then(() => last.stack('jobs').popMany(STEPS + 1))
      .then((values) => (left = values));
    await simulation.until('the last answer', () => left !== undefined, 10_000);
    const missing = answered.filter((value) => !left!.includes(value));
    if (missing.length > 0) throw new Error(`answered and lost: ${missing.join()}`);
  }

  #disturb(): void {
    const rng = this.#rng;
    const { network, nodes } = this.#simulation;
    const slot = pick(rng, this.#slots);
    const { node } = slot;
    const kind = rng.next();
    if (kind < 0.3) {
      network.heal();
      for (const each of this.#slots) if (!each.isGone && rng.next() < 0.8) each.node?.start();
    } else if (kind < 0.4) {
      const ids = nodes.map(({ id }) => id);
      for (const [from, to] of partition(pick(rng, partitionKinds), ids, rng)) network.cut(from, to);
    } else if (node === null || slot.isGone) slot.isGone = false;
    else if (kind < 0.55) node.crash(rng.next() < 0.5);
    else if (kind < 0.7) {
      const { raft } = node;
      this.#count('closed');
      node.run(() => void raft?.close().then(() => (node.raft === raft ? node.crash(false) : undefined)));
    } else if (this.#isReckless && kind > 0.93) {
      for (const listed of this.#slots.slice(0, this.#voters)) this.#lose(listed);
    } else if (this.#isReckless || this.#canSpare(node.id)) {
      this.#lose(slot);
      slot.isGone = kind < 0.8;
      this.#count(slot.isGone ? 'gone permanently' : 'back empty');
    }
  }

  #lose(slot: Slot): void {
    if (slot.node === null) return;
    slot.node.crash(true);
    this.#lost.add(slot.node.id);
    this.#lostMs = this.#simulation.nowMs;
    slot.node = null;
  }

  /** Whether every configuration that a node may act on has a majority without this node. */
  #canSpare(id: NodeId): boolean {
    if (this.#simulation.nowMs - this.#lostMs < BETWEEN_LOSSES_MS) return false;
    const configs = [this.#committed.config, ...this.#configs.values()];
    return configs.every((config) => this.#hasMajority(config, id));
  }

  #hasMajority({ voters, outgoing }: Config, without: NodeId = 0): boolean {
    const isThere = (id: NodeId): boolean => id !== without && !this.#lost.has(id);
    return [voters, outgoing].every(
      (ids) => ids.length === 0 || ids.filter(isThere).length >= majority(ids.length),
    );
  }

  async #pass(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms && !this.#hasNewCluster; passedMs += 50) {
      await this.#simulation.run(Math.min(50, ms - passedMs));
      this.#watch();
      for (const slot of this.#slots) {
        if ((slot.node?.refused ?? null) !== null) {
          this.#count('removed, and back as a new node');
          this.#lose(slot);
        }
        if (slot.node === null && !slot.isGone) this.#search(slot);
      }
    }
  }

  #watch(): void {
    for (const node of this.#simulation.nodes) {
      const core = node.raft?.[INTERNALS].core;
      if (core === undefined) continue;
      const { config, configIndex: index, commitIndex } = core;
      this.#configs.set(node.id, config);
      if (index > commitIndex || index <= this.#committed.index || config.voters.length === 0) continue;
      if (config.voters.join() !== this.#committed.config.voters.join()) this.#count('voters changed');
      this.#committed = { index, config };
      if (!this.#isReckless && !this.#hasMajority(config))
        throw new Error(`the replicas have lost their majority: ${JSON.stringify(config)}`);
    }
    for (const [id, config] of this.#configs)
      if (this.#lost.has(id) || config.voters.length === 0) this.#configs.delete(id);
  }

  /** What an empty replica does, as in lib/node/optional/replicas/start-replica.ts. */
  #search(slot: Slot): void {
    const index = this.#slots.indexOf(slot);
    const later = this.#slots.slice(this.#voters).filter(({ node }) => this.#isShared && node !== null);
    const place = index < this.#voters && later.length === 0 ? index + 1 : 0;
    const asked = [...this.#slots.slice(0, this.#voters), ...later].filter((other) => other !== slot);
    const answers = asked.map((other) => this.#answerOf(other, slot, place));
    const next = nextStep({ position: place, clusterId: 'simulation' }, answers, true);
    if (next.kind === 'initial') {
      if (this.#hasMajority(this.#committed.config))
        throw new Error(`a second cluster begins beside ${JSON.stringify(this.#committed.config)}`);
      this.#count('new cluster');
      this.#hasNewCluster = true;
    }
    if (next.kind !== 'joining') return;
    const { peerAddress } = memberOf(this.#simulation.nodes.length + 1);
    this.#others.push(peerAddress);
    if (index < this.#voters) this.#list.push(peerAddress);
    slot.node = this.#simulation.add();
    slot.last = slot.node.id;
  }

  #answerOf({ node, last, isGone }: Slot, asker: Slot, about: number): ListedNode {
    const { peerAddress: address } = memberOf(last);
    const silent = { address, said: 'no answer' };
    if (isGone || !this.#simulation.network.connects(asker.last, last)) return silent;
    if (node !== null)
      return { address, said: node.listening?.introduction(spokenVersions, { about }) ?? silent.said };
    const none = { incarnation: '', clientAddress: '', empty: true, config: nobody, configIndex: 0 };
    return { address, said: { ...none, clusterId: 'simulation', nodeId: 0, peerAddress: address } };
  }

  /** Whether all running replicas are members, and as many of them vote as the rules allow. */
  #isWhole(): boolean {
    const { leader } = this.#simulation;
    if (leader?.raft?.members().changing !== false) return false;
    const { voters, learners } = leader.core.config;
    const running = this.#slots.filter(({ isGone }) => !isGone);
    const isMember = ({ node }: Slot): boolean =>
      node?.up === true && [...voters, ...learners].includes(node.id);
    const voting = running.filter(({ node }) => voters.includes(node?.id ?? 0));
    const listed = this.#slots.slice(0, this.#voters).filter(({ isGone }) => !isGone);
    const wanted = Math.min(this.#voters, this.#isShared ? running.length : listed.length);
    return running.every(isMember) && voting.length >= wanted && !learners.some((id) => this.#lost.has(id));
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
}
