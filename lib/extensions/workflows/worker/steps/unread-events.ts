import type { Message, StepRecord } from '../../layout.ts';
import type { Branch, Branches } from './branch.ts';
import { hasLost, type Step } from './step.ts';

type Handler<Value, Result> = ((value: Value) => Result | PromiseLike<Result>) | null | undefined;

interface Wait {
  /** The branches that have awaited it, or have given it a callback. Undefined stands for code outside of all races. */
  readonly readers: Set<Branch | undefined>;
  isHandedOver: boolean;
  /** Whether a branch got its event before that branch lost. It may have used the event, or have left it in a variable. */
  hasReachedBranch: boolean;
  /** Whether the code has read it once more after its event had come. `await` and `Promise.race` look the same here. */
  isReadAgain: boolean;
  /** Set in a replay that finds out whether the code waits for those later reads. */
  readonly blocksLaterReads: boolean;
}

/** A `run.map` that has ended in the turn of the result `order`. */
export interface EndedMap {
  readonly order: number;
  /** For each of its concurrent loops: the result that ended it. A replay recognizes the map by them. */
  readonly lastOrders: readonly number[];
}

/** A promise that records who reads it. Unlike with a plain one, `await` calls its `then`. */
class WaitPromise extends Promise<unknown> {
  readonly #result: Promise<unknown>;
  readonly #wait: Wait;
  readonly #branches: Branches;

  constructor(result: Promise<unknown>, wait: Wait, branches: Branches) {
    super(() => undefined);
    this.#result = result;
    this.#wait = wait;
    this.#branches = branches;
  }

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<Done = unknown, Failed = never>(
    onDone?: Handler<unknown, Done>,
    onFailed?: Handler<unknown, Failed>,
  ): Promise<Done | Failed> {
    const reader = this.#branches.current;
    const result = this.#result;
    const wait = this.#wait;
    const isAgain =
      typeof onDone === 'function' && wait.isHandedOver && reader === undefined && wait.readers.size > 0;
    if (isAgain && wait.blocksLaterReads) return new Promise(() => undefined);
    const unlessLost = (): Promise<unknown> => {
      if (reader!.defeat !== undefined) return new Promise(() => undefined);
      if (typeof onDone === 'function') wait.hasReachedBranch = true;
      return result;
    };
    const next = (reader === undefined ? result : result.then(unlessLost, unlessLost)).then(onDone, onFailed);
    // A `catch` gets no event, and only passes it on.
    if (typeof onDone !== 'function')
      return new WaitPromise(next, wait, this.#branches) as Promise<Done | Failed>;
    wait.isReadAgain ||= isAgain;
    wait.readers.add(reader);
    return next;
  }
}

/**
 * Sorts the events that the waits of a round have taken, because `continueAsNew` deletes them with the journal. A wait that has
 * lost a race still takes its event, unless it was begun inside a branch of `run.race`.
 */
export class UnreadEvents {
  /** The place of a wait whose event does not reach the code that reads its promise again. */
  onlyReadOnce: string | undefined;
  readonly #branches: Branches;
  readonly #waits = new Map<Step, Wait>();
  /** By the order of a result: the order of the result in whose turn the code began that step. */
  readonly #causes = new Map<number, number>();
  /** In the order in which they have ended. */
  readonly #maps: EndedMap[] = [];
  /** The orders of the results that have led to `continueAsNew`. */
  readonly #needed = new Set<number>();

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Returns the promise that the code gets for a wait. */
  watch(step: Step, result: Promise<unknown>): Promise<unknown> {
    const wait: Wait = {
      readers: new Set(),
      isHandedOver: false,
      hasReachedBranch: false,
      isReadAgain: false,
      blocksLaterReads: step.place === this.onlyReadOnce,
    };
    this.#waits.set(step, wait);
    return new WaitPromise(result, wait, this.#branches);
  }

  noteMap(map: EndedMap): void {
    this.#maps.push(map);
  }

  noteResult(step: Step, { order, winner }: StepRecord): void {
    const wait = this.#waits.get(step);
    if (wait !== undefined) wait.isHandedOver = true;
    // A race shares the order of the result that has decided it.
    if (winner === undefined) this.#causes.set(order!, step.after);
  }

  /** Records that the result with this order has led to `continueAsNew`, and so have the results that led to its step. */
  noteNeeded(order: number): void {
    for (let at = order; at !== 0 && !this.#needed.has(at); at = this.#causes.get(at) ?? 0)
      this.#needed.add(at);
  }

  /**
   * Yields each of these waits unless it is needed by then, and each map to whose end such a wait has led. The latest come first, and a
   * map before its items, because each one that proves to be needed settles those that have led to it.
   */
  *unsettled(waits: readonly Step[]): Generator<Step | EndedMap> {
    const orderOf = (one: Step | EndedMap): number => ('lastOrders' in one ? one.order : one.record!.order!);
    const events = new Set(waits.map(orderOf));
    // By the order of a result: the latest of these events that has led to it. If that one is needed, so are the earlier ones.
    const lastEvents = new Map<number, number>();
    for (const [order, cause] of this.#causes)
      lastEvents.set(order, events.has(order) ? order : (lastEvents.get(cause) ?? 0));
    const followsEvent = (order: number): boolean => {
      const event = lastEvents.get(order) ?? 0;
      return event !== 0 && !this.#needed.has(event);
    };
    for (const one of [...waits, ...this.#maps].sort((a, b) => orderOf(a) - orderOf(b)).reverse())
      if ('lastOrders' in one ? one.lastOrders.some(followsEvent) : !this.isNeeded(one)) yield one;
  }

  isNeeded(step: Step): boolean {
    return this.#needed.has(step.record!.order!);
  }

  isReadAgain(step: Step): boolean {
    return this.#waits.get(step)!.isReadAgain;
  }

  /** Whether one of these results has led to `continueAsNew`. A race does not count, because other code may share the result that decided it. */
  needsAny(records: Iterable<StepRecord>): boolean {
    return [...records].some(({ order, winner }) => winner === undefined && this.#needed.has(order!));
  }

  /** Returns the waits whose events some code has seen, and the others. A branch keeps what it had received before it lost. */
  sort(): { seen: Step[]; unseen: Step[] } {
    const [seen, unseen]: [Step[], Step[]] = [[], []];
    for (const [step, { readers, hasReachedBranch, isHandedOver }] of this.#waits) {
      if (step.record?.event === undefined || (isHandedOver && hasLost(step))) continue;
      const isSeen = isHandedOver && readers.values().some((reader) => reader?.defeat === undefined);
      (isSeen || hasReachedBranch ? seen : unseen).push(step);
    }
    return { seen, unseen };
  }
}

/** Returns the events of these waits for the inbox of the next round, in the order in which they were taken. */
export function asCarried(waits: readonly Step[]): Message[] {
  return waits
    .map(({ record }) => record!)
    .sort((a, b) => a.order! - b.order!)
    .map(({ state, event, value, endedMs }) => ({
      event,
      value,
      sentMs: endedMs!,
      isChecked: state === 'done' || undefined,
      isCarried: true,
    }));
}
