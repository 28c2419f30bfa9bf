import { CordwoodError } from '../../../../protocol/errors.ts';
import { sourceHashOf } from './origin.ts';

/** So many of the latest keys are remembered. */
const MAX_RECENT = 4096;

/** What tells a transaction from another with the same idempotency key. */
export interface KeyUser {
  readonly work: object;
  readonly hasFingerprint: boolean;
  /** The watch on the function that it was called from, if there is one. */
  readonly around: object | undefined;
}

/**
 * The idempotency keys of a client's running transactions. The cluster takes a transaction for the repeat of an inner one
 * with the same key, if they touch the same data, and drops its changes. Only the client can see that.
 */
export class RunningKeys {
  /** The oldest running transaction with each key. */
  readonly #oldest = new Map<string, KeyUse>();

  /** A ring of the latest uses. */
  readonly #recent: (readonly [key: string, source: number])[] = [];
  /** How many uses there have been. */
  count = 0;

  /**
   * Whether the uses from number `from` to before `to` have this source only with other keys, as if a key were made for each
   * call. False if they are forgotten.
   */
  hadOtherKey(key: string, work: object, from: number, to: number): boolean {
    if (from < this.count - MAX_RECENT) return false;
    const uses = Array.from({ length: to - from }, (_, i) => this.#recent[(from + i) % MAX_RECENT]!);
    const source = sourceHashOf(work);
    return uses.every((use) => use[0] !== key) && uses.some((use) => use[1] === source);
  }

  begin(key: string, user: KeyUser): KeyUse {
    this.#recent[this.count++ % MAX_RECENT] = [key, sourceHashOf(user.work)];
    const outer = this.#oldest.get(key);
    const use = new KeyUse(user, outer, () => outer === undefined && this.#oldest.delete(key));
    if (outer === undefined) this.#oldest.set(key, use);
    return use;
  }
}

/** One transaction's use of its key. */
export class KeyUse {
  readonly end: () => unknown;
  readonly #user: KeyUser;
  readonly #outer: KeyUse | undefined;
  #watch: object | undefined;
  #isTaken = false;

  constructor(user: KeyUser, outer: KeyUse | undefined, end: () => unknown) {
    this.#user = user;
    this.#outer = outer;
    this.end = end;
  }

  /** Resets the flag, because an inner transaction would run again in this attempt. */
  beginAttempt(watch: object): void {
    this.#watch = watch;
    this.#isTaken = false;
  }

  committed(): void {
    const outer = this.#outer;
    if (outer === undefined) return;
    const { work, hasFingerprint, around } = this.#user;
    // The cluster compares fingerprints, and with equal ones the source may differ.
    const isOther =
      !(hasFingerprint && outer.#user.hasFingerprint) &&
      sourceHashOf(work) !== sourceHashOf(outer.#user.work);
    if (isOther || (around !== undefined && around === outer.#watch)) outer.#isTaken = true;
  }

  /** @throws CordwoodError `KEY_REUSED` if another transaction was committed with the key during this attempt */
  assertNotTaken(): void {
    if (!this.#isTaken) return;
    throw new CordwoodError(
      'KEY_REUSED',
      'another transaction with this idempotency key, probably inside this one, was committed ' +
        'while this transaction was running. This transaction has changed nothing. Pass tx to ' +
        'the inner function, or give each transaction a unique key',
    );
  }
}
