import { type Address, parseAddress } from '../../protocol/address.ts';
import { Lane } from '../../protocol/constants.ts';
import { type LaneHost, OutgoingLane } from './lane.ts';
import { LinkEncryption } from './tls/link-encryption.ts';
import type { TransportContext } from './transport-options.ts';
import type { DialFault } from './dial-fault.ts';

/** The outgoing connections to one peer, one for each lane, and what they have found out about it. */
export class PeerLink {
  readonly peer: number;
  readonly encryption: LinkEncryption;
  /** The address that the process answering at the peer's address reports, for as long as it is connected. */
  answering: string | undefined;
  /** Why the last dial failed, and since when dials have failed; null: the peer was reached, or not dialled yet. */
  unreached: { readonly fault: DialFault; readonly sinceMs: number } | null = null;
  /** Whether its closed port has been reported: one loss ends several connections but is reported only once. */
  isPortClosed = false;
  /** For each lane, the bytes that arrived on those of the peer's connections that have ended. */
  readonly formerBytes: [number, number, number, number] = [0, 0, 0, 0];
  readonly #context: TransportContext;
  readonly #lanes: readonly [
    control: OutgoingLane,
    data: OutgoingLane,
    bulk: OutgoingLane,
    messages: OutgoingLane,
  ];
  #address: Address;
  /** Cancels the timer for the next attempt to encrypt connections that are plain because TLS has failed. */
  #cancelRetry: (() => void) | null = null;
  #isEncrypting = false;
  #isClosed = false;

  constructor(context: TransportContext, host: LaneHost, peer: number, peerAddress: string) {
    this.peer = peer;
    this.#context = context;
    this.encryption = new LinkEncryption(context.tls, () => this.#encryptLater());
    this.#address = parseAddress(peerAddress);
    const lane = (kind: Lane): OutgoingLane => new OutgoingLane(context, host, this, kind, this.#address);
    this.#lanes = [lane(Lane.control), lane(Lane.data), lane(Lane.bulk), lane(Lane.messages)];
  }

  /** The host at which the peer is reached. */
  get host(): string {
    return this.#address.host;
  }

  lane(lane: Lane): OutgoingLane {
    return this.#lanes[lane];
  }

  setAddress(peerAddress: string): void {
    const address = parseAddress(peerAddress);
    if (address.host === this.#address.host && address.port === this.#address.port) return;
    this.#address = address;
    for (const lane of this.#lanes) lane.setAddress(address);
  }

  /**
   * Called when there is a sign that the peer is running, such as a connection from it. This node then dials it too.
   */
  nudge(hasDialled: boolean): void {
    for (const lane of this.#lanes) lane.nudge(hasDialled);
  }

  /** Whether a lane is up without TLS. */
  get isPlain(): boolean {
    return this.#lanes.some((lane) => lane.isPlain);
  }

  async close(graceMs: number): Promise<void> {
    this.#isClosed = true;
    this.#cancelRetry?.();
    await Promise.all(this.#lanes.map((lane) => lane.close(graceMs)));
  }

  #encryptLater(): void {
    if (this.#isClosed) return;
    this.#cancelRetry?.();
    this.#cancelRetry = this.#context.setTimer(this.#context.limits.encryptAgainMs, () => {
      this.#cancelRetry = null;
      this.#encryptNext();
    });
  }

  /**
   * Encrypts one lane after another. The control lane is the last, because leaders depend on it. Lanes that are still
   * being connected are left alone: they might otherwise try one kind of connection after the other forever.
   */
  #encryptNext(): void {
    // An attempt may take longer than the wait for the next one.
    if (this.#isEncrypting || this.#isClosed || !this.encryption.isOffered) return;
    const lanes = [this.#lanes[Lane.data], this.#lanes[Lane.control]];
    const lane = [this.#lanes[Lane.messages], ...lanes].find(({ isPlain }) => isPlain);
    if (lane === undefined) {
      if (!lanes.every(({ isUp }) => isUp)) this.#encryptLater();
      return;
    }
    this.#isEncrypting = true;
    lane.encrypt((isEncrypted) => {
      this.#isEncrypting = false;
      if (isEncrypted) this.#encryptNext();
      else this.#encryptLater();
    });
  }
}
