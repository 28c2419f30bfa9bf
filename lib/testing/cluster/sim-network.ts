import type { Random } from '../../core/random.ts';
import type { EventQueue } from '../event-queue.ts';
import type { Conditions } from '../faults.ts';
import type { Member, NodeId } from '../../core/types.ts';
import { LinkFaults, type OnPart, PacketQueue } from './link-faults.ts';

/** A place in the network: that of a node or a client. For a node, it is the node's id. */
export type Place = number;

/** Received bytes are overwritten with this after they have been processed. */
export const OVERWRITTEN = 0xdb;
/** How long it takes to resend lost data. */
const RESEND_MS = 40;
/** The kernel's pauses between two attempts to send. No run is long enough for partitions that cause longer ones. */
const MIN_PAUSE_MS = 200;
const MAX_PAUSE_MS = 60_000;
/** Number of deliveries that are sent without an acknowledgement. */
const WINDOW = 10;

/**
 * Simulates delays, loss and partitions between places. The places communicate over connections (`SimPipe`), which keep
 * the order of their bytes and lose none of them, unless the connection ends.
 */
export class SimNetwork {
  readonly events: EventQueue;
  readonly random: Random;
  readonly conditions: Conditions;
  /** @internal */
  readonly faults: LinkFaults;
  readonly #cut = new Set<string>();
  readonly #pipes = new Set<SimPipe>();

  /** @internal Created by a simulation. */
  constructor(events: EventQueue, random: Random, conditions: Conditions) {
    this.events = events;
    this.random = random;
    this.conditions = conditions;
    this.faults = new LinkFaults(events, random);
  }

  /** Stops all traffic from `from` to `to`. */
  cut(from: Place, to: Place): void {
    this.#cut.add(`${from}>${to}`);
  }

  heal(): void {
    this.#cut.clear();
    this.faults.clear();
  }

  reaches(from: Place, to: Place): boolean {
    return !this.#cut.has(`${from}>${to}`);
  }

  /** Whether traffic passes in both directions, which a connection needs. */
  connects(a: Place, b: Place): boolean {
    return this.reaches(a, b) && this.reaches(b, a);
  }

  delayMs(): number {
    const { random, conditions } = this;
    let delayMs = random.between(conditions.minDelayMs, conditions.maxDelayMs);
    for (let again = RESEND_MS; random.next() < conditions.lossRate && again < 1000; again *= 2)
      delayMs += again;
    return delayMs;
  }

  /** @internal */
  add(pipe: SimPipe): void {
    this.#pipes.add(pipe);
  }

  /** @internal */
  remove(pipe: SimPipe): void {
    this.#pipes.delete(pipe);
  }

  /** @internal All connections; each direction counts separately. */
  get pipes(): readonly SimPipe[] {
    return [...this.#pipes];
  }

  /** Ends the connections between two places, or all of one place, as a reset or the death of a process would. */
  breakPipes(a: Place, b?: Place): void {
    for (const pipe of this.pipes) {
      const { near, far } = pipe;
      if (b === undefined ? near === a || far === a : (near === a && far === b) || (near === b && far === a))
        pipe.end();
    }
  }
}

/**
 * One direction of a connection from `near` to `far`, which delivers in order, each time after a delay. Data held up by
 * a cut is resent after a pause, and TCP's pauses grow up to two minutes, so the connection may still carry nothing
 * long after a cut has healed. If only the other direction is cut, a few deliveries get through until the missing
 * acknowledgements hold up the rest.
 */
export class SimPipe {
  readonly near: Place;
  readonly far: Place;
  readonly #network: SimNetwork;
  readonly #onEnd: () => void;
  #lastMs = 0;
  #ended = false;
  /** Deliveries to be resent, in order. */
  #held: (() => void)[] = [];
  #unacknowledged = 0;
  #isSilent = false;
  readonly #packets: PacketQueue;

  /** `onEnd` is called once, shortly after the connection has ended, unless `end(true)` ended it. */
  constructor(network: SimNetwork, near: Place, far: Place, onEnd: () => void) {
    this.near = near;
    this.far = far;
    this.#network = network;
    this.#onEnd = onEnd;
    this.#packets = new PacketQueue(network.faults, this, (arrive) => this.deliver(arrive));
    network.add(this);
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** The bytes that a faulty link has not taken yet. */
  get queuedBytes(): number {
    return this.#packets.bytes;
  }

  /** Sends a message of `bytes` bytes. It arrives in one part, unless a `LinkFault` affects the connection. */
  send(bytes: number, onPart: OnPart): void {
    if (this.#packets.isEmpty && !this.#network.faults.affect(this.near, this.far))
      this.deliver(() => onPart(0, bytes));
    else this.#packets.add(bytes, onPart);
  }

  /** Drops everything that is sent from now on, and tells neither end. Other connections, and new ones, work. */
  silence(): void {
    this.#isSilent = true;
  }

  /** Delivers one packet. */
  deliver(arrive: () => void): void {
    if (this.#ended || this.#isSilent) return;
    const { events, faults } = this.#network;
    const delayMs = this.#network.delayMs() + faults.delayMs(this.near, this.far);
    this.#lastMs = Math.max(this.#lastMs, events.nowMs + delayMs);
    events.at(this.#lastMs, () => {
      if (this.#ended) return;
      if (this.#held.length === 0 && this.#getsThrough()) arrive();
      else if (this.#held.push(arrive) === 1) this.#sendAgain();
    });
  }

  /** Simulates a loss whose retransmission is lost too: nothing after the lost data arrives before it does. */
  mute(): void {
    if (this.#held.length > 0) return;
    this.#held.push(() => undefined);
    this.#sendAgain();
  }

  /** Ends the connection; data in transit is lost. `silent`: the near side already knows, so `onEnd` is not called. */
  end(silent = false): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#held = [];
    this.#network.remove(this);
    if (!silent) this.#network.events.after(this.#network.random.between(0, 3), this.#onEnd);
  }

  #getsThrough(): boolean {
    const { near, far } = this;
    if (!this.#network.reaches(near, far)) return false;
    this.#unacknowledged = this.#network.reaches(far, near) ? 0 : this.#unacknowledged + 1;
    return this.#unacknowledged <= WINDOW;
  }

  #sendAgain(): void {
    const { events, random } = this.#network;
    events.after(random.between(MIN_PAUSE_MS, MAX_PAUSE_MS), () => {
      if (this.#ended) return;
      if (!this.#network.connects(this.near, this.far)) {
        this.#sendAgain();
        return;
      }
      const held = this.#held;
      this.#held = [];
      for (const arrive of held) {
        // A delivery may end the connection.
        if (this.ended) return;
        arrive();
      }
    });
  }
}

/** The member entry of a simulated node. */
export function memberOf(id: NodeId): Member {
  return { id, peerAddress: `node-${id}:9000` };
}

export function clientAddressOf(id: NodeId): string {
  return `node-${id}:8000`;
}

/** Returns the id of the node at a peer or client address. */
export function peerOf(address: string): NodeId {
  return Number(/^node-(\d+):/.exec(address)?.[1] ?? 0);
}
