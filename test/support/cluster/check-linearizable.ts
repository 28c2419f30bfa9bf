import assert from 'node:assert/strict';
import { applyTo, EMPTY, type Op } from './history.ts';
import { INITIAL, LazyStack, orderOf, sizeOf, type State } from './lazy-stack.ts';

/** The default limit for all passes of one search together is this, plus `STATES_PER_OP` for each operation. */
const BASE_STATES = 3_000_000;
const STATES_PER_OP = 100;
/** A pass keeps at most this many times its width in prefixes of each length. */
const PREFIXES_PER_WIDTH = 16;

export interface Verdict {
  readonly linearizable: boolean;
  /** The search reached its limit, so the history may or may not be valid. `linearizable` is false. */
  readonly undecided: boolean;
  readonly states: number;
  /** The operations that could not follow the longest valid prefix that was found. */
  readonly stuckAt: readonly Op[];
}

/** The beginning of an order. It contains the answered operations before index `next`, except those in `pending`. */
interface Prefix {
  readonly state: State;
  /** Exactly the operations that can come next: those that were called by `nowMs`. */
  readonly pending: readonly number[];
  readonly next: number;
  /** The earliest end of an answered operation that the prefix does not contain. */
  readonly nowMs: number;
}

/**
 * Checks whether the operations on one stack have an order that explains all answers, and in which an operation that
 * ended before another began comes first. Operations of unknown outcome may be placed anywhere after their call, or
 * nowhere. Each value must be pushed only once, and the history must end with a pop that finds the stack empty.
 *
 * This is a beam search: it extends prefixes by one answered operation at a time and keeps only the most promising. If
 * that fails, it retries with a wider beam. Neither verdict depends on that heuristic: an order is accepted only after
 * a replay on a plain stack, and a violation is reported only by a pass that discarded nothing.
 */
export function checkLinearizable(
  ops: readonly Op[],
  maxStates: number = BASE_STATES + STATES_PER_OP * ops.length,
): Verdict {
  const byCall = ops.toSorted((a, b) => a.callMs - b.callMs);
  const answered = byCall.filter((op) => op.outcome === 'ok');
  const stack = new LazyStack(byCall);
  let longest = -1;
  let stuckAt: readonly Op[] = [];
  for (let width = 1; ; width *= 4) {
    let prefixes = [prefixOf(answered, INITIAL, [], 0)];
    let exhaustive = true;
    for (let length = 0; length < answered.length && prefixes.length > 0; length++) {
      if (length > longest) {
        longest = length;
        stuckAt = prefixes[0]!.pending.map((index) => answered[index]!);
      }
      const distinct = new Map<string, Prefix>();
      for (const prefix of prefixes) {
        for (const longer of extend(answered, stack, prefix)) distinct.set(keyOf(longer), longer);
        if (stack.states > maxStates)
          return { linearizable: false, undecided: true, states: stack.states, stuckAt };
      }
      prefixes = mostPromising([...distinct.values()], width);
      if (prefixes.length < distinct.size) exhaustive = false;
    }
    if (prefixes.length > 0) {
      const { state } = prefixes[0]!;
      assert(state.top === null, 'the history must end with an empty stack');
      verify(orderOf(state), answered);
      return { linearizable: true, undecided: false, states: stack.states, stuckAt: [] };
    }
    if (exhaustive) return { linearizable: false, undecided: false, states: stack.states, stuckAt };
  }
}

/** Adds the operations from index `from` that can come next to `pending`. */
function prefixOf(answered: readonly Op[], state: State, pending: number[], from: number): Prefix {
  let nowMs = Infinity;
  for (const index of pending) nowMs = Math.min(nowMs, answered[index]!.endMs);
  let next = from;
  for (; next < answered.length && answered[next]!.callMs <= nowMs; next++) {
    pending.push(next);
    nowMs = Math.min(nowMs, answered[next]!.endMs);
  }
  return { state, pending, next, nowMs };
}

function extend(answered: readonly Op[], stack: LazyStack, prefix: Prefix): Prefix[] {
  const { state, pending, next, nowMs } = prefix;
  // An operation that fits now and changes nothing can be moved to the front of any valid continuation.
  const read = pending.find((index) => onlyObserves(answered[index]!, state));
  const longer: Prefix[] = [];
  for (const index of read === undefined ? pending : [read]) {
    for (const after of stack.execute(state, answered[index]!, nowMs))
      longer.push(prefixOf(answered, after, pending.toSpliced(pending.indexOf(index), 1), next));
  }
  return longer;
}

function onlyObserves(op: Op, state: State): boolean {
  if (op.kind === 'size') return op.result === sizeOf(state);
  if (op.result === EMPTY) return state.top === null;
  return op.kind === 'top' && op.result === state.top?.value;
}

/** Prefixes of the same length and with the same key have the same continuations. */
function keyOf({ pending, state }: Prefix): string {
  return `${pending.join()} ${state.top?.id} ${state.pops} ${state.identified.toString(32)}`;
}

/**
 * Prefers prefixes that leave more unknown operations for later. At most `width` of them have the same answered
 * operations and stack size, so that variants of an old decision do not displace the alternatives of the current one.
 */
function mostPromising(prefixes: Prefix[], width: number): Prefix[] {
  const counts = new Map<string, number>();
  return prefixes
    .sort(
      ({ state: a }, { state: b }) => a.assumed - b.assumed || (b.top?.freedom ?? 0) - (a.top?.freedom ?? 0),
    )
    .filter(({ pending, state }) => {
      const group = `${pending.join()} ${sizeOf(state)}`;
      const count = (counts.get(group) ?? 0) + 1;
      counts.set(group, count);
      return count <= width;
    })
    .slice(0, width * PREFIXES_PER_WIDTH);
}

/** Checks an order against the definition of linearizability, so that a bug in the search cannot hide a violation. */
function verify(order: readonly Op[], answered: readonly Op[]): void {
  const placed = new Set(order);
  assert(placed.size === order.length, 'the order repeats an operation');
  for (const op of answered) assert(placed.has(op), 'the order omits an answered operation');
  const stack: string[] = [];
  let nowMs = -Infinity;
  for (const op of order) {
    nowMs = Math.max(nowMs, op.callMs);
    assert(nowMs <= op.endMs, 'the order contradicts real time');
    const result = applyTo(stack, op.kind, op.value);
    assert(
      op.outcome === 'unknown' || (op.outcome === 'ok' && op.result === result),
      'the order contradicts an answer',
    );
  }
}
