import { AsyncLocalStorage } from 'node:async_hooks';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { commandWatch, type CommandWatcher } from '../../../client/calls/command-watch.ts';
import { warnOnce } from '../../../util/warn-once.ts';
import type { Step } from './steps.ts';

/** Enough of a command to see its name and key, and how many commands of one attempt are kept. */
const HEAD_BYTES = 1024;
const MAX_HEADS = 100;
/** A transaction gives up when it has caused its own conflict this often. */
const MAX_OWN_CONFLICTS = 10;
const USE_TX = 'Make the change through tx, give it an idempotencyKey, or make it after the transaction';

const current = new AsyncLocalStorage<SideEffects | undefined>();
let watched = 0;

/**
 * What the function of a transaction does besides using `tx`, and would do again in each attempt.
 *
 * It is watched only from the second attempt on, because a first attempt repeats nothing.
 */
export class SideEffects {
  /** Why the transaction must fail, even if its function catches this; null if it need not. */
  fault: CordwoodError | null = null;
  /** The uses of idempotency keys by its client during the last attempt, by their numbers in `RunningKeys`. */
  lastKeys: readonly [from: number, to: number] = [0, 0];
  readonly #owner: object;
  /** Whether an earlier attempt may have committed a transaction of its own, and whether this one may have. */
  #hadNested: boolean;
  #hasNested = false;
  /** The beginnings of the commands that this attempt has sent. */
  #heads: Buffer[] = [];
  #hasSafeNested = false;
  /** Whether the program knows that it writes in each attempt, and needs no warning. */
  #isDeclared = false;
  #writingAttempts = 0;
  #ownConflicts = 0;
  #isWatched = false;

  /** `owner` stands for the client. */
  constructor(owner: object, hadNested: boolean) {
    this.#owner = owner;
    this.#hadNested = hadNested;
  }

  /** Returns the side effects of the `owner`'s transaction in whose function the caller is running, if any. */
  static around(owner: object): SideEffects | undefined {
    const effects = watched === 0 ? undefined : current.getStore();
    return effects !== undefined && effects.#isWatched && effects.#owner === owner ? effects : undefined;
  }

  /** Whether the last attempt has sent commands. */
  get hasWritten(): boolean {
    return this.#heads.length > 0 || this.#hasSafeNested;
  }

  /** Whether further attempts would only do more harm. */
  get isHopeless(): boolean {
    return this.#ownConflicts >= MAX_OWN_CONFLICTS;
  }

  /** A sentence for the error of the transaction; null if there is nothing to say. */
  get advice(): string | null {
    if (this.#writingAttempts === 0) return null;
    return `The transaction function writes through a client, and those writes were repeated in each attempt. ${USE_TX}`;
  }

  /** Runs an attempt. Call `unwatch` when it has ended. */
  watch(work: () => unknown): unknown {
    this.#hadNested ||= this.#hasNested;
    this.#heads = [];
    this.#hasSafeNested = false;
    this.#isWatched = true;
    watched++;
    commandWatch.watcher = SideEffects.#watcher;
    return current.run(this, work);
  }

  unwatch(): void {
    if (!this.#isWatched) return;
    this.#isWatched = false;
    if (--watched === 0) commandWatch.watcher = null;
  }

  /**
   * Called before a transaction within this one sends changes without an idempotency key.
   *
   * @throws CordwoodError `UNSUPPORTED` if that may be the second time
   */
  admitNested(): void {
    this.#hasNested = true;
    if (this.#hadNested) this.#refuseNested('');
  }

  /** Like `admitNested`, for one with a key. `isNew`: whether it had another in the last attempt, so that the key is no protection. */
  admitKeyed(isNew: boolean): void {
    this.#hasSafeNested = true;
    if (isNew) this.#refuseNested(', and with a different idempotencyKey than in the previous attempt');
  }

  /** Like `admitNested`, for one that the program has declared safe to repeat. */
  admitIndependent(): void {
    this.#hasSafeNested = this.#isDeclared = true;
  }

  #refuseNested(detail: string): never {
    throw (this.fault ??= new CordwoodError(
      'UNSUPPORTED',
      `client.transaction was called inside a transaction that had to run again${detail}. The ` +
        'outer transaction has changed nothing, but the inner one may have been committed once, ' +
        'in an earlier attempt. Pass tx to the inner function instead, or set independent: true ' +
        'on the inner transaction if it is safe to repeat',
      { outcome: 'unknown' },
    ));
  }

  /** Called with the condition at which an attempt has failed. */
  conflicted({ fields: { name, key } }: Step): void {
    const subject = Buffer.concat([name, key].filter((text) => typeof text === 'string').map(encodeValue));
    if (this.#heads.some((head) => head.includes(subject))) this.#ownConflicts++;
  }

  static readonly #watcher: CommandWatcher = {
    listener: () => {
      const effects = current.getStore();
      return effects !== undefined && effects.#isWatched ? effects.#onCommand : undefined;
    },
    outside: (run) => current.run(undefined, run),
  };

  readonly #onCommand = (bytes: Uint8Array, start: number, end: number): void => {
    if (this.#heads.length === MAX_HEADS) return;
    if (this.#heads.push(Buffer.from(bytes.subarray(start, Math.min(end, start + HEAD_BYTES)))) > 1) return;
    this.#writingAttempts++;
    if (this.#isDeclared) return;
    warnOnce(
      'CORDWOOD_WRITE_IN_TRANSACTION',
      'a transaction is being retried, and its function writes through a client ' +
        `instead of tx, so each attempt repeats that write. ${USE_TX}`,
    );
  };
}
