import { types } from 'node:util';

/** Refuses a promise, and handles its rejection: an unhandled one would end the process. */
export function synchronous<T>(what: string, result: T): T {
  if (!types.isPromise(result)) return result;
  result.catch(() => undefined);
  throw new TypeError(`${what} must answer at once, and not with a promise`);
}

/**
 * The time at which a machine's `tick` is due. The result of the program's function is kept until the next change,
 * because nodes ask often.
 */
export class DueTime {
  readonly #ask: () => number | null;
  #known: number | null | undefined;

  constructor(ask: () => number | null) {
    this.#ask = ask;
  }

  /** Called when the state has changed. */
  forget(): void {
    this.#known = undefined;
  }

  /** @throws TypeError if the program's answer is not a time */
  get(): number | null {
    if (this.#known !== undefined) return this.#known;
    // Programs in JavaScript may return undefined.
    const dueMs = (this.#ask() as number | null | undefined) ?? null;
    if (dueMs !== null && (typeof dueMs !== 'number' || Number.isNaN(dueMs)))
      throw new TypeError(`dueMs must return milliseconds since 1970 or null, not ${String(dueMs)}`);
    return (this.#known = dueMs);
  }
}
