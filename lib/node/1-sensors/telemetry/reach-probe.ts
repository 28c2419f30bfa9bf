import { Lane } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import { encodeWatch, type NodeSummary } from '../../../../protocol/peer/peer-summary.ts';
import { isVoter, memberIds } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../common-deps.ts';
import { WATCH_MS } from './summaries.ts';

export type ReachProbeDeps = Pick<
  CommonDeps,
  'core' | 'electionTimeoutMs' | 'id' | 'liveness' | 'runtime' | 'transport' | 'wake'
>;

/**
 * Finds out, in two round trips, which voters reach each other. Followers exchange almost nothing, so their open connections
 * prove nothing. Each voter is asked to fetch and pass on the summaries of the others.
 */
export class ReachProbe {
  /** When the last probe began. */
  startedMs: number = -Infinity;
  readonly #deps: ReachProbeDeps;
  /** For each voter that the last probe asked: when it last passed on the summary of each other node. */
  readonly #relayedMs = new Map<NodeId, Map<NodeId, number>>();

  constructor(deps: ReachProbeDeps) {
    this.#deps = deps;
  }

  start(nowMs: number): void {
    const { core, id: own, liveness, transport, wake } = this.#deps;
    const others = memberIds(core.config).filter((id) => id !== own);
    this.startedMs = nowMs;
    this.#relayedMs.clear();
    for (const id of others) {
      if (!isVoter(core.config, id) || !liveness.isLive(id)) continue;
      // This request replaces that of `Summaries.look`, so it must last as long.
      const watch = { forMs: WATCH_MS, beyond: others.filter((other) => other !== id) };
      transport.send(id, Lane.control, peerFrame(encodeWatch, watch));
      this.#relayedMs.set(id, new Map());
    }
    wake();
  }

  /** Called for each summary that arrives. */
  received(via: NodeId, { id, quarantine }: NodeSummary): void {
    const relayedMs = this.#relayedMs.get(via);
    if (relayedMs === undefined || id === via || quarantine !== '') return;
    if (!relayedMs.has(id)) this.#deps.wake();
    relayedMs.set(id, this.#deps.runtime.now());
  }

  /** Whether `id` has reached `other` within the last election timeout. */
  hasReached(id: NodeId, other: NodeId, nowMs: number): boolean {
    return nowMs - (this.#relayedMs.get(id)?.get(other) ?? -Infinity) < this.#deps.electionTimeoutMs;
  }
}
