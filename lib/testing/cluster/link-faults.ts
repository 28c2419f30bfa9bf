import type { Random } from '../../core/random.ts';
import type { EventQueue } from '../event-queue.ts';

/** A fault of the links between some places. It affects one direction: a full-duplex link needs two. */
export interface LinkFault {
  readonly affects: (from: number, to: number) => boolean;
  /** The bandwidth, which all affected connections share. 1,250 is 10 Mbit/s. */
  readonly bytesPerMs?: number;
  /** Larger packets vanish, as with a wrong MTU. They block their connection while the fault lasts. */
  readonly maxPacketBytes?: number;
  /** The share of packets that are lost. Each loss blocks its connection until the retransmission. */
  readonly lossRate?: number;
  readonly delayMs?: number;
}

/** Called as the bytes `[start, end)` of a message arrive. */
export type OnPart = (start: number, end: number) => void;

/** Larger than a real packet, to save events. */
const PACKET_BYTES = 8192;
/** TCP's retransmission timeout, which doubles with each attempt. */
const MIN_RETRANSMIT_MS = 200;
const MAX_RETRANSMIT_MS = 120_000;

/** The faults of links that are slow or work only in part. While there is none, no random number is drawn. */
export class LinkFaults {
  readonly events: EventQueue;
  readonly #random: Random;
  /** Each fault, with the time until which its bandwidth is in use. */
  readonly #busyUntilMs = new Map<LinkFault, number>();

  constructor(events: EventQueue, random: Random) {
    this.events = events;
    this.#random = random;
  }

  add(fault: LinkFault): void {
    this.#busyUntilMs.set(fault, 0);
  }

  clear(): void {
    this.#busyUntilMs.clear();
  }

  affect(from: number, to: number): boolean {
    return this.#busyUntilMs.size > 0 && this.#between(from, to).length > 0;
  }

  delayMs(from: number, to: number): number {
    return this.#between(from, to).reduce((sum, { delayMs = 0 }) => sum + delayMs, 0);
  }

  /** Returns the extra time that one direction of a handshake takes. A lost SYN is repeated after a second. */
  handshakeMs(from: number, to: number): number {
    return 2 * this.delayMs(from, to) + (this.drops(from, to, 0) ? 1000 : 0);
  }

  /** Decides whether a packet is lost. */
  drops(from: number, to: number, bytes: number): boolean {
    return this.#between(from, to).some(
      ({ maxPacketBytes = Infinity, lossRate = 0 }) =>
        bytes > maxPacketBytes || (lossRate > 0 && this.#random.next() < lossRate),
    );
  }

  /** Reserves the bandwidth for a packet, and returns when the packet has left. */
  transmit(from: number, to: number, bytes: number): number {
    const { nowMs } = this.events;
    let leftMs = nowMs;
    for (const fault of this.#between(from, to)) {
      const untilMs = Math.max(nowMs, this.#busyUntilMs.get(fault)!) + bytes / (fault.bytesPerMs ?? Infinity);
      this.#busyUntilMs.set(fault, untilMs);
      leftMs = Math.max(leftMs, untilMs);
    }
    return leftMs;
  }

  #between(from: number, to: number): LinkFault[] {
    return [...this.#busyUntilMs.keys()].filter(({ affects }) => affects(from, to));
  }
}

/** Sends the messages of one connection over a faulty link, one packet at a time, so that connections take turns. */
export class PacketQueue {
  readonly #faults: LinkFaults;
  readonly #pipe: { readonly near: number; readonly far: number; readonly ended: boolean };
  readonly #propagate: (arrive: () => void) => void;
  readonly #messages: { readonly bytes: number; readonly onPart: OnPart; sent: number }[] = [];
  #bytes = 0;

  constructor(
    faults: LinkFaults,
    pipe: { readonly near: number; readonly far: number; readonly ended: boolean },
    propagate: (arrive: () => void) => void,
  ) {
    this.#faults = faults;
    this.#pipe = pipe;
    this.#propagate = propagate;
  }

  get isEmpty(): boolean {
    return this.#messages.length === 0;
  }

  /** The bytes that have not left. */
  get bytes(): number {
    return this.#bytes;
  }

  add(bytes: number, onPart: OnPart): void {
    this.#bytes += bytes;
    if (this.#messages.push({ bytes, onPart, sent: 0 }) === 1) this.#send(MIN_RETRANSMIT_MS);
  }

  #send(retransmitMs: number): void {
    const faults = this.#faults;
    const { near, far, ended } = this.#pipe;
    if (ended) return;
    const bytes = Math.min(this.#bytes, PACKET_BYTES);
    // The loss of an acknowledgement holds up the connection too.
    if (faults.drops(near, far, bytes) || faults.drops(far, near, 0))
      faults.events.after(retransmitMs, () => this.#send(Math.min(2 * retransmitMs, MAX_RETRANSMIT_MS)));
    else faults.events.at(faults.transmit(near, far, bytes), () => this.#sent(bytes));
  }

  #sent(bytes: number): void {
    this.#bytes -= bytes;
    let left = bytes;
    do {
      const message = this.#messages[0]!;
      const start = message.sent;
      const end = Math.min(message.bytes, start + left);
      message.sent = end;
      left -= end - start;
      if (end === message.bytes) this.#messages.shift();
      this.#propagate(() => message.onPart(start, end));
    } while (left > 0);
    if (!this.isEmpty) this.#send(MIN_RETRANSMIT_MS);
  }
}
