import type { StepKind, StepRecord } from '../../layout.ts';
import { hasLost, type Step, type Turn } from './step.ts';

/** A step that a deployment has put where a stored one used to begin, or that follows such a step. */
interface Added {
  /** The order of the result after which the stored step began. */
  readonly gap: number;
  readonly since: number;
}

/**
 * Keeps a plain `Promise.race` from changing its winner when a deployment adds a step to the winning branch. While that step
 * runs, the stored result of the loser would overtake it.
 *
 * The races of the code cannot be seen, but a loser can: no step has begun after its result. So such results are held back
 * until the added steps have led to the stored step that they precede.
 */
export class AddedSteps {
  /** By the order of a result: how many of the stored steps that began after it the code has not asked for yet. */
  readonly #unasked = new Map<number, number>();
  readonly #open = new Map<Step, Added>();
  readonly #highest: number;
  #held: Turn[] = [];
  /** Set while the code reacts to the result of an added step. */
  #current: Added | undefined;

  /** `highest`: the highest order among the records. */
  constructor(records: Iterable<StepRecord>, highest: number) {
    this.#highest = highest;
    for (const record of records) this.#count(record, 1);
  }

  /** Returns the `since` of a step that begins after the result with this order. */
  since(after: number, record: StepRecord | undefined): number | undefined {
    if (record !== undefined) return record.since;
    return this.#isGap(this.#current?.gap ?? after) ? (this.#current?.since ?? this.#highest) : undefined;
  }

  noteBegin(kind: StepKind, step: Step): void {
    const { after, since, record } = step;
    if (record !== undefined) this.noteAsked(record);
    // An event or a child may depend on a step that only a held result leads to.
    if (since !== undefined && (kind === 'step' || kind === 'sleep'))
      this.#open.set(step, { gap: this.#current?.gap ?? after, since });
  }

  noteAsked(record: StepRecord): void {
    this.#count(record, -1);
  }

  noteResult(step: Step): void {
    const added = this.#open.get(step);
    this.#current = added !== undefined && this.#isGap(added.gap) ? added : undefined;
    this.#open.delete(step);
  }

  /** Keeps a turn and returns true, if its result must wait. */
  hold(turn: Turn): boolean {
    return this.#mustWait(turn) && this.#held.push(turn) > 0;
  }

  /** Returns the held turns, once the first of them need not wait any longer. */
  release(): readonly Turn[] | undefined {
    const held = this.#held;
    if (held.length === 0 || this.#mustWait(held[0]!)) return undefined;
    this.#held = [];
    return held;
  }

  #mustWait({ order }: Turn): boolean {
    if (this.#open.size === 0 || this.#unasked.has(order)) return false;
    for (const [step, { gap, since }] of this.#open)
      if (hasLost(step) || !this.#isGap(gap)) this.#open.delete(step);
      else if (gap < order && order <= since) return true;
    return false;
  }

  #isGap(order: number): boolean {
    return (this.#unasked.get(order) ?? 0) > 0;
  }

  #count({ after }: StepRecord, change: number): void {
    if (after !== undefined) this.#unasked.set(after, (this.#unasked.get(after) ?? 0) + change);
  }
}
