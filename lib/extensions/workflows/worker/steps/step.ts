import type { StepRecord } from '../../layout.ts';

/** One call of `run.step`, `run.sleep` or the like, in one execution of the code. */
export interface Step {
  readonly place: string;
  readonly name: string;
  /** The branch of a race that has begun it. */
  readonly branch:
    | {
        readonly defeat: Promise<unknown> | undefined;
        readonly past: object | undefined;
        add(place: string): void;
      }
    | undefined;
  /** `after`, `since` and `renamed` are copied into the step's record: see `StepRecord`. */
  readonly after: number;
  readonly since: number | undefined;
  readonly renamed?: string | undefined;
  /** What is stored, or is about to be; undefined at first. */
  record: StepRecord | undefined;
  /**
   * The step's pending write. The next write waits for it, so that a retry of the first cannot overwrite the
   * second.
   */
  saving: Promise<unknown> | undefined;
  /** Settles the promise that the code has received. */
  readonly handOver: (record: StepRecord) => void;
}

/** A place in the order of results. */
export interface Turn {
  readonly order: number;
  readonly step: Step;
  /** Undefined until it is stored; null if the step has not ended after all. */
  record: StepRecord | null | undefined;
}

/** Returns the promise that the code gets for a step, and what settles it. */
export function pendingResult<Result>(outcomeOf: (record: StepRecord) => Result): {
  promise: Promise<Result>;
  handOver: Step['handOver'];
} {
  const { promise, resolve, reject } = Promise.withResolvers<Result>();
  const handOver: Step['handOver'] = (ended) => {
    try {
      resolve(outcomeOf(ended));
    } catch (error) {
      // The code may be awaiting another step first, and an unhandled rejection would end each worker in turn.
      promise.catch(() => undefined);
      reject(error instanceof Error ? error : new Error(String(error)));
    }
  };
  return { promise, handOver };
}

export function hasLost({ branch }: Step): boolean {
  return branch?.defeat !== undefined;
}

/**
 * The results that the code has asked for, and has not received yet. They are handed over strictly by their
 * `order`, both the first time and in a replay. Otherwise a race that the fast step has won would later go to
 * the one that is listed first.
 */
export class ResultOrder {
  /** The highest order after which a stored step has begun. */
  readonly survived: number = 0;
  /** Sorted by descending order, so that the next turn is the last element. */
  readonly #turns: Turn[] = [];
  #highest: number;

  /** New results get orders above `floor`. */
  constructor(stored: Iterable<StepRecord>, floor = 0) {
    this.#highest = floor;
    for (const { order = 0, after = 0 } of stored) {
      this.#highest = Math.max(this.#highest, order);
      this.survived = Math.max(this.survived, after);
    }
  }

  get highest(): number {
    return this.#highest;
  }

  /** Adds a stored result, or reserves the next order for a new one. */
  add(step: Step, record?: StepRecord, order: number = record?.order ?? ++this.#highest): Turn {
    const turns = this.#turns;
    const turn = { order, step, record };
    let low = 0;
    for (let high = turns.length; low < high;) {
      const middle = (low + high) >> 1;
      if (turns[middle]!.order > turn.order) low = middle + 1;
      else high = middle;
    }
    turns.splice(low, 0, turn);
    return turn;
  }

  /** Removes and returns the next result, unless that is not stored yet. */
  next(): Turn | undefined {
    return this.first?.record === undefined ? undefined : this.#turns.pop();
  }

  /** The turn that is next, also if its result is not stored yet. */
  get first(): Turn | undefined {
    const turns = this.#turns;
    for (let turn; (turn = turns.at(-1)) !== undefined; turns.pop())
      if (turn.record === undefined || (turn.record !== null && !hasLost(turn.step))) return turn;
    return undefined;
  }
}
