import { performance } from 'node:perf_hooks';
import type { NodeId } from '../core/types.ts';
import { type DialFault, faultText } from './dial-fault.ts';

interface Unreached {
  fault: DialFault;
  readonly sinceMs: number;
}

/** Peers that cannot be reached, and why. The operator is told about each that stays unreachable for `tellMs`. */
export class UnreachedPeers {
  readonly #peers = new Map<NodeId, Unreached>();
  readonly #tellMs: number;

  constructor(tellMs: number) {
    this.#tellMs = tellMs;
  }

  /** Called for each frame. The list is empty most of the time. */
  has(peer: NodeId): boolean {
    return this.#peers.size > 0 && this.#peers.has(peer);
  }

  faultOf(peer: NodeId): DialFault | undefined {
    return this.#peers.get(peer)?.fault;
  }

  /** Called when the peer has been reached, or is no longer a peer. */
  delete(peer: NodeId): void {
    this.#peers.delete(peer);
  }

  /** Called when a dial has failed. Returns a message for the operator; null: the peer may just be starting. */
  add(peer: NodeId, fault: DialFault): string | null {
    const nowMs = performance.now();
    const known = this.#peers.get(peer) ?? { fault, sinceMs: nowMs };
    this.#peers.set(peer, known);
    known.fault = fault;
    return nowMs - known.sinceMs < this.#tellMs
      ? null
      : `node ${peer} cannot be reached at ${faultText(fault)}`;
  }
}
