import type { RaftCore } from '../../../lib/core/raft-core.ts';
import type { Random } from '../../../lib/core/random.ts';
import type { NodeId } from '../../../lib/core/types.ts';
import type { ModelLog } from '../../../lib/testing/checks/model-log.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import type { CoreCluster } from './core-cluster.ts';
import type { CoreNode } from './core-node.ts';

/** What a driver may tell its core at any time, even if it is mistaken. */
const HINTS: readonly ((core: RaftCore, peer: NodeId) => void)[] = [
  (core) => core.campaignSoon(),
  (core) => core.wakeLeader(),
  (core) => core.dropLease(),
  (core) => core.readLost([...core.state.askedReads.keys()][0] ?? 0),
  (core) => core.dropDamagedLog(Math.max(core.term, 1)),
  (core, peer) => core.peerReached(peer),
  (core, peer) => core.servesClients(peer),
  (core, peer) => core.askingLost(peer),
  (core, peer) => core.leaderConnectionRefused(peer),
];

/**
 * Calls the rules that Raft itself does not have: those for repairs without a leader, rewinds, settings and hints. A real
 * driver checks much before it calls them. This one checks only what the core cannot know, so the core's guards must hold.
 */
export class CoreRepairs {
  /** Number of nodes that have lost data permanently. */
  losses = 0;
  readonly #cluster: CoreCluster;

  constructor(cluster: CoreCluster) {
    this.#cluster = cluster;
  }

  /** Damages some logs, or all, in a way that the nodes can repair from each other. */
  damage(rng: Random): void {
    const cluster = this.#cluster;
    for (const node of cluster.nodes) {
      if (node.tainted || rng.next() < 0.5) continue;
      cluster.crash(node);
      // After a power cut, the end is not exact. It is needed from all members then, and a node that has lost its log has none.
      const isExact = rng.next() < 0.7 || cluster.nodes.some(({ disk }) => disk.hasLostData);
      node.disk.hideLog({ isExact, isSeen: true });
      cluster.trace(`the log of ${node.id} is damaged, and can be repaired`);
      cluster.events.after(rng.between(0, 100), () => cluster.restart(node));
    }
  }

  /**
   * Destroys data permanently, whatever the members are or are about to become. Sometimes two nodes lose it together. The
   * cluster may then have to wait for an operator, but it must not continue without a committed entry.
   */
  destroy(rng: Random): void {
    const cluster = this.#cluster;
    const { nodes } = cluster;
    if (nodes.length < 2 || (nodes.some(({ disk }) => disk.hasLostData) && rng.next() < 0.9)) return;
    const victims = new Set(Array.from({ length: rng.next() < 0.15 ? 2 : 1 }, () => pick(rng, nodes)));
    // A leader would repair the loss before the members are asked.
    const stopsAll = rng.next() < 0.6;
    for (const node of stopsAll ? nodes : victims) {
      cluster.crash(node);
      cluster.events.after(rng.between(0, 200), () => cluster.restart(node));
    }
    for (const { disk, id, tainted } of victims) {
      if (tainted) continue;
      const roll = rng.next();
      if (roll < 0.2) disk.rot(rng);
      else {
        disk.loseTail(pick(rng, [0, 1, 3, 20]), id);
        if (roll < 0.6) disk.loseVotes();
        else disk.hideLog({ isExact: false, isSeen: false });
      }
      this.losses++;
      cluster.trace(`${id} loses data (${disk.damage}), and reports ${JSON.stringify(disk.reportedEnd)}`);
    }
  }

  /** Does one thing at a random node. */
  step(rng: Random): void {
    const { nodes } = this.#cluster;
    const [node, peer] = [pick(rng, nodes), pick(rng, nodes)];
    if (!node.running) return;
    const { core } = node;
    const roll = rng.next() * 100;
    if (roll < 55) this.#offerLog(node, wholeLogOf(peer).clone(), rng);
    else if (roll < 59) node.act(() => node.rewind());
    else if (roll < 66) node.act(() => changeSettings(core, rng));
    else if (roll < 67) stallDisk(node, rng);
    else if (peer !== node) node.act(() => pick(rng, HINTS)(core, peer.id));
  }

  /** Offers any tail of a log that another node has, or had a while ago. */
  #offerLog(node: CoreNode, log: ModelLog, rng: Random): void {
    if (log.entries.length === 0) return;
    const prevIndex = log.prevIndex + below(rng, log.entries.length);
    node.after(pick(rng, [0, 0, 50, 500]), () => node.act(() => node.adopt(log, prevIndex)));
  }
}

function wholeLogOf({ disk, log, up }: CoreNode): ModelLog {
  return disk.hiddenLog ?? (up ? log : disk.log);
}

function changeSettings(core: RaftCore, rng: Random): void {
  const { features = [] } = core.config;
  const roll = rng.next();
  if (roll < 0.25) core.proposeFeatures([...features, `feature-${core.lastIndex}`]);
  else if (roll < 0.5) core.proposeDecisions([{ number: core.lastIndex, what: new Uint8Array(1) }]);
  else core.proposeAmendment({ index: 1 + below(rng, core.commitIndex), outcome: new Uint8Array(0) });
}

function stallDisk(node: CoreNode, rng: Random): void {
  node.core.diskStalled = true;
  node.after(rng.between(0, 500), () => (node.core.diskStalled = false));
}
