import type { Config, Index, Member, NodeId } from '../../core/types.ts';
import type { PeerIntroduction } from '../../../protocol/peer/peer-handshake.ts';
import type { Runtime } from '../../util/runtime.ts';

export interface ContactsOptions {
  readonly id: NodeId;
  readonly runtime: Runtime;
  /** How long this node stays connected to a removed member, so that the member learns of its removal. */
  readonly graceMs: number;
  /** Called when a member has been removed and this node has closed the connection to it. */
  readonly onLeft: (id: NodeId) => void;
}

/** No configuration has more members than this, so any peer beyond that is not a member of a newer one. */
const MAX_GUESTS = 64;

/** A peer that is not a member in this node's configuration, but may be one in the valid configuration. */
interface Guest {
  readonly member: Member;
  readonly configIndex: Index;
}

/** A member that may have moved. This node tries its announced address and its known address in turn. */
interface Moved extends Guest {
  readonly sinceMs: number;
}

/**
 * Decides which peers this node connects to, and at which addresses: the members of the configuration in force, those
 * just removed for a little longer, and members of configurations that have not arrived yet. The registry checks their
 * identities.
 */
export class PeerContacts {
  readonly #options: ContactsOptions;
  readonly #guests = new Map<NodeId, Guest>();
  readonly #leaving = new Map<NodeId, Member>();
  readonly #moved = new Map<NodeId, Moved>();
  /** Peers to which there is a connection. */
  readonly #reached = new Set<NodeId>();
  #config: Config;
  #configIndex: Index;
  #connect: (members: readonly Member[]) => void = () => undefined;
  #isSilent = false;

  constructor(options: ContactsOptions, config: Config, configIndex: Index) {
    this.#options = options;
    this.#config = config;
    this.#configIndex = configIndex;
  }

  /**
   * The configuration that determines the connections. It may be ahead of the core's for a moment, or throughout a
   * quarantine.
   */
  get config(): Config {
    return this.#config;
  }

  get configIndex(): Index {
    return this.#configIndex;
  }

  /** Begins to connect. `connect` is called whenever the peers change. */
  open(connect: (members: readonly Member[]) => void): void {
    this.#connect = connect;
    this.#update();
  }

  /** Ends all connections permanently. */
  silence(): void {
    this.#isSilent = true;
    this.#update();
  }

  /** Called when the configuration in force has changed (also back, when its entry was replaced). */
  follow(config: Config, configIndex: Index): void {
    for (const member of this.#config.members) {
      if (!config.members.some(({ id }) => id === member.id)) this.#letGo(member);
    }
    this.#config = config;
    this.#configIndex = configIndex;
    for (const known of [this.#guests, this.#moved])
      for (const [id, { configIndex: until }] of known) if (until <= configIndex) known.delete(id);
    for (const { id } of config.members) this.#leaving.delete(id);
    this.#update();
  }

  /** Called when the connection to the peer is made or lost. */
  reached(id: NodeId, isReached: boolean): void {
    if (isReached) this.#reached.add(id);
    else this.#reached.delete(id);
  }

  /**
   * Connects to a peer that is not a member here. Returns false if the peer does not name its address, or if there are
   * too many.
   */
  takeGuest({ from, peerAddress, configIndex = 0 }: PeerIntroduction): boolean {
    const hasRoom = this.#guests.has(from) || this.#guests.size < MAX_GUESTS;
    if (peerAddress === undefined || !hasRoom) return false;
    this.#guests.set(from, { member: { id: from, peerAddress }, configIndex });
    this.#update();
    return true;
  }

  /**
   * Records that a member may have moved. If it moved while this node was away, this node knows only its old address:
   * the member leads and gets no answer, and a majority that is up elects no leader. So this node accepts the new
   * address if the member knows a newer configuration. But perhaps only the member itself can be reached there, so the
   * old address is tried again, too.
   */
  noteAddress({ from, peerAddress, configIndex = 0 }: PeerIntroduction): void {
    const member = this.#config.members.find(({ id }) => id === from);
    if (member === undefined || peerAddress === undefined || peerAddress === member.peerAddress) return;
    if (configIndex <= this.#configIndex || this.#reached.has(from)) return;
    const { graceMs, runtime } = this.#options;
    const tried = this.#moved.get(from);
    const sinceMs = runtime.now();
    if (tried !== undefined && sinceMs - tried.sinceMs < graceMs) return;
    const isOld = tried === undefined || tried.member.peerAddress === member.peerAddress;
    const next = isOld ? peerAddress : member.peerAddress;
    this.#moved.set(from, { member: { ...member, peerAddress: next }, configIndex, sinceMs });
    this.#update();
  }

  /** Keeps the connection to a removed member for a moment. Nothing depends on whether this works. */
  #letGo(member: Member): void {
    this.#leaving.set(member.id, member);
    this.#options.runtime.timer(this.#options.graceMs, () => {
      if (this.#leaving.get(member.id) !== member) return;
      this.#leaving.delete(member.id);
      this.#options.onLeft(member.id);
      this.#update();
    });
  }

  #update(): void {
    const wanted = new Map<NodeId, Member>();
    if (!this.#isSilent) {
      for (const [id, member] of this.#leaving) wanted.set(id, member);
      for (const [id, { member }] of this.#guests) wanted.set(id, member);
      for (const member of this.#config.members)
        wanted.set(member.id, this.#moved.get(member.id)?.member ?? member);
      wanted.delete(this.#options.id);
    }
    this.#connect([...wanted.values()]);
  }
}
