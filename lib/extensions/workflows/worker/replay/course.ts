import { parsePlace, type StepRecord } from '../../layout.ts';
import type { Step } from '../steps/step.ts';

const NOUNS = { step: 'step', sleep: 'sleep', event: 'wait', child: 'child', race: 'race' } as const;

export function describePlace(place: string): string {
  const { kind, name } = parsePlace(place);
  return `the ${NOUNS[kind]} ${JSON.stringify(name)}`;
}

export function hasEffect(place: string): boolean {
  const { kind } = parsePlace(place);
  return kind === 'step' || kind === 'child';
}

/** Compares the steps that the code reaches in a replay with those that the run reached before. */
export class Course {
  readonly #unasked: ReadonlyMap<string, StepRecord>;
  readonly #isExcused: (place: string, record: StepRecord) => boolean;
  /** Where the run was: at the steps that wait, or else at those that began last. */
  readonly #front: string[] = [];
  /** By the order of a result: a step that began after it, and whose own result the code has received. */
  readonly #followers = new Map<number, string>();
  /** False once steps have been added or waived, which changes the order among parallel branches. */
  #isInOrder = true;

  /** `unasked`: the records of the run, from which the replay removes those that the code reaches. */
  constructor(
    unasked: ReadonlyMap<string, StepRecord>,
    isExcused: (place: string, record: StepRecord) => boolean,
  ) {
    this.#unasked = unasked;
    this.#isExcused = isExcused;
    let latest = 0;
    for (const [place, { state, after = 0, since, isSkipped, isWaived }] of unasked) {
      if (since !== undefined || isWaived === true) this.#isInOrder = false;
      // A step that a deployment has added lies before the waits that the run had reached.
      const rank = state === 'waiting' ? Number.MAX_SAFE_INTEGER - Number(since !== undefined) : after;
      if (state === 'abandoned' || isSkipped === true || rank < latest) continue;
      if (rank > latest) this.#front.length = 0;
      latest = rank;
      this.#front.push(place);
    }
  }

  /** Whether the code has reached every step of the journal. */
  get isComplete(): boolean {
    for (const place of this.#unasked.keys()) if (this.#isMissed(place)) return false;
    return true;
  }

  /** Whether the code has reached the point where the run was, although it may have skipped steps on its way. */
  get isAtFront(): boolean {
    return !this.#front.some((place) => this.#isMissed(place));
  }

  /** The places that the code has not reached, the earliest first. */
  get missed(): string[] {
    return [...this.#unasked]
      .filter(([place]) => this.#isMissed(place))
      .sort(([, a], [, b]) => (a.after ?? 0) - (b.after ?? 0) || a.startedMs - b.startedMs)
      .map(([place]) => place);
  }

  noteResult(step: Step, { after }: StepRecord): void {
    if (this.#unasked.size === 0) return;
    if (step.since !== undefined) this.#isInOrder = false;
    else if (after !== undefined) this.#followers.set(after, step.place);
  }

  /**
   * Returns a step that followed this record in the run, although the code has already received that step's
   * result.
   */
  followerOf({ order }: StepRecord): string | undefined {
    return this.#isInOrder && order !== undefined ? this.#followers.get(order) : undefined;
  }

  #isMissed(place: string): boolean {
    const record = this.#unasked.get(place);
    return (
      record !== undefined &&
      record.state !== 'abandoned' &&
      record.isWaived !== true &&
      !this.#isExcused(place, record)
    );
  }
}
