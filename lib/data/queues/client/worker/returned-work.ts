import { types } from 'node:util';
import { isThenable } from '../../../../util/is-thenable.ts';
import { generatorError } from './generators.ts';

/** The deepest nesting of containers and promises that is searched, far more than a handler needs. */
const MAX_DEPTH = 16;

/**
 * Finds the work in what the handler of a batch has returned: promises, rejected entries and iterators, in arrays, sets, maps
 * and plain objects. A failure inside an element belongs to the whole batch, because the element may be a chunk of other jobs.
 */
export class ReturnedWork {
  /** None of these rejects. Each may add others before it resolves. */
  readonly #pending: Promise<void>[] = [];
  readonly #seen = new Set<object>();
  #failure: { readonly reason: unknown } | undefined;

  /** Returns a copy of `elements`, in which each promise will be replaced by its value, or by a rejected entry. */
  settle(elements: readonly unknown[]): unknown[] {
    const settled = [...elements];
    const put = (i: number, value: unknown): void => {
      settled[i] = value;
      const result = unwrapSettled(value);
      if (!isRejectedEntry(result)) this.#search(result, 0, null);
    };
    for (const [i, element] of elements.entries())
      if (!isThenable(element)) put(i, element);
      else
        this.#await(
          element,
          (value) => put(i, value),
          (reason) => void (settled[i] = { status: 'rejected', reason }),
        );
    return settled;
  }

  /** Calls `finish` when all promises have settled, unless there is a failure of the batch to throw. */
  whenSettled<Result>(finish: () => Result): Result | Promise<Result> {
    if (this.#pending.length > 0)
      return Promise.all(this.#pending.splice(0)).then(() => this.whenSettled(finish));
    if (this.#failure !== undefined) throw this.#failure.reason;
    return finish();
  }

  #search(value: unknown, depth: number, parent: object | null): void {
    if (typeof value !== 'object' || value === null || depth > MAX_DEPTH || this.#seen.has(value)) return;
    // Only a container of objects can be part of a cycle, so flat results are not remembered.
    if (parent !== null) this.#seen.add(parent);
    const neverRun = generatorError(value);
    if (neverRun !== undefined) this.#fail(neverRun);
    else if (isRejectedEntry(value)) this.#fail(value.reason);
    else if (isThenable(value)) {
      this.#seen.add(value);
      this.#await(
        value,
        (result) => this.#search(result, depth + 1, null),
        (reason) => this.#fail(reason),
      );
    } else for (const content of contentsOf(value)) this.#search(content, depth + 1, value);
  }

  #await(
    promise: PromiseLike<unknown>,
    onValue: (value: unknown) => void,
    onReason: (reason: unknown) => void,
  ): void {
    this.#pending.push(Promise.resolve(promise).then(onValue).catch(onReason));
  }

  #fail(reason: unknown): void {
    this.#failure ??= { reason };
  }
}

/** Instances of classes are not entered, and getters are not called: both are the program's own business. */
function contentsOf(value: object): Iterable<unknown> {
  if (Array.isArray(value)) return value as unknown[];
  const prototype = Object.getPrototypeOf(value) as object | null;
  // An object from another realm, as under Jest, has another `Object.prototype`.
  if (prototype === null || Object.getPrototypeOf(prototype) === null)
    return Object.keys(value).map((key): unknown => Object.getOwnPropertyDescriptor(value, key)?.value);
  return types.isMap(value) || types.isSet(value) ? value.values() : [];
}

/** Returns the value in a fulfilled entry of `Promise.allSettled`. Other results are returned unchanged. */
export function unwrapSettled(result: unknown): unknown {
  return isEntry(result, 'fulfilled', 'value') ? (result as PromiseFulfilledResult<unknown>).value : result;
}

export function isRejectedEntry(result: unknown): result is PromiseRejectedResult {
  return isEntry(result, 'rejected', 'reason');
}

/** A result with further fields is the program's own, such as a payment that was rejected. */
function isEntry(result: unknown, status: string, field: string): boolean {
  if (typeof result !== 'object' || result === null || !(field in result)) return false;
  return (result as { status?: unknown }).status === status && Object.keys(result).length === 2;
}
