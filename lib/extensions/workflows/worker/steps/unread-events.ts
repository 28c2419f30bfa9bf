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
  /** How many steps the code has begun. */
  begun = 0;
  readonly #branches: Branches;
  /** The `serial` of the step whose result the code has received last. */
  #lastSerial = -1;
  readonly #waits = new Map<Step, Wait>();
  /** By the order of a result: the order of the result in whose turn the code began that step. */
  readonly #causes = new Map<number, number>();
  /** By the order of a result: the last results of the items of each `run.map` that ended in its turn. */
  readonly #joined = new Map<number, number[]>();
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

  /**
   * Records that a `run.map` has ended in the turn of the result `order`, and only because it also had all of `others`.
   *
   * @param begun its value when the map started. An earlier step, such as a deadline, may also resume code that has not waited for the map.
   */
  noteJoin(order: number, others: readonly number[], begun: number): void {
    if (this.#lastSerial < begun) return;
    this.#joined.set(order, [...(this.#joined.get(order) ?? []), ...others]);
  }

  noteResult(step: Step, { order, winner }: StepRecord): void {
    const wait = this.#waits.get(step);
    if (wait !== undefined) wait.isHandedOver = true;
    // A race shares the order of the result that has decided it.
    if (winner !== undefined) return;
    this.#causes.set(order!, step.after);
    this.#lastSerial = step.serial;
  }

  /** Records that the result with this order has led to `continueAsNew`, and so have the results that led to its step. */
  noteNeeded(order: number): void {
    const open = [order];
    for (const at of open) {
      if (at === 0 || this.#needed.has(at)) continue;
      this.#needed.add(at);
      open.push(this.#causes.get(at) ?? 0);
      for (const other of this.#joined.get(at) ?? []) open.push(other);
    }
  }

  isNeeded(step: Step): boolean {
    return this.#needed.has(step.record!.order!);
  }

  isReadAgain(step: Step): boolean {
    return this.#waits.get(step)!.isReadAgain;
  }

  /** Whether one of these results has led to `continueAsNew`. */
  needsAny(records: Iterable<StepRecord>): boolean {
    return [...records].some(({ order }) => this.#needed.has(order!));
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
