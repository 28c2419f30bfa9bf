/** One call by a client and its result. */
export interface Operation<I, O> {
  readonly client: number | string;
  readonly input: I;
  /** The answer. Undefined if there was none, so that it is unknown whether the operation took place. */
  readonly output: O | undefined;
  /** Times of the call and of its answer (`Infinity` without one), on one clock for all clients. */
  readonly callMs: number;
  readonly returnMs: number;
}

/** How the object behaves if only one client uses it. */
export interface SequentialModel<S, I, O> {
  readonly initial: S;
  /**
   * Returns the state after `input` if the operation can give this answer in `state` (undefined: any answer), otherwise
   * null.
   */
  step(state: S, input: I, output: O | undefined): S | null;
  /** Returns a key for the state; equal states must have equal keys. */
  keyOf(state: S): number | string;
  /**
   * For an operation without an answer: the time by which a client had seen its effect, so that it must have taken
   * place; `Infinity` if no client did. Absent: always `Infinity`. This narrows the search.
   */
  seenMs?(operation: Operation<I, O>, operations: readonly Operation<I, O>[]): number;
  /**
   * Names the part of the object that the operation concerns. Operations on different parts are independent and checked
   * separately. Absent: there is only one part.
   */
  partOf?(input: I): string;
  /** Describes an operation for explanations. */
  describe?(operation: Operation<I, O>): string;
  describeState?(state: S): string;
}

export type Verdict =
  | { readonly ok: true; readonly steps: number }
  | {
      readonly ok: false;
      readonly part: string;
      /** The search was abandoned before it was complete, so the result is not known. */
      readonly undecided: boolean;
      /** Why the operations are not linearizable, as text for people. */
      readonly explanation: string;
    };

/** The search is abandoned after this many steps. */
const MAX_STEPS = 1_000_000;

/**
 * Checks whether the operations can be put in one order that explains every answer and in which each takes place
 * between its call and its return (Herlihy and Wing). Operations without an answer may take place at any time after
 * their call, or never.
 *
 * The search is Wing and Gong's with Lowe's memoization: no set of operations is tried twice in the same state.
 * Independent parts are checked one by one (Horn and Kroening's P-compositionality).
 *
 * @example
 * const verdict = checkLinearizable(stackModel, operations);
 * if (!verdict.ok) console.error(verdict.explanation);
 */
export function checkLinearizable<S, I, O>(
  model: SequentialModel<S, I, O>,
  operations: readonly Operation<I, O>[],
): Verdict {
  const parts = new Map<string, Operation<I, O>[]>();
  for (const operation of operations) {
    const part = model.partOf?.(operation.input) ?? '';
    const list = parts.get(part);
    if (list) list.push(operation);
    else parts.set(part, [operation]);
  }
  let steps = 0;
  for (const [part, list] of parts) {
    const search = new Search(model, list);
    // Most operations without an answer either did not take place or were seen, so an order with few unseen ones is
    // found much faster.
    let found = search.run(0);
    for (let most = 1; found === 'no' && search.heldBack; most *= 4) found = search.run(most);
    steps += search.steps;
    if (found === 'yes') continue;
    const undecided = found === 'gave up';
    return { ok: false, part, undecided, explanation: search.explain(part, undecided) };
  }
  return { ok: true, steps };
}

interface Choice<S> {
  readonly state: S;
  readonly candidates: readonly number[];
  tried: number;
  /** The operation that was chosen last; −1 if none. */
  chosen: number;
}

/**
 * Operations are numbered in the order of their calls: first those that must have taken place, then the others. The
 * former are placed almost in order, so the first one not yet placed and the few placed after it describe the whole
 * set.
 */
class Search<S, I, O> {
  readonly #model: SequentialModel<S, I, O>;
  readonly #operations: readonly Operation<I, O>[];
  /** The latest time at which each operation took place; Infinity if it may not have taken place at all. */
  readonly #endMs: readonly number[];
  /** Number of operations that must have taken place. */
  readonly #sure: number;
  readonly #done: boolean[];
  #seen = new Set<string>();
  #first = 0;
  /** Number of operations that must still be placed. */
  #open = 0;
  /** Number of optional operations that have been placed, and how many may be. */
  #extra = 0;
  #mostExtra = 0;
  /** Set if more optional operations might have helped. */
  heldBack = false;
  steps = 0;
  /** The longest beginning of the history that could be explained. */
  #best: number[] = [];
  #bestState: S;

  constructor(model: SequentialModel<S, I, O>, operations: readonly Operation<I, O>[]) {
    this.#model = model;
    const timed = operations.map((o) => ({
      o,
      endMs: o.output === undefined ? (model.seenMs?.(o, operations) ?? Infinity) : o.returnMs,
    }));
    const order = (a: (typeof timed)[0], b: (typeof timed)[0]): number =>
      Number(a.endMs === Infinity) - Number(b.endMs === Infinity) || a.o.callMs - b.o.callMs;
    timed.sort(order);
    this.#operations = timed.map(({ o }) => o);
    this.#endMs = timed.map(({ endMs }) => endMs);
    this.#sure = timed.filter(({ endMs }) => endMs < Infinity).length;
    this.#done = timed.map(() => false);
    this.#bestState = model.initial;
  }

  /** Searches for an order with at most `mostExtra` operations that need not have taken place. */
  run(mostExtra: number): 'yes' | 'no' | 'gave up' {
    this.#seen = new Set();
    this.#done.fill(false);
    this.#first = 0;
    this.#open = this.#sure;
    this.#extra = 0;
    this.#mostExtra = mostExtra;
    this.heldBack = false;
    const path: Choice<S>[] = [this.#choice(this.#model.initial)];
    while (this.#open > 0) {
      const choice = path[path.length - 1]!;
      if (choice.chosen >= 0) this.#set(choice.chosen, false);
      choice.chosen = -1;
      const next = choice.candidates[choice.tried++];
      if (next === undefined) {
        this.#keepIfBest(path);
        path.pop();
        if (path.length === 0) return 'no';
        continue;
      }
      if (++this.steps > MAX_STEPS) {
        this.#keepIfBest(path);
        return 'gave up';
      }
      const { input, output } = this.#operations[next]!;
      const state = this.#model.step(choice.state, input, output);
      if (state === null) continue;
      this.#set(next, true);
      choice.chosen = next;
      const key = `${this.#key()} ${this.#model.keyOf(state)}`;
      if (this.#seen.has(key)) continue;
      this.#seen.add(key);
      path.push(this.#choice(state));
    }
    return 'yes';
  }

  /** Called only where a path ends: a copy at each step would take time in the square of a history's length. */
  #keepIfBest(path: readonly Choice<S>[]): void {
    if (path.length - 1 <= this.#best.length) return;
    this.#best = path.slice(0, -1).map(({ chosen }) => chosen);
    this.#bestState = path.at(-1)!.state;
  }

  explain(part: string, undecided: boolean): string {
    const model = this.#model;
    const tell = (i: number): string => {
      const o = this.#operations[i]!;
      const what = model.describe?.(o) ?? `${JSON.stringify(o.input)} → ${JSON.stringify(o.output)}`;
      return `  [${o.callMs.toFixed(1)}, ${o.returnMs.toFixed(1)}] client ${o.client}: ${what}`;
    };
    const placed = new Set(this.#best);
    const left = this.#operations.map((_, i) => i).filter((i) => !placed.has(i));
    const end = left.reduce((least, i) => Math.min(least, this.#endMs[i]!), Infinity);
    const stuck = left.filter((i) => this.#operations[i]!.callMs <= end);
    return [
      `${undecided ? `undecided after ${this.steps} steps` : 'not linearizable'}${part === '' ? '' : `: ${part}`}`,
      `at most ${this.#best.length} of the ${this.#sure} operations that ` +
        'took effect can be linearized; the longest valid order ends with',
      ...this.#best.slice(-8).map(tell),
      model.describeState
        ? `which leaves ${model.describeState(this.#bestState)}, where none of these can come next:`
        : 'then none of:',
      ...stuck.slice(0, 20).map(tell),
    ].join('\n');
  }

  /** Returns the operations that may come next: those called before any open operation has ended. */
  #choice(state: S): Choice<S> {
    let candidates: number[] = [];
    let end = Infinity;
    for (let i = this.#first; i < this.#sure && this.#operations[i]!.callMs <= end; i++) {
      if (this.#done[i]) continue;
      candidates.push(i);
      end = Math.min(end, this.#endMs[i]!);
    }
    // The operation that ended first is tried first, because that is usually the real order.
    candidates = candidates.filter((i) => this.#operations[i]!.callMs <= end);
    candidates.sort((a, b) => this.#endMs[a]! - this.#endMs[b]!);
    for (let i = this.#sure; i < this.#operations.length && this.#operations[i]!.callMs <= end; i++) {
      if (this.#done[i]) continue;
      if (this.#extra < this.#mostExtra) candidates.push(i);
      else this.heldBack = true;
    }
    return { state, candidates, tried: 0, chosen: -1 };
  }

  #set(index: number, done: boolean): void {
    this.#done[index] = done;
    if (index >= this.#sure) {
      this.#extra += done ? 1 : -1;
      return;
    }
    this.#open += done ? -1 : 1;
    if (!done) this.#first = Math.min(this.#first, index);
    else while (this.#done[this.#first] && this.#first < this.#sure) this.#first++;
  }

  #key(): string {
    let key = `${this.#first}`;
    // An operation that was called after the end of an open one cannot have been placed.
    let end = Infinity;
    for (let i = this.#first; i < this.#sure && this.#operations[i]!.callMs <= end; i++) {
      if (this.#done[i]) key += `,${i}`;
      else end = Math.min(end, this.#endMs[i]!);
    }
    if (this.#extra === 0) return key;
    for (let i = this.#sure; i < this.#operations.length; i++) if (this.#done[i]) key += `,${i}`;
    return key;
  }
}
