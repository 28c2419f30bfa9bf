import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';
import { GrowingPause, type PauseRule } from './growing-pause.ts';
import { type HandOverReason, handOverReasons, type ReasonDeps } from './hand-over-reasons.ts';
import { stepDown } from './step-down.ts';
import type { Successors } from './successors.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

const CHECKS_PER_TIMEOUT = 4;
/** A probe makes every node describe itself several times, and a fault may last for days. */
const PROBE_PAUSE: PauseRule = { first: 1, growth: 2, max: 32, resetAfter: 64 };

export interface HandOverDeps extends ReasonDeps, Pick<CommonDeps, 'loop' | 'quiescence'> {
  readonly links: Pick<
    LinkChecks,
    'announceResignation' | 'isSurveying' | 'isUnreliable' | 'surveyedPeersOf'
  >;
  readonly successors: Pick<Successors, 'choose' | 'observe' | 'rank'>;
}

interface ReasonState {
  readonly reason: HandOverReason;
  readonly pause: GrowingPause;
  readonly tenure: GrowingPause;
  readonly probePause: GrowingPause;
  /** Since when the reason has applied to this leader; `Infinity` if it does not. */
  sinceMs: number;
  /** Whether the reason is urgent, or is waiting for the choice of a successor. */
  needsEveryTurn: boolean;
}

/** Acts on `handOverReasons`. If no voter meets the demands of a reason, the leader stays: a change would only add work. */
export class HandOver {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: HandOverDeps;
  readonly #timeoutMs: number;
  readonly #states: readonly ReasonState[];
  #checkDueMs = 0;
  #leaderSinceMs = Infinity;

  constructor(deps: HandOverDeps) {
    this.#deps = deps;
    this.#timeoutMs = deps.options.electionTimeoutMs;
    this.#states = Object.values(handOverReasons(deps)).map((reason) => ({
      reason,
      pause: new GrowingPause(reason.pause, this.#timeoutMs),
      tenure: new GrowingPause(reason.laterTenure ?? { first: 0 }, this.#timeoutMs),
      probePause: new GrowingPause(PROBE_PAUSE, this.#timeoutMs),
      sinceMs: Infinity,
      needsEveryTurn: true,
    }));
  }

  nextVisitMs(nowMs: number): number {
    const isPressing = ({ needsEveryTurn, reason }: ReasonState): boolean =>
      needsEveryTurn && reason.applies(nowMs);
    const { core, links } = this.#deps;
    // During a survey, the reason `links` can begin to apply merely because a peer has been silent for longer.
    const isWatchful = core.role === 'leader' && (links.isSurveying(nowMs) || this.#states.some(isPressing));
    return isWatchful ? 0 : this.#checkDueMs;
  }

  /** Called before the core is drained, so that the messages of a transfer leave at once. */
  turn(nowMs: number): void {
    const { core, successors } = this.#deps;
    const checksAll = nowMs >= this.#checkDueMs;
    this.#leaderSinceMs = core.role === 'leader' ? Math.min(this.#leaderSinceMs, nowMs) : Infinity;
    if (checksAll) {
      this.#checkDueMs = nowMs + this.#timeoutMs / CHECKS_PER_TIMEOUT;
      successors.observe(nowMs);
    } else if (core.role !== 'leader') return;
    for (const state of this.#states) if (checksAll || state.needsEveryTurn) this.#check(state, nowMs);
  }

  #check(state: ReasonState, nowMs: number): void {
    const { core, links, quiescence, successors } = this.#deps;
    const { reason } = state;
    const applies = core.role === 'leader' && reason.applies(nowMs);
    state.sinceMs = applies ? Math.min(state.sinceMs, nowMs) : Infinity;
    state.needsEveryTurn = reason.isUrgent === true;
    if (!applies) state.probePause.reset();
    if (!applies || !this.#isDue(state, nowMs)) return;
    if (reason.sitOut !== undefined) {
      const able = successors.rank(nowMs, reason);
      if (able.length === 0) return;
      this.#record(state, nowMs, { successors: able });
      const withTheirVoters = able.flatMap((id) => [id, ...links.surveyedPeersOf(id)]);
      stepDown(this.#deps, withTheirVoters, reason.sitOut * this.#timeoutMs);
    } else if (!core.transferring) {
      const target = successors.choose(nowMs, reason, state.probePause);
      if (target === 0) return;
      if (target === null || !quiescence.knowsIfLive(target)) state.needsEveryTurn = true;
      else {
        this.#record(state, nowMs, { target });
        core.transfer(target);
      }
    }
  }

  #isDue({ pause, reason, sinceMs, tenure }: ReasonState, nowMs: number): boolean {
    return (
      nowMs - sinceMs >= (reason.minDuration ?? 0) * this.#timeoutMs &&
      nowMs - this.#leaderSinceMs >= (reason.minTenure ?? 0) * this.#timeoutMs &&
      tenure.isOver(nowMs, this.#leaderSinceMs) &&
      pause.isOver(nowMs)
    );
  }

  #record({ pause, probePause, reason, tenure }: ReasonState, nowMs: number, choice: object): void {
    pause.begin(nowMs);
    tenure.begin(nowMs);
    probePause.reset();
    this.#deps.options.logger[reason.level]({ ...choice, ...reason.details?.() }, reason.message());
  }
}
