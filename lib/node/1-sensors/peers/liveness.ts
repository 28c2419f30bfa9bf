import { canWrite } from '../../../core/quorum.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Runtime } from '../../../util/runtime.ts';
import { type TurnLoop, waitUntil } from '../../0-base/loop/turn-loop.ts';
import type { PeerReports } from './peer-reports.ts';

interface LivenessDeps {
  readonly id: NodeId;
  readonly core: RaftCore;
  /** Peers whose control lane is up. */
  readonly connected: ReadonlySet<NodeId>;
  readonly reports: PeerReports;
  readonly runtime: Runtime;
}

/** Knows which nodes work at the moment, as seen from this one. Only a leader regularly hears from all others. */
export class Liveness {
  readonly #deps: LivenessDeps;
  readonly #startMs: number;
  readonly #disconnectedMs = new Map<NodeId, number>();

  constructor(deps: LivenessDeps) {
    this.#deps = deps;
    this.#startMs = deps.runtime.now();
  }

  disconnected(id: NodeId): void {
    this.#disconnectedMs.set(id, this.#deps.runtime.now());
  }

  /** Returns for how long this process has had no connection to a peer. */
  downMs(id: NodeId): number {
    const { connected, runtime } = this.#deps;
    return connected.has(id) ? 0 : runtime.now() - (this.#disconnectedMs.get(id) ?? this.#startMs);
  }

  /** Whether a node answers. */
  isLive(id: NodeId): boolean {
    const { core, connected, runtime } = this.#deps;
    if (id === this.#deps.id) return true;
    if (!connected.has(id)) return false;
    const progress = core.progressOf(id);
    return progress === undefined || core.isActive(progress, runtime.now());
  }

  /** Whether a node has just answered on another lane, and its control lane is not up yet. Lanes connect one by one. */
  isConnecting(id: NodeId): boolean {
    const { core, connected, runtime } = this.#deps;
    const progress = core.progressOf(id);
    return !connected.has(id) && progress !== undefined && core.isActive(progress, runtime.now());
  }

  /**
   * Whether a node can vote and acknowledge entries, as far as this node knows: it answers, and is not in quarantine. A
   * change that made a node in quarantine part of a majority would wait until that node has fetched its log. If the
   * leader were lost meanwhile, it would wait forever: no node is elected without that node's vote, and it does not
   * vote before there is a leader.
   */
  canVote(id: NodeId): boolean {
    if (!this.isLive(id)) return false;
    const { core, reports } = this.#deps;
    const progress = core.progressOf(id);
    // Check both: a new leader has not learned of a loss yet, and an old one may learn of it before the next report.
    const whole = progress === undefined || progress.match >= progress.neededIndex;
    return whole && reports.of(id)?.quarantined !== true;
  }
}

interface QuiescenceDeps {
  readonly core: RaftCore;
  readonly loop: TurnLoop;
  readonly electionTimeoutMs: number;
}

/**
 * Handles the heartbeat pauses of an idle cluster's leader (`restMs`, lib/core/quiescence.ts). All other code in
 * lib/node can act as if leaders always sent heartbeats. It only calls this class when it needs the leader, or must
 * know which nodes are alive. If the leader is not pausing, that costs nothing.
 */
export class Quiescence {
  readonly #deps: QuiescenceDeps;

  constructor(deps: QuiescenceDeps) {
    this.#deps = deps;
  }

  /**
   * Ends the leader's pause, because something that the core does not know of needs the leader, or current information
   * about the other nodes.
   */
  end(): void {
    const { core, loop } = this.#deps;
    if (!core.quiescent) return;
    loop.wake();
    core.wakeLeader();
  }

  /** Whether this node leads, and no quorum has answered since its pause. */
  get awaitsQuorum(): boolean {
    const { core } = this.#deps;
    const hasAnswered = (id: NodeId): boolean => {
      const progress = core.progressOf(id);
      return progress === undefined || progress.lastActiveMs >= progress.excusedMs;
    };
    return core.role === 'leader' && !canWrite(core.config, hasAnswered);
  }

  /**
   * Whether this node knows if `id` is alive. If not, it asks all nodes: call this again in a later turn, before any
   * decision that depends on it.
   */
  knowsIfLive(id: NodeId): boolean {
    if (this.#isCertain(id)) return true;
    this.end();
    return false;
  }

  /**
   * Finds out which members are alive. A pausing leader has not heard from its followers for seconds, and a follower
   * that has died since then looks as alive as the others. So the leader asks all of them, and gives up on those that
   * do not answer within an election timeout, as usual.
   *
   * @throws CordwoodError `ABORTED`, `SHUTTING_DOWN`
   */
  async confirmLiveness(signal?: AbortSignal): Promise<void> {
    const { core, loop } = this.#deps;
    const isKnown = (): boolean => core.config.members.every(({ id }) => this.#isCertain(id));
    if (isKnown()) return;
    this.end();
    await waitUntil(loop, isKnown, { deadlineMs: Infinity, signal }, '');
  }

  #isCertain(id: NodeId): boolean {
    const { core, electionTimeoutMs, loop } = this.#deps;
    const progress = core.progressOf(id);
    const { now } = loop;
    if (progress === undefined || now - progress.lastActiveMs < electionTimeoutMs) return true;
    return !core.isActive(progress, now);
  }
}
