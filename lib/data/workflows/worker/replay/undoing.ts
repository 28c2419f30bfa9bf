import { parsePlace, type StepKind, type StepRecord } from '../../layout.ts';
import { describePlace, hasEffect } from './course.ts';
import type { Hold } from './hold.ts';

type Cause = 'a failure' | 'a wait';

/**
 * The replay of a cancelled run. Its code gets the results that it had at the cancellation, and stays at the steps that had
 * none. Then the functions that it has given to `onCancel` are called, the last one first.
 */
export class Undoing {
  /** The results from this order on belong to those functions. */
  readonly from: number;
  hasBegun = false;
  /** The steps that the code has come to before. If it was refunding already, a handler finds that refund by its name. */
  readonly passed: Map<string, StepRecord> = new Map();
  readonly #handlers: (() => unknown)[] = [];
  readonly #isResumed: boolean;
  readonly #isStrict: boolean;
  /** The steps since the last `onCancel`. */
  readonly #latest: string[] = [];
  /** What the code has got since then to which a refund could be its answer. */
  #cause: Cause | undefined;
  /** The steps that may have undone work already, with what they have followed. */
  readonly #suspects = new Map<string, Cause>();

  constructor(from: number, isResumed: boolean, isStrict: boolean) {
    this.from = from;
    this.#isResumed = isResumed;
    this.#isStrict = isStrict;
  }

  add(handler: () => unknown): void {
    this.#handlers.push(handler);
    if (this.hasBegun) return;
    // A step with an undoing of its own is no refund. After a failure, the handler may be for the next step instead.
    const last = this.#latest.at(-1)!;
    if (this.#suspects.get(last) === 'a wait') this.#suspects.delete(last);
    this.#cause = undefined;
    this.#latest.length = 0;
  }

  noteResult(place: string, { state }: StepRecord): void {
    if (this.hasBegun || this.#handlers.length === 0) return;
    if (state === 'failed') this.#cause = 'a failure';
    else if (this.#isStrict && ['event', 'race'].includes(parsePlace(place).kind)) this.#cause ??= 'a wait';
  }

  /** Code that gives up without a failed step may have refunded in any of its latest steps. */
  noteThrow(): void {
    if (this.hasBegun || this.#cause === 'a failure') return;
    for (const place of this.#latest) this.#suspects.set(place, 'a failure');
  }

  /** Returns a hold if this step of a handler might undo something twice, or be skipped by mistake. */
  doubt(place: string, record: StepRecord | undefined): Hold | undefined {
    if (!this.hasBegun || this.#isResumed || !hasEffect(place)) return undefined;
    const [suspect] = this.#suspects;
    let why: string;
    if (record === undefined && suspect !== undefined)
      why =
        `may repeat ${describePlace(suspect[0])}, if that has undone work after ${suspect[1]}. Resume the run to carry it out, or cancel it with force` +
        (suspect[1] === 'a wait'
          ? '. To declare that a step is no refund, call run.onCancel right after it'
          : '');
    else if ((record?.order ?? Infinity) < this.from && this.#suspects.get(place) !== 'a failure')
      why = 'has the name of a finished step. Give it a name of its own, or resume the run to skip it';
    else return undefined;
    return {
      kind: 'held',
      reason: `${describePlace(place)} of onCancel ${why}`,
      step: parsePlace(place).name,
    };
  }

  /** Notes a step that the code has come to, and returns whether it must stay there. */
  stops(kind: StepKind, place: string, record: StepRecord | undefined): boolean {
    if (this.hasBegun) return false;
    if (record !== undefined) this.passed.set(place, record);
    if (record !== undefined && hasEffect(place)) {
      this.#latest.push(place);
      if (this.#cause !== undefined) this.#suspects.set(place, this.#cause);
    }
    return kind !== 'race' && (record?.order ?? Infinity) >= this.from;
  }

  /** Whether the code need not come to this record, or not yet. */
  excuses(place: string, { after = 0 }: StepRecord): boolean {
    return this.passed.has(place) || (!this.hasBegun && after >= this.from);
  }

  async run(): Promise<void> {
    this.hasBegun = true;
    for (let undo; (undo = this.#handlers.pop()) !== undefined;) await undo();
  }
}
