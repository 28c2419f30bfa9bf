import type { CoreOptions } from '../../../lib/core/state.ts';
import type { AckOffer } from '../../../lib/core/effects.ts';
import { ackOf, type Config, type Member, type NodeId } from '../../../lib/core/types.ts';
import { CoreNode, type CoreWorld } from './core-node.ts';
import { describePacket, isLossReport, laneOf, type Packet } from './packet.ts';
import { below, hasQuorums, zoneOf } from '../../../lib/testing/scenario.ts';
import { World, type WorldOptions } from '../../../lib/testing/world.ts';

const DISTANCE_MS = 15;

export interface CoreClusterOptions extends WorldOptions {
  /** Number of nodes; the first `voters` of them form the initial configuration. */
  readonly nodes: number;
  readonly voters: number;
  /** The quorum settings of the initial configuration. Default: a majority. */
  readonly quorum?: Pick<Config, 'copies' | 'zones'> | undefined;
  /** A node whose messages take longer, so that commits do not wait for it. */
  readonly distant?: NodeId | undefined;
  readonly core: Omit<CoreOptions, 'id' | 'seed'>;
}

/**
 * Cores on simulated disks, networks and clocks, in one thread. One seed always gives the same run.
 *
 * A `Simulation` with an empty machine cannot replace this. Here single messages are lost, doubled and reordered, which
 * connections do not allow, and runs are far cheaper: docs/internals/testing.md compares the bugs that each finds.
 */
export class CoreCluster extends World<CoreNode> implements CoreWorld {
  readonly #options: CoreClusterOptions;
  readonly #cut = new Set<string>();
  /** When the last message on each connection arrives, so that the next does not overtake it. */
  readonly #laneBusy = new Map<string, number>();
  /** Latest incarnation of the sender from which a message arrived on each lane. */
  readonly #newestLife = new Map<string, number>();
  /** Number of acks that logs sent without their node. */
  logAcks = 0;
  /** Number of heartbeats that announced quiescence. */
  rests = 0;
  #entryId = 0;
  #token = 0;

  constructor(options: CoreClusterOptions) {
    super(options);
    this.#options = options;
    const ids = Array.from({ length: options.nodes }, (_, i) => i + 1);
    const bootstrap: Config = {
      voters: ids.slice(0, options.voters),
      outgoing: [],
      learners: [],
      learnersNext: [],
      members: ids.slice(0, options.voters).map((id) => memberOf(id, options.seed)),
      ...options.quorum,
    };
    for (const id of ids) this.nodes.push(new CoreNode(this, id, bootstrap));
    for (const node of this.nodes) node.start(options.core);
  }

  nextEntryId(): number {
    return ++this.#entryId;
  }

  nextToken(): number {
    return ++this.#token;
  }

  // --- network ------------------------------------------------------------------------------------------------------

  cut(from: NodeId, to: NodeId): void {
    this.#cut.add(`${from}>${to}`);
  }

  healLinks(): void {
    this.#cut.clear();
  }

  /** Ends the connections between two nodes; both notice sooner or later. */
  disconnect(a: NodeId, b: NodeId): void {
    for (const [at, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const node = this.node(at)!;
      if (node.up) node.act(() => node.core.peerLost(other));
    }
  }

  send(from: CoreNode, to: NodeId, packet: Packet): void {
    const { random, conditions } = this;
    if (packet.kind === 'message' && packet.message.kind === 'heartbeat' && packet.message.restMs > 0)
      this.rests++;
    const lost = this.#cut.has(`${from.id}>${to}`) || random.next() < conditions.lossRate;
    if (this.tracing) this.trace(`${from.id} → ${to}  ${describePacket(packet)}${lost ? '  (lost)' : ''}`);
    if (lost) return;
    const lane = `${from.id}>${to}${laneOf(packet)}`;
    const { incarnation } = from;
    const lastToken = this.#token;
    const addressee = this.node(to)?.incarnation;
    const copies = random.next() < conditions.duplicateRate ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      let atMs = this.nowMs + random.between(conditions.minDelayMs, conditions.maxDelayMs);
      if (from.id === this.#options.distant) atMs += DISTANCE_MS;
      if (!conditions.reorder && i === 0) {
        atMs = Math.max(atMs, this.#laneBusy.get(lane) ?? 0);
        this.#laneBusy.set(lane, atMs);
      }
      this.events.at(atMs, () => {
        const receiver = this.node(to);
        // A paused process still has its sockets; a dead one does not.
        if (!receiver?.up || this.#cut.has(`${from.id}>${to}`)) return;
        // Messages from an earlier life of the sender arrive on a lane before those of a later one, or never, because a
        // new connection replaces the old one. Otherwise an ack could arrive after the `lostLog` that revokes it, and
        // would be counted (core seed 277497307).
        if (incarnation < (this.#newestLife.get(lane) ?? 0)) return;
        this.#newestLife.set(lane, incarnation);
        // Messages for an earlier life of the receiver do not reach a later one on its connections. Otherwise a node
        // that has not been verified since its start would learn that it lacks entries it has acknowledged (core run
        // 4271).
        if (isLossReport(packet) && receiver.incarnation !== addressee) return;
        receiver.receive(from.id, packet, lastToken);
      });
    }
  }

  sendSnapshot(from: CoreNode, to: NodeId): void {
    const snapshot = from.disk.snapshot!;
    const { term } = from.core;
    const pieces = below(this.random, 3);
    for (let i = 0; i < pieces; i++) this.send(from, to, { kind: 'chunk', term });
    this.send(from, to, { kind: 'snapshot', term, snapshot });
    // Without progress for this long, the transfer ends.
    from.after(this.#options.core.electionTimeoutMs * 2, () =>
      from.act(() => from.core.snapshotFinished(to)),
    );
  }

  /** Called when the receiver has finished processing a snapshot. Its answer may be lost, too. */
  snapshotDone(receiver: CoreNode, sender: NodeId): void {
    if (this.#cut.has(`${receiver.id}>${sender}`) || this.random.next() < this.conditions.lossRate) return;
    this.events.after(this.random.between(this.conditions.minDelayMs, this.conditions.maxDelayMs), () => {
      const node = this.node(sender)!;
      if (node.up) node.act(() => node.core.snapshotFinished(receiver.id));
    });
  }

  // --- disks and processes ------------------------------------------------------------------------------------------

  ackByLog(node: CoreNode, ack: AckOffer): boolean {
    if (!this.logsAck || !node.running || this.random.next() < 0.2) return false;
    const { to } = ack;
    const message = ackOf(ack.term, ack.match);
    this.logAcks++;
    this.checker.sent(node, to, message);
    this.send(node, to, { kind: 'message', message, entries: [] });
    return true;
  }

  crash(node: CoreNode): void {
    if (!node.up) return;
    if (this.tracing)
      this.trace(`${node.id} crashes in term ${node.core.term}, ${node.disk.pending} writes open`);
    node.crash();
    for (const other of this.nodes) {
      if (!other.up) continue;
      const noticed = !this.#cut.has(`${node.id}>${other.id}`) && this.random.next() < 0.7;
      this.events.after(this.random.between(0, 5), () => {
        if (!other.up) return;
        other.act(() => {
          other.core.peerLost(node.id);
          if (noticed && !node.up) other.core.leaderConnectionRefused(node.id);
        });
      });
    }
  }

  restart(node: CoreNode): void {
    if (node.up) return;
    node.start(this.#options.core);
    if (this.tracing) this.trace(`${node.id} starts: ${describeNode(node)}`);
    for (const other of this.nodes) if (other !== node) this.disconnect(node.id, other.id);
  }
}

/** Returns the entry of a node in configurations. */
export function memberOf(id: NodeId, seed: number): Member {
  return { id, peerAddress: `node-${id}`, ...(hasQuorums(seed) ? { zone: zoneOf(id) } : {}) };
}

export function describeNode(node: CoreNode): string {
  const { core } = node;
  const log = `log ${node.log.prevIndex}…${node.log.lastIndex}/${node.log.lastTerm}`;
  return `${core.role} term ${core.term} leader ${core.leader} ${log} commit ${core.commitIndex}`;
}
