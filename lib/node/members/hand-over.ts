import { PeerFeature } from '../../../protocol/peer/peer-handshake.ts';
import type { NodeSummary } from '../../../protocol/peer/peer-summary.ts';
import { canElect, canWrite } from '../../core/quorum.ts';
import type { Index, NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Health } from '../health/health.ts';
import { type ApplyBacklog, BEHIND_MS } from '../loop/apply-backlog.ts';
import type { PeerBacklogs } from '../health/peer-backlogs.ts';
import type { SpaceGuard } from '../shortage/space-guard.ts';

/** A leader with this backlog hands over. The gap to `BEHIND_MS` keeps nodes of about equal speed from taking turns. */
const FAR_BEHIND_MS = 2 * BEHIND_MS;

// All other times here are counted in election timeouts.

/** A leader is unwell after this many recent stalls of its event loop. */
const MAX_STALLS = 3;
/**
 * A node must have been well for this long before a leader transfers leadership to it. A node that has just started has
 * not stalled yet, but on an overloaded machine it will.
 */
const MIN_WELL = 10;
/**
 * A leader that is not well leads for this long before it transfers leadership, and for four times as long after each
 * transfer. Otherwise, if all nodes are equally slow, leadership would move from node to node forever, because followers
 * notice fewer of their own stalls.
 */
const MIN_UNWELL_TENURE = 10;
const TENURE_GROWTH = 4;
/** This long after the last transfer, the next one needs no longer wait than the first. */
const FORGIVEN_AFTER = 1_000;
/** A leader leads for this long before it transfers leadership to a node of higher priority. */
const MIN_TENURE = 2;
/** A leader is far behind for this long before it transfers leadership. By then, followers have reported the same burst. */
const MIN_BEHIND = 1 / 2;

/** The pause between two transfers for each reason. */
const PAUSES = { unwell: 5, priority: 10, space: 2, reach: 10, damage: 1, backlog: 5 } as const;
type Reason = keyof typeof PAUSES;

export interface HandOverDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'options' | 'registry' | 'reports' | 'liveness' | 'quiescence'
> {
  readonly health: Pick<Health, 'diskStalled' | 'isRepairing' | 'readsSlowly' | 'stalls' | 'successors'>;
  readonly applier: { readonly applied: Index };
  readonly backlog: Pick<ApplyBacklog, 'ms'>;
  readonly peerBacklogs: Pick<PeerBacklogs, 'estimateOf'>;
  readonly links: { hasFailed(peer: NodeId): boolean; isUnreliable(peer: NodeId): boolean };
  readonly space: Pick<SpaceGuard, 'low'>;
  /** What the other nodes say about their connections. */
  readonly summaries: { look(): void; of(id: NodeId): { summary: NodeSummary; atMs: number } | undefined };
}

/**
 * Decides when a leader transfers leadership without being asked, and to whom. If no other voter would do better,
 * leadership stays: moving it would only add to the work.
 */
export class HandOver {
  readonly #deps: HandOverDeps;
  readonly #timeoutMs: number;
  #lookDueMs = 0;
  /** When the last transfer for each reason began. */
  readonly #lastMs = {
    unwell: -Infinity,
    priority: -Infinity,
    space: -Infinity,
    reach: -Infinity,
    damage: -Infinity,
    backlog: -Infinity,
  };
  #unwellTenure = MIN_UNWELL_TENURE;
  #leaderSinceMs = Infinity;
  /** Since when this leader has reached too few voters for a write. */
  #cutOffSinceMs = Infinity;
  #behindSinceMs = Infinity;
  /** Since when each other voter has been well, as far as this node knows. */
  readonly #wellSinceMs = new Map<NodeId, number>();

  constructor(deps: HandOverDeps) {
    this.#deps = deps;
    this.#timeoutMs = deps.options.electionTimeoutMs;
  }

  /** Called in each turn, before the core is drained, so that what a transfer sends leaves at once. */
  turn(now: number): void {
    const { core, liveness, options, reports, space } = this.#deps;
    // A leader without space refuses writes, so it does not wait for the next look.
    if (space.low) this.#forSpace(now);
    if (this.#deps.health.successors.length > 0) this.#forDamage(now);
    if (now < this.#lookDueMs) return;
    this.#lookDueMs = now + this.#timeoutMs / 4;
    for (const id of core.config.voters) {
      // A voter that has not reported its health does not count as well.
      const isWell =
        id !== options.id && liveness.canVote(id) && reports.of(id)?.unwell === false && !this.#isBehind(id);
      if (!isWell || this.#deps.links.isUnreliable(id)) this.#wellSinceMs.delete(id);
      else if (!this.#wellSinceMs.has(id)) this.#wellSinceMs.set(id, now);
    }
    const leads = core.role === 'leader';
    const isCutOff = leads && !canWrite(core.config, (id) => liveness.canVote(id));
    this.#leaderSinceMs = leads ? Math.min(this.#leaderSinceMs, now) : Infinity;
    this.#cutOffSinceMs = isCutOff ? Math.min(this.#cutOffSinceMs, now) : Infinity;
    const isFarBehind = leads && this.#deps.backlog.ms >= FAR_BEHIND_MS;
    this.#behindSinceMs = isFarBehind ? Math.min(this.#behindSinceMs, now) : Infinity;
    this.#forBacklog(now);
    const trouble = this.#trouble();
    if (trouble === null) this.#forPriority(now);
    else this.#forHealth(now, trouble);
    this.#forReach(now);
  }

  #trouble(): string | null {
    const { diskStalled, readsSlowly, stalls } = this.#deps.health;
    if (diskStalled) return 'its disk does not respond in time';
    if (stalls < MAX_STALLS) return null;
    return readsSlowly ? 'its disk reads are slow' : 'its process keeps stalling';
  }

  /** A leader that cannot sync, or whose process keeps stalling, slows down the cluster although its heartbeats look fine. */
  #forHealth(now: number, trouble: string): void {
    if (this.#hasLasted(this.#lastMs.unwell, FORGIVEN_AFTER, now)) this.#unwellTenure = MIN_UNWELL_TENURE;
    if (!this.#isDue('unwell', now) || !this.#hasLasted(this.#leaderSinceMs, this.#unwellTenure, now)) return;
    const target = this.#best(
      (id) => this.#isFit(id, now),
      (id) => this.#matchOf(id),
    );
    if (!this.#transfer('unwell', target, now)) return;
    this.#unwellTenure *= TENURE_GROWTH;
    this.#deps.options.logger.warn({ target }, `this leader is transferring leadership: ${trouble}`);
  }

  /** A leader answers nothing before it has applied its backlog. A repair has its own rules: see `#forDamage`. */
  #forBacklog(now: number): void {
    const { applier, backlog, core, health, holds, options, peerBacklogs, reports } = this.#deps;
    if (health.isRepairing || !this.#isDue('backlog', now)) return;
    if (!this.#hasLasted(this.#behindSinceMs, MIN_BEHIND, now)) return;
    const isAhead = (id: NodeId): boolean =>
      this.#hasSpace(id) &&
      !this.#isBehind(id) &&
      !holds.isPeerBlocked(id) &&
      core.progressOf(id)?.state === 'replicate' &&
      // A follower that is blocked, or has only just started, reports no backlog either.
      reports.of(id)!.checkIndex > applier.applied;
    const target = this.#best(isAhead, (id) => -peerBacklogs.estimateOf(id));
    if (this.#transfer('backlog', target, now))
      options.logger.warn(
        { target, backlogMs: backlog.ms },
        'this leader is transferring leadership: it is behind in applying the log',
      );
  }

  #forPriority(now: number): void {
    const { core, options, registry } = this.#deps;
    if (!this.#isDue('priority', now) || !this.#hasLasted(this.#leaderSinceMs, MIN_TENURE, now)) return;
    const priorityOf = (id: NodeId): number => registry.factsOf(id)?.priority ?? 0;
    const isBetter = (id: NodeId): boolean =>
      priorityOf(id) > options.priority &&
      this.#isFit(id, now) &&
      (this.#matchOf(id) >= core.commitIndex || core.progressOf(id)?.lacksOnlyHeld === true) &&
      // There is no hurry, so wait until it has said whom it reaches.
      (!registry.supports(id, PeerFeature.summaries) || this.#canLead(id));
    const target = this.#best(isBetter, priorityOf);
    if (this.#transfer('priority', target, now))
      options.logger.info({ target }, 'this leader is transferring leadership to a node of higher priority');
  }

  #forSpace(now: number): void {
    const { options, reports } = this.#deps;
    if (!this.#isDue('space', now)) return;
    const target = this.#best(
      // Skip peers under repair: missing page files make their disks look empty, and they would hand leadership back.
      (id) => this.#hasSpace(id) && !this.#deps.holds.isPeerBlocked(id),
      (id) => reports.of(id)!.freeBytes,
    );
    if (this.#transfer('space', target, now))
      options.logger.info(
        { target },
        'this leader is transferring leadership to a node with more disk space',
      );
  }

  /** A leader that is busy with a repair answers nothing. See `Successors` for who does better. */
  #forDamage(now: number): void {
    const { health, options, reports } = this.#deps;
    if (!this.#isDue('damage', now)) return;
    const target = this.#best(
      (id) => health.successors.includes(id),
      (id) => (reports.of(id)?.unwell === true ? -1 : this.#matchOf(id)),
    );
    if (this.#transfer('damage', target, now))
      options.logger.warn({ target }, 'this leader is transferring leadership: its data is being repaired');
  }

  /**
   * A leader keeps its role while enough voters confirm its reads. A write may need more copies than that, or copies in
   * other zones, and another node may reach those voters although this one does not.
   */
  #forReach(now: number): void {
    const { options } = this.#deps;
    // The connections may have been lost only just now, or may still be in the making.
    if (!this.#isDue('reach', now) || !this.#hasLasted(this.#cutOffSinceMs, 1, now)) return;
    const target = this.#best(
      (id) => this.#canLead(id),
      () => 0,
    );
    if (this.#transfer('reach', target, now))
      options.logger.warn(
        { target },
        'this leader is transferring leadership: it reaches too few nodes to commit a write',
      );
  }

  #isDue(reason: Reason, now: number): boolean {
    const { role, transferring } = this.#deps.core;
    return role === 'leader' && !transferring && this.#hasLasted(this.#lastMs[reason], PAUSES[reason], now);
  }

  #hasLasted(sinceMs: number, timeouts: number, now: number): boolean {
    return now - sinceMs >= timeouts * this.#timeoutMs;
  }

  /** Returns the voter of the highest rank among the others that can vote and that `fits`; 0 if there is none. Those that are behind come last. */
  #best(fits: (id: NodeId) => boolean, rankOf: (id: NodeId) => number): NodeId {
    const { core, links, liveness, options } = this.#deps;
    const others = core.config.voters.filter(
      (id) =>
        id !== options.id && liveness.canVote(id) && !links.hasFailed(id) && fits(id) && this.#mayWin(id),
    );
    others.sort((a, b) => rankOf(b) - rankOf(a));
    return others.find((id) => !this.#isBehind(id)) ?? others[0] ?? 0;
  }

  #isBehind(id: NodeId): boolean {
    return this.#deps.peerBacklogs.estimateOf(id) >= BEHIND_MS;
  }

  /**
   * Whether `id` may be elected, as far as it has said. A node that reaches only this leader would depose it and lose the
   * election, at each attempt. The first call only asks, and nodes of old versions never say.
   */
  #mayWin(id: NodeId): boolean {
    const { core, summaries } = this.#deps;
    summaries.look();
    const connected = summaries.of(id)?.summary.connected;
    return (
      connected === undefined || canElect(core.config, (other) => other === id || connected.includes(other))
    );
  }

  /** Returns whether a transfer has begun. */
  #transfer(reason: Reason, target: NodeId, now: number): boolean {
    if (target === 0 || !this.#deps.quiescence.knowsIfLive(target)) return false;
    this.#lastMs[reason] = now;
    this.#deps.core.transfer(target);
    return true;
  }

  #matchOf(id: NodeId): Index {
    return this.#deps.core.progressOf(id)?.match ?? 0;
  }

  #hasSpace(id: NodeId): boolean {
    return this.#deps.reports.of(id)?.low === false;
  }

  /** A node without space would refuse writes and pass leadership on, perhaps back to this one, again and again. */
  #isFit(id: NodeId, now: number): boolean {
    return this.#hasSpace(id) && this.#hasLasted(this.#wellSinceMs.get(id) ?? Infinity, MIN_WELL, now);
  }

  /** Whether `id` is known to reach enough voters to be elected and to write. The first call only asks the others. */
  #canLead(id: NodeId): boolean {
    const { core, summaries } = this.#deps;
    summaries.look();
    const reaches = (other: NodeId): boolean => other === id || this.#areConnected(id, other);
    return canElect(core.config, reaches) && canWrite(core.config, reaches);
  }

  /**
   * Whether `id` reaches `other`. To a follower, a connection to a node that has stopped looks alive for a long time.
   * So if this node does not reach `other` itself, `other` must also have confirmed the connection since the trouble
   * began.
   */
  #areConnected(id: NodeId, other: NodeId): boolean {
    const { liveness, options, summaries } = this.#deps;
    if (summaries.of(id)?.summary.connected.includes(other) !== true) return false;
    if (other === options.id || liveness.canVote(other)) return true;
    const heard = summaries.of(other);
    return (
      heard !== undefined &&
      heard.atMs >= this.#cutOffSinceMs &&
      heard.summary.quarantine === '' &&
      heard.summary.connected.includes(id)
    );
  }
}
