import { EMPTY, type Op } from './history.ts';

/** One element of a stack, with everything below it. Equal stacks are the same object. */
interface Slot {
  readonly id: number;
  readonly below: Slot | null;
  readonly size: number;
  /** Null for a placeholder: the value of an unknown push that has not been identified yet. */
  readonly value: string | null;
  /** A placeholder stands for one of the first `choices` unknown pushes. Zero for other slots. */
  readonly choices: number;
  /** The sum of `choices` over this slot and those below it. */
  readonly freedom: number;
  /** The earliest end of a pop that returned this value or one below it. */
  readonly goneMs: number;
}

/** `identify` names the push of the placeholder that is on top of the stack. */
type Step =
  | { readonly kind: 'execute' | 'identify'; readonly op: Op; readonly previous: Step | null }
  | { readonly kind: 'placeholder'; readonly previous: Step | null };

export interface State {
  readonly top: Slot | null;
  /** Unknown pops executed. They are interchangeable, so they are used in the order of their calls. */
  readonly pops: number;
  /** Unknown pushes executed, including placeholders. */
  readonly pushes: number;
  /** Those of `pushes` whose value has not been read. Unlike the others, a different order might not need them. */
  readonly assumed: number;
  /** One bit for each unknown push that has been identified. */
  readonly identified: bigint;
  readonly last: Step | null;
}

export const INITIAL: State = { top: null, pops: 0, pushes: 0, assumed: 0, identified: 0n, last: null };

/**
 * A model of a stack that executes an operation of unknown outcome only when an answer requires it. This loses no valid
 * order, because such an operation has no deadline and can be postponed until its effect is observed. Likewise, a size
 * shows only that some unknown push was executed, so the model does not choose one until the value is read or removed.
 *
 * In all methods, only operations that were called by `nowMs` can be executed.
 */
export class LazyStack {
  /** The number of states computed so far, as a measure of time and memory. */
  states = 0;
  readonly #unknownPops: readonly Op[];
  readonly #unknownPushes: readonly Op[];
  /** The index in `#unknownPushes` of each of their values. */
  readonly #indexOf: ReadonlyMap<string | null, number>;
  readonly #poppedBy = new Map<string | null, Op>();
  /** The latest call of a pop or top that returned each value. */
  readonly #lastReadMs = new Map<string | null, number>();
  /** Short names for the keys of `#slots`. Values that nobody read have none, because they are interchangeable. */
  readonly #valueIds = new Map<string | null, number>();
  readonly #slots = new Map<string, Slot>();

  /** `ops` must be in the order of their calls. */
  constructor(ops: readonly Op[]) {
    this.#unknownPops = ops.filter((op) => op.outcome === 'unknown' && op.kind === 'pop');
    this.#unknownPushes = ops.filter((op) => op.outcome === 'unknown' && op.kind === 'push');
    this.#indexOf = new Map(this.#unknownPushes.map((op, index) => [op.value, index]));
    for (const op of ops) {
      if (op.outcome !== 'ok' || typeof op.result !== 'string') continue;
      this.#lastReadMs.set(op.result, op.callMs);
      if (!this.#valueIds.has(op.result)) this.#valueIds.set(op.result, this.#valueIds.size);
      if (op.kind === 'pop') this.#poppedBy.set(op.result, op);
    }
  }

  /** The states that can follow an answered operation; none if its answer is impossible. */
  execute(state: State, op: Op, nowMs: number): State[] {
    const states: State[] = [];
    for (const before of this.#prepare(state, op, nowMs)) {
      if (before === null) continue;
      let { top } = before;
      if (op.kind === 'pop') top = top?.below ?? null;
      if (op.kind === 'push') {
        // The value would still be read after a value below it has been popped.
        if (top !== null && top.goneMs < (this.#lastReadMs.get(op.value) ?? op.callMs)) continue;
        top = this.#slot(top, op.value, 0);
      }
      this.states++;
      states.push({ ...before, top, last: { kind: 'execute', op, previous: before.last } });
    }
    return states;
  }

  /** Executes unknown operations so that `op` gives its answer. Null stands for an attempt that failed. */
  #prepare(state: State, op: Op, nowMs: number): (State | null)[] {
    if (op.kind === 'push' || op.kind === 'size') {
      if (typeof op.result !== 'number') return [];
      return [this.#resize(state, op.kind === 'push' ? op.result - 1 : op.result, nowMs)];
    }
    if (op.result === EMPTY) return [this.#resize(state, 0, nowMs)];
    const index = this.#indexOf.get(String(op.result));
    if (index === undefined || isIdentified(state, index)) {
      let at: State | null = state;
      while (at !== null && at.top?.value !== op.result) at = this.#shrink(at, nowMs);
      return [at];
    }
    // This is the first read of the value of an unknown push: it is a placeholder, or it is pushed now. After a top the
    // value remains on the stack, so every position at which it can be pushed is a different case.
    const options: (State | null)[] = [];
    for (let at: State | null = state; at !== null; at = this.#shrink(at, nowMs)) {
      options.push(at);
      if (op.kind === 'top' && at !== state) options.push(this.#grow(at, nowMs));
    }
    for (let at = this.#grow(state, nowMs); at !== null; at = this.#grow(at, nowMs)) {
      options.push(at);
      if (op.kind === 'pop') break;
    }
    return options.map((at) => at && this.#identify(at, index));
  }

  #resize(state: State, size: number, nowMs: number): State | null {
    let at: State | null = state;
    while (at !== null && sizeOf(at) > size) at = this.#shrink(at, nowMs);
    while (at !== null && sizeOf(at) < size) at = this.#grow(at, nowMs);
    return at !== null && sizeOf(at) === size ? at : null;
  }

  /** Executes an unknown push, as a placeholder. */
  #grow(state: State, nowMs: number): State | null {
    const choices = this.#unknownPushes.findLastIndex((op) => op.callMs <= nowMs) + 1;
    if (state.pushes >= choices) return null;
    this.states++;
    const top = this.#slot(state.top, null, choices);
    return {
      ...state,
      top,
      pushes: state.pushes + 1,
      assumed: state.assumed + 1,
      last: { kind: 'placeholder', previous: state.last },
    };
  }

  /** Executes an unknown pop, which can only remove a value that no answered operation still needs. */
  #shrink(state: State, nowMs: number): State | null {
    const { top } = state;
    const op = this.#unknownPops[state.pops];
    if (top === null || op === undefined || op.callMs > nowMs) return null;
    if (this.#poppedBy.has(top.value) || (this.#lastReadMs.get(top.value) ?? nowMs) > nowMs) return null;
    const at = top.value === null ? this.#identifyUnread(state, top.choices) : state;
    if (at === null) return null;
    this.states++;
    return { ...at, top: top.below, pops: at.pops + 1, last: { kind: 'execute', op, previous: at.last } };
  }

  /** Chooses the latest push whose value nobody read, because an earlier one fits wherever that one does. */
  #identifyUnread(state: State, choices: number): State | null {
    for (let index = choices - 1; index >= 0; index--) {
      if (!this.#lastReadMs.has(this.#unknownPushes[index]!.value) && !isIdentified(state, index))
        return this.#identify(state, index);
    }
    return null;
  }

  #identify(state: State, index: number): State | null {
    if (state.top === null || index >= state.top.choices) return null;
    const op = this.#unknownPushes[index]!;
    return {
      ...state,
      top: this.#slot(state.top.below, op.value, 0),
      assumed: state.assumed - (this.#lastReadMs.has(op.value) ? 1 : 0),
      identified: state.identified | (1n << BigInt(index)),
      last: { kind: 'identify', op, previous: state.last },
    };
  }

  #slot(below: Slot | null, value: string | null, choices: number): Slot {
    const key = `${below?.id} ${choices} ${this.#valueIds.get(value)}`;
    let slot = this.#slots.get(key);
    if (slot === undefined) {
      slot = {
        id: this.#slots.size,
        below,
        size: (below?.size ?? 0) + 1,
        value,
        choices,
        freedom: (below?.freedom ?? 0) + choices,
        goneMs: Math.min(below?.goneMs ?? Infinity, this.#poppedBy.get(value)?.endMs ?? Infinity),
      };
      this.#slots.set(key, slot);
    }
    return slot;
  }
}

export function sizeOf(state: State): number {
  return state.top?.size ?? 0;
}

function isIdentified(state: State, index: number): boolean {
  return ((state.identified >> BigInt(index)) & 1n) === 1n;
}

/** The operations that led to a state whose stack has no placeholders, in the order of their execution. */
export function orderOf(state: State): Op[] {
  const order: Op[] = [];
  const identified: Op[] = [];
  for (let step = state.last; step !== null; step = step.previous) {
    if (step.kind === 'identify') identified.push(step.op);
    else order.push(step.kind === 'placeholder' ? identified.pop()! : step.op);
  }
  return order.reverse();
}
