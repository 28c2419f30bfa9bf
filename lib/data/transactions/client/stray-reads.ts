import { CordwoodError } from '../../../../protocol/errors.ts';
import { decodeOrKeep } from '../../../machine/shared/answer-value.ts';
import { warnOnce } from '../../../util/warn-once.ts';
import type { Step } from './steps.ts';

const AWAIT_THEM =
  'Await every read: instead of forEach(async …), use for … of, or await Promise.all(items.map(…))';

/**
 * Judges the reads that a function has left under way. A right program may leave one, such as the loser of a `Promise.race` or
 * a read that only one branch needs. So they cause a warning, unless the changes show that an `await` is missing: one comes
 * after the function's end, or was computed from a promise.
 */
export class StrayReads {
  /** How many changes the function has made. */
  changes = 0;
  readonly #isStrict: boolean;
  #hasAny = false;
  #hasLateChange = false;

  constructor(isStrict: boolean) {
    this.#isStrict = isStrict;
  }

  /** Whether nothing may be committed. */
  get areSlip(): boolean {
    return this.#hasAny && (this.#isStrict || this.#hasLateChange);
  }

  /** Called if a read is under way when the function ends, or begins after that. */
  onStray(): void {
    this.#hasAny = true;
  }

  /** `isLate`: whether the function has ended. */
  onChange(isLate: boolean): void {
    this.changes++;
    this.#hasLateChange ||= isLate;
  }

  /** @throws CordwoodError `BAD_COMMAND` if a change was computed from a read that was not awaited */
  check(changes: readonly Step[]): void {
    if (!this.#hasAny) return;
    if (changes.some(usesPromise)) throw notAwaited();
    warnOnce(
      'CORDWOOD_READ_NOT_AWAITED',
      'a transaction function returned while reads were still pending. ' +
        `${AWAIT_THEM}. With strict: true, the transaction would have failed`,
    );
  }
}

export function notAwaited(): CordwoodError {
  return new CordwoodError(
    'BAD_COMMAND',
    `the transaction has changed nothing, because its function returned while reads were still pending. ${AWAIT_THEM}`,
  );
}

/**
 * Makes a read's promise fail where it is used in place of its value. `read < 1` would skip a check, and
 * `{ ...read, seen: true }` would wipe a record. The first calls `valueOf`; the second copies it, and no value may have a function.
 */
export function mustBeAwaited<T>(read: Promise<T>): Promise<T> {
  read.valueOf = refuseUse;
  return read;
}

function refuseUse(): never {
  throw notAwaited();
}

function usesPromise({ fields }: Step): boolean {
  return Object.values(fields).some((field) =>
    isOfPromise(field instanceof Uint8Array ? decodeOrKeep(field, 0, field.length) : field),
  );
}

/** Whether a value contains what a promise becomes in a sum or in a text. */
function isOfPromise(value: unknown): boolean {
  if (typeof value === 'string') return value.includes('[object Promise]');
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return Number.isNaN(value);
  return Object.values(value).some(isOfPromise);
}
