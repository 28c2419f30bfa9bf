import type { RaftCore } from '../../core/raft-core.ts';
import type { Random } from '../../core/random.ts';
import type { NodeId } from '../../core/types.ts';
import type { ModelLog } from '../checks/model-log.ts';
import { below, pick } from '../scenario.ts';
import type { CoreCluster } from './core-cluster.ts';
import type { CoreNode } from './core-node.ts';

/** What a driver may tell its core at any time, even if it is mistaken. */
const HINTS: readonly ((core: RaftCore, peer: NodeId) => void)[] = [
  (core) => core.campaignSoon(),
  (core) => core.wakeLeader(),
  (core) => core.dropLease(),
  (core) => core.readLost([...core.state.askedReads][0] ?? 0),
  (core) => core.dropDamagedLog(Math.max(core.term, 1)),
  (core, peer) => core.peerReached(peer),
  (core, peer) => core.servesClients(peer),
  (core, peer) => core.askingLost(peer),
  (core, peer) => core.answersLost(peer),
];

/**
 * Calls the rules that Raft itself does not have: those for repairs without a leader, rewinds, settings and hints. A real
 * driver checks much before it calls them. This one checks only what the core cannot know, so the core's guards must hold.
 */
export class CoreRepairs {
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
      node.disk.hideLog();
      cluster.trace(`the log of ${node.id} is damaged, and can be repaired`);
      cluster.events.after(rng.between(0, 100), () => cluster.restart(node));
    }
  }

  /** Does one thing at a random node. */
  step(rng: Random): void {
    const { nodes } = this.#cluster;
    const [node, peer] = [pick(rng, nodes), pick(rng, nodes)];
    if (!node.running) return;
    const { core } = node;
    const roll = rng.next() * 100;
    if (roll < 45) this.#offerLog(node, wholeLogOf(peer).clone(), rng);
    else if (roll < 55) node.act(() => this.#boundLoss(node));
    else if (roll < 59) node.act(() => node.rewind());
    else if (roll < 66) node.act(() => changeSettings(core, rng));
    else if (roll < 68) node.act(() => core.learnTerm(peer.disk.hardState.term));
    else if (roll < 69) stallDisk(node, rng);
    else if (peer !== node) node.act(() => pick(rng, HINTS)(core, peer.id));
  }

  /** Offers any tail of a log that another node has, or had a while ago. */
  #offerLog(node: CoreNode, log: ModelLog, rng: Random): void {
    if (log.entries.length === 0) return;
    const prevIndex = log.prevIndex + below(rng, log.entries.length);
    node.after(pick(rng, [0, 0, 50, 500]), () => node.act(() => node.adopt(log, prevIndex)));
  }

  /** Tells a node that does not know where its log ended where the furthest of all logs ends. */
  #boundLoss({ core, disk }: CoreNode): void {
    if (disk.lostEnd !== null) return;
    const ends = this.#cluster.nodes.flatMap((node) => {
      const log = wholeLogOf(node);
      return [{ index: log.lastIndex, term: log.lastTerm }, node.disk.snapshot ?? { index: 0, term: 0 }];
    });
    const furthest = ends.sort((a, b) => b.term - a.term || b.index - a.index)[0]!;
    if (core.quarantined) core.learnTerm(furthest.term);
    core.boundLoss(furthest);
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
