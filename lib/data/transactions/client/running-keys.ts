import { CordwoodError } from '../../../../protocol/errors.ts';

/**
 * The idempotency keys of a client's running transactions. The cluster takes a transaction for the repeat of an inner one
 * with the same key, if they touch the same data, and drops its changes. Only the client can see that.
 */
export class RunningKeys {
  /** The oldest running transaction with each key. */
  readonly #oldest = new Map<string, KeyUse>();

  begin(key: string, work: object, hasFingerprint: boolean): KeyUse {
    const outer = this.#oldest.get(key);
    const use = new KeyUse(
      work,
      hasFingerprint,
      outer,
      () => outer === undefined && this.#oldest.delete(key),
    );
    if (outer === undefined) this.#oldest.set(key, use);
    return use;
  }
}

/** One transaction's use of its key. */
export class KeyUse {
  readonly end: () => unknown;
  readonly #work: object;
  readonly #hasFingerprint: boolean;
  readonly #outer: KeyUse | undefined;
  #isTaken = false;

  constructor(work: object, hasFingerprint: boolean, outer: KeyUse | undefined, end: () => unknown) {
    this.#work = work;
    this.#hasFingerprint = hasFingerprint;
    this.#outer = outer;
    this.end = end;
  }

  /** An inner transaction would run again in this attempt. */
  beginAttempt(): void {
    this.#isTaken = false;
  }

  committed(): void {
    const outer = this.#outer;
    // The cluster compares fingerprints. And with the same source, this is a repeat that has overtaken the first call.
    if (outer === undefined || (this.#hasFingerprint && outer.#hasFingerprint)) return;
    if (sourceOf(this.#work) !== sourceOf(outer.#work)) outer.#isTaken = true;
  }

  /** @throws CordwoodError `KEY_REUSED` if another function was committed with the key during this attempt */
  assertNotTaken(): void {
    if (!this.#isTaken) return;
    throw new CordwoodError(
      'KEY_REUSED',
      'another transaction with this idempotency key, probably inside this one, was committed while it ran. This one has ' +
        'changed nothing. Pass tx to the inner function, or give each a key of its own',
    );
  }
}

function sourceOf(work: object): string {
  return Function.prototype.toString.call(work);
}
