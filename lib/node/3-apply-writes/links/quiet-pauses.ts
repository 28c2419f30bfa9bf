import type { NodeId } from '../../../core/types.ts';
import { PAUSE_TIMEOUTS } from './lane-watch.ts';

/** Traffic explains the pauses within this many election timeouts of it, because both are noticed up to a round late. */
const MARGIN_TIMEOUTS = 1 / 2;

/**
 * Counts the pauses of links that this node's own traffic does not explain. A full link loses packets too, but the same
 * traffic would fill the links of another leader. All links of a node may share one bottleneck.
 */
export class QuietPauses {
  readonly #marginMs: number;
  readonly #windowMs: number;
  #busyMs = -Infinity;
  #pauses: { readonly peer: NodeId; readonly atMs: number }[] = [];

  constructor(electionTimeoutMs: number) {
    this.#marginMs = MARGIN_TIMEOUTS * electionTimeoutMs;
    this.#windowMs = PAUSE_TIMEOUTS * electionTimeoutMs;
  }

  /** Called when any link of this node is busy. */
  busy(nowMs: number): void {
    this.#busyMs = nowMs;
    this.#pauses = this.#pauses.filter(({ atMs }) => nowMs - atMs > this.#marginMs);
  }

  paused(peer: NodeId, nowMs: number): void {
    this.#pauses = this.#pauses.filter(({ atMs }) => nowMs - atMs < this.#windowMs);
    if (nowMs - this.#busyMs > this.#marginMs) this.#pauses.push({ peer, atMs: nowMs });
  }

  /** Returns how many of the `recent` pauses of the link with `peer` count. */
  count(peer: NodeId, recent: number, nowMs: number): number {
    if (recent === 0 || nowMs - this.#busyMs >= this.#windowMs) return recent;
    const quiet = this.#pauses.filter((pause) => pause.peer === peer && nowMs - pause.atMs < this.#windowMs);
    return Math.min(recent, quiet.length);
  }
}
