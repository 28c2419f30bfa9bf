import type { MemberAddress } from '../../../protocol/client/client-control.ts';
import type { NodeId } from '../../core/types.ts';
import { tell } from '../../util/listeners.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';

/** The node that leads. */
export interface LeaderInfo {
  readonly id: NodeId;
  /** Client address; empty if it is not known (yet). */
  readonly address: string;
}

export type LeaderWatchDeps = Pick<CommonDeps, 'core' | 'transport' | 'options'>;

/** Tracks which node leads and where clients reach each member, as far as this node knows. */
export class LeaderWatch {
  readonly #deps: LeaderWatchDeps;
  readonly #listeners = new Set<(leader: LeaderInfo | null) => void>();
  readonly #memberListeners = new Set<() => void>();
  #leader: LeaderInfo | null = null;
  /** `members` as JSON, when the listeners were last called. */
  #announcedMembers: string;
  #changes = 0;
  #hasEnded = false;

  constructor(deps: LeaderWatchDeps) {
    this.#deps = deps;
    this.#announcedMembers = JSON.stringify(this.members);
  }

  get leader(): LeaderInfo | null {
    return this.#leader;
  }

  get members(): readonly MemberAddress[] {
    return this.#deps.core.config.members.map(({ id }) => ({ id, address: this.#addressOf(id) }));
  }

  /** How often the leader has changed since the start, including changes to no leader. */
  get changes(): number {
    return this.#changes;
  }

  /** Calls `listener` at each change. The returned function removes it. */
  on(listener: (leader: LeaderInfo | null) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls `listener` at each change of `members`. The returned function removes it. */
  onMembers(listener: () => void): () => void {
    this.#memberListeners.add(listener);
    return () => this.#memberListeners.delete(listener);
  }

  /** Called when the configuration has changed, or when a handshake may have brought an address. */
  followMembers(): void {
    const members = JSON.stringify(this.members);
    if (members === this.#announcedMembers) return;
    this.#announcedMembers = members;
    tell(this.#memberListeners, undefined);
  }

  /** Called when the core may have another leader, or when a handshake may have brought an address. */
  follow(): void {
    const { core, options } = this.#deps;
    const { leader } = core;
    const address = this.#addressOf(leader);
    const old = this.#leader;
    if (old?.id === leader && old.address === address) return;
    if (old === null && leader === 0) return;
    if ((old?.id ?? 0) !== leader) this.#changes++;
    options.logger.info({ leader, term: core.term, role: core.role }, leader === 0 ? 'no leader' : 'leader');
    this.#set(leader === 0 ? null : { id: leader, address });
  }

  /** Called when the turns have ended. Closing may take long, and a program must not act as the leader meanwhile. */
  stepDown(): void {
    if (this.#leader?.id === this.#deps.options.id) this.end();
  }

  /** Called when the node has stopped. Listeners hear of that even if they knew of no leader: they may be waiting for one. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#set(null);
  }

  #addressOf(id: NodeId): string {
    const { options, transport } = this.#deps;
    return id === options.id ? options.clientAddress : (transport.clientAddress(id) ?? '');
  }

  #set(leader: LeaderInfo | null): void {
    this.#leader = leader;
    tell(this.#listeners, leader);
  }
}
