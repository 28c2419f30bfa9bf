import type { Components } from '../0-base/hooks/components.ts';
import type { TurnHooks } from '../0-base/hooks/hooks.ts';
import { ANY_CAUSE, Cause, type Causes } from '../0-base/loop/cause.ts';
import type { TurnLoop } from '../0-base/loop/turn-loop.ts';

/** A component, with what it has said at the end of the last turn that woke it. */
export class Duty {
  readonly name: string;
  readonly owner: TurnHooks;
  /** Bound, which saves a method lookup that V8 cannot cache across so many classes. */
  readonly turn: ((nowMs: number) => void) | undefined;
  readonly #nextTurnMs: ((nowMs: number) => number) | undefined;
  readonly #nextVisitMs: ((nowMs: number) => number) | undefined;
  wakesOn: Causes = ANY_CAUSE;
  turnMs: number = Infinity;
  /** From then on, a turn visits all components. */
  visitMs: number = Infinity;

  constructor(name: string, owner: TurnHooks) {
    this.name = name;
    this.owner = owner;
    this.turn = owner.turn?.bind(owner);
    this.#nextTurnMs = owner.nextTurnMs?.bind(owner);
    this.#nextVisitMs = owner.nextVisitMs?.bind(owner);
  }

  renew(nowMs: number): void {
    this.wakesOn = (this.owner.wakesOn ?? ANY_CAUSE) | Cause.other;
    this.turnMs = this.#nextTurnMs?.(nowMs) ?? Infinity;
    // The deadlines of requests are frequent, and their owners ask for `Cause.time`. Any other is a rare event.
    const rareMs = (this.wakesOn & Cause.time) === 0 ? this.turnMs : Infinity;
    this.visitMs = Math.min(rareMs, this.#nextVisitMs?.(nowMs) ?? Infinity);
  }
}

/** The duties that a turn visits at one of its steps, in their order. */
export type Stage = readonly Duty[];

/**
 * Decides which components a turn visits, and keeps their deadlines.
 *
 * Invariant: a component that a turn skips would have done nothing, and would have named no earlier deadline. The simulator checks
 * that (`SleepCheck`). If it is broken anyway, the work is late by `maxSleepMs`, plus the time until the next turn.
 */
export class Agenda {
  readonly #loop: Pick<TurnLoop, 'causes'>;
  readonly #components: Components;
  readonly #maxSleepMs: number;
  readonly #duties: Duty[] = [];
  /** The earliest deadlines of all duties. */
  #turnMs = Infinity;
  #visitMs = Infinity;
  /** When all components were last visited. */
  #allVisitedMs = -Infinity;
  /** For the simulator: called at the end of each turn. */
  onSettled: ((duties: readonly Duty[], nowMs: number) => void) | null = null;

  constructor(loop: Pick<TurnLoop, 'causes'>, components: Components, maxSleepMs: number) {
    this.#loop = loop;
    this.#components = components;
    this.#maxSleepMs = maxSleepMs;
  }

  /** Puts the named components on the agenda. One component may be in several stages. */
  stage(names: readonly string[]): Stage {
    return names.flatMap((name) =>
      this.#components.turnTakersOf(name).map((owner) => {
        const known = this.#duties.find((duty) => duty.owner === owner);
        if (known === undefined) this.#duties.push(new Duty(name, owner));
        return known ?? this.#duties.at(-1)!;
      }),
    );
  }

  /** Adds the deadlines that have come to the causes of the turn. */
  begin(nowMs: number): void {
    const loop = this.#loop;
    if (nowMs >= this.#visitMs) loop.causes = ANY_CAUSE;
    else if (nowMs >= this.#turnMs) loop.causes |= Cause.time;
    if (loop.causes === ANY_CAUSE) this.#allVisitedMs = nowMs;
  }

  isAwake(stage: Stage): boolean {
    const { causes } = this.#loop;
    for (const duty of stage) if ((duty.wakesOn & causes) !== 0) return true;
    return false;
  }

  visit(stage: Stage, nowMs: number): void {
    const loop = this.#loop;
    // A duty may add causes, so they are read again for each.
    for (const duty of stage) if ((duty.wakesOn & loop.causes) !== 0) duty.turn?.(nowMs);
  }

  /** Asks the components that this turn has woken for their deadlines. Returns when the next turn is needed. */
  settle(nowMs: number): number {
    const { causes } = this.#loop;
    let turnMs = Infinity;
    let visitMs = this.#allVisitedMs + this.#maxSleepMs;
    for (const duty of this.#duties) {
      if ((duty.wakesOn & causes) !== 0) duty.renew(nowMs);
      if (duty.turnMs < turnMs) turnMs = duty.turnMs;
      if (duty.visitMs < visitMs) visitMs = duty.visitMs;
    }
    this.#turnMs = turnMs;
    this.#visitMs = visitMs;
    this.onSettled?.(this.#duties, nowMs);
    return turnMs;
  }
}
