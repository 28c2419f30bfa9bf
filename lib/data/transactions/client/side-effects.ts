import { AsyncLocalStorage } from 'node:async_hooks';
import type { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import {
  commandWatch,
  type CommandWatcher,
  type WatchedCaller,
  type WatchedWrite,
} from '../../../client/calls/command-watch.ts';
import type { Step } from './steps.ts';
import { nestedTransaction, nestedWithNewKey, writeInFunction } from './write-refusals.ts';

/** Enough of a command to see its name and key, and how many commands of one attempt are kept. */
const HEAD_BYTES = 1024;
const MAX_HEADS = 100;
const MAX_ANSWERED_KEYS = 10_000;
/** A transaction gives up when it has caused its own conflict this often. */
const MAX_OWN_CONFLICTS = 10;

const current = new AsyncLocalStorage<SideEffects | undefined>();
let running = 0;

/** What the attempts of one transaction share. */
export class RepeatedEffects {
  /** The client of the transaction: see `PinningCalls.identity`. */
  readonly client: object;
  /** The function that has started the transaction, if that is a transaction's. */
  readonly outer: SideEffects | undefined;
  /** Why the transaction must fail, even if its function catches this; null if it need not. */
  fault: CordwoodError | null = null;
  /** The idempotency keys of the function's commands that have their results. A repeat has no effect, and so needs no order. */
  answeredKeys: Set<string> | undefined;
  ownConflicts = 0;

  constructor(client: object, outer: SideEffects | undefined) {
    this.client = client;
    this.outer = outer;
  }

  /** Whether further attempts would only do more harm. */
  get isHopeless(): boolean {
    return this.ownConflicts >= MAX_OWN_CONFLICTS;
  }

  /** A sentence for the error of the transaction; null if there is nothing to say. */
  get advice(): string | null {
    if (this.ownConflicts === 0) return null;
    return 'The transaction function writes through a client to the data that it reads. Make that change through tx';
  }
}

/** A hold that the leader has during an attempt. */
export interface Hold {
  /** What the previous attempt has read. */
  readonly steps: readonly Step[];
  giveUp(): void;
}

/**
 * What one run of a transaction's function does besides using `tx`. A write through the transaction's own client is refused unless
 * it is safe to repeat. Other clients may belong to other clusters, so their writes are external effects like any other.
 *
 * No call of the function may wait for the writes that the leader holds back for it. Its own client's reads skip them, and so do the
 * writes that need no order. Any other call that would wait ends the hold.
 */
export class SideEffects implements WatchedCaller {
  /** The uses of idempotency keys by its client during the previous attempt, by their numbers in `RunningKeys`. */
  readonly lastKeys: readonly [from: number, to: number];
  readonly #shared: RepeatedEffects;
  #hold: Hold | null;
  /** The beginnings of the commands that the function has sent. */
  #heads: Buffer[] | undefined;
  /** Whether the function has made a write that would end a hold. */
  #endsHolds = false;
  #isRunning = false;

  constructor(shared: RepeatedEffects, hold: Hold | null, lastKeys: SideEffects['lastKeys']) {
    this.#shared = shared;
    this.#hold = hold;
    this.lastKeys = lastKeys;
  }

  /** Returns the innermost function that the caller is part of. A callback that has outlived a function is no part of it. */
  static around(): SideEffects | undefined {
    return running === 0 ? undefined : SideEffects.#firstRunning(current.getStore());
  }

  static #firstRunning(effects: SideEffects | undefined): SideEffects | undefined {
    while (effects !== undefined && !effects.#isRunning) effects = effects.#shared.outer;
    return effects;
  }

  static readonly #watcher: CommandWatcher = {
    caller: () => SideEffects.around(),
    outside: (run) => current.run(undefined, run),
  };

  get #outer(): SideEffects | undefined {
    return SideEffects.#firstRunning(this.#shared.outer);
  }

  /** Returns the innermost function, from this one on, that belongs to a transaction of `client`. */
  of(client: object): SideEffects | undefined {
    return this.#shared.client === client ? this : this.#outer?.of(client);
  }

  get isHolding(): boolean {
    return this.#hold !== null || this.#outer?.isHolding === true;
  }

  isHoldingFor(client: object): boolean {
    return this.isHolding && this.of(client) !== undefined;
  }

  /** Runs the function. Call `unwatch` when it has ended. */
  watch(work: () => unknown): unknown {
    this.#isRunning = true;
    running++;
    commandWatch.watcher = SideEffects.#watcher;
    return current.run(this, work);
  }

  unwatch(): void {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    if (--running === 0) commandWatch.watcher = null;
  }

  admit(write: WatchedWrite): 'inOrder' | 'overtaking' | CordwoodError {
    const { client, command, idempotencyKey } = write;
    const own = this.of(client);
    if (own !== undefined && idempotencyKey === undefined && !write.isRepeatable)
      return (own.#shared.fault ??= writeInFunction(command));
    if (command.length === 0) return 'inOrder';
    const isRepeat =
      idempotencyKey !== undefined &&
      own !== undefined &&
      own.#shared.answeredKeys?.has(idempotencyKey) === true;
    const needsOrder = !isRepeat && !write.isIndependent;
    // In the next attempt, a write with a key is a repeat.
    this.#noteWrite(Buffer.from(command.subarray(0, HEAD_BYTES)), needsOrder, idempotencyKey !== undefined);
    return this.isHolding ? 'overtaking' : 'inOrder';
  }

  #noteWrite(head: Buffer, needsOrder: boolean, hasKey: boolean): void {
    const heads = (this.#heads ??= []);
    if (heads.length < MAX_HEADS) heads.push(head);
    this.#endsHolds ||= needsOrder && !hasKey;
    if (this.#hold !== null && (needsOrder || mentions([head], this.#hold.steps))) this.#giveUpHold();
    const outer = this.#outer;
    if (outer !== undefined) outer.#noteWrite(head, needsOrder, hasKey);
  }

  noteAnswered(client: object, idempotencyKey: string): void {
    for (let own = this.of(client); own !== undefined; own = own.#outer?.of(client)) {
      const keys = (own.#shared.answeredKeys ??= new Set());
      if (keys.size < MAX_ANSWERED_KEYS) keys.add(idempotencyKey);
    }
  }

  endHolds(): void {
    this.#endsHolds = true;
    this.#giveUpHold();
    this.#outer?.endHolds();
  }

  #giveUpHold(): void {
    this.#hold?.giveUp();
    this.#hold = null;
  }

  /** False if the function would end the next hold as well. */
  get suitsHold(): boolean {
    return !this.#endsHolds;
  }

  /**
   * Refuses a transaction with changes inside this one.
   *
   * @param hasNewKey whether it has an idempotency key, but had another in the previous attempt
   * @throws CordwoodError `UNSUPPORTED` always
   */
  refuseNested(hasNewKey: boolean): never {
    throw (this.#shared.fault ??= hasNewKey ? nestedWithNewKey() : nestedTransaction());
  }

  /** Called with the condition at which the attempt has failed. */
  conflicted(stale: Step): void {
    if (mentions(this.#heads, [stale])) this.#shared.ownConflicts++;
  }
}

/** Whether one of the commands names the subject of one of the steps. */
function mentions(heads: readonly Buffer[] | undefined, steps: readonly Step[]): boolean {
  if (heads === undefined) return false;
  return steps.some(({ fields: { name, key } }) => {
    const subject = Buffer.concat([name, key].filter((text) => typeof text === 'string').map(encodeValue));
    return heads.some((head) => head.includes(subject));
  });
}
