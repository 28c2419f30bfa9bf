import { parsePlace, type StepKind, type StepRecord } from '../../layout.ts';
import { describePlace, hasEffect } from './course.ts';
import type { HoldCause } from './hold.ts';

/**
 * The replay of a cancelled run. Its code gets the results that it had at the cancellation, and stays at the steps that had
 * none. Then the functions that it has given to `onCancel` are called, the last one first.
 */
export class Undoing {
  /** The results from this order on belong to those functions. */
  readonly from: number;
  hasBegun = false;
  /**
   * The steps that the code reached before the undoing began. If it was refunding already, a handler finds
   * that refund by its name.
   */
  readonly passed: Map<string, StepRecord> = new Map();
  readonly #handlers: (() => unknown)[] = [];
  readonly #isResumed: boolean;
  /** The steps since the last `onCancel`. */
  readonly #latest = new Set<string>();
  /** Whether a step has failed since then. */
  #hasFailed = false;
  /** The steps that have followed a failure, and so may have undone work already. */
  readonly #afterFailure = new Set<string>();

  constructor(from: number, isResumed: boolean) {
    this.from = from;
    this.#isResumed = isResumed;
  }

  add(handler: () => unknown): void {
    this.#handlers.push(handler);
    if (this.hasBegun) return;
    this.#hasFailed = false;
    this.#latest.clear();
  }

  noteFailure(): void {
    if (!this.hasBegun && this.#handlers.length > 0) this.#hasFailed = true;
  }

  /** Code that gives up without a failed step, as after a timeout, may have refunded in any of its latest steps. */
  noteThrow(): void {
    if (!this.hasBegun && !this.#hasFailed) for (const place of this.#latest) this.#afterFailure.add(place);
  }

  /** Returns a hold if this step of a handler might undo something twice, or be skipped by mistake. */
  doubt(place: string, record: StepRecord | undefined): HoldCause | undefined {
    if (!this.hasBegun || this.#isResumed || !hasEffect(place)) return undefined;
    const [answer] = this.#afterFailure;
    let why: string;
    if (record === undefined && answer !== undefined)
      why =
        `may repeat ${describePlace(answer)}, which may already have undone work after a failure. ` +
        'Resume the run to execute the onCancel step, or cancel the run with force';
    else if ((record?.order ?? Infinity) < this.from && !this.#afterFailure.has(place))
      why = 'has the name of a finished step. Give it a unique name, or resume the run to skip it';
    else return undefined;
    return {
      kind: 'held',
      reason: `${describePlace(place)} of onCancel ${why}`,
      step: parsePlace(place).name,
    };
  }

  /** Notes a step that the code has reached, and returns whether it must stay there. */
  stops(kind: StepKind, place: string, record: StepRecord | undefined): boolean {
    if (this.hasBegun) return false;
    if (record !== undefined) this.passed.set(place, record);
    if (record !== undefined && hasEffect(place)) {
      this.#latest.add(place);
      if (this.#hasFailed) this.#afterFailure.add(place);
    }
    return kind !== 'race' && (record?.order ?? Infinity) >= this.from;
  }

  /** Whether the code need not reach this record, or not yet. */
  excuses(place: string, { after = 0 }: StepRecord): boolean {
    return this.passed.has(place) || (!this.hasBegun && after >= this.from);
  }

  async run(): Promise<void> {
    this.hasBegun = true;
    for (let undo; (undo = this.#handlers.pop()) !== undefined;) await undo();
  }
}
