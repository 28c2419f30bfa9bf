import { isThenable } from '../util/is-thenable.ts';
import { isIterator, RETURNED_ITERATOR } from './generator-functions.ts';

/** The deepest nesting of containers and promises that is searched, far more than a handler needs. */
const MAX_DEPTH = 16;

/** Makes what a worker throws for a result that holds an iterator. Another run would return one again. */
export type IteratorFailure = (message: string) => unknown;

const typeError: IteratorFailure = (message) => new TypeError(message);

/** Stands for a promise that has rejected. Unlike an entry of `Promise.allSettled`, it cannot be the program's own data. */
export class Rejection {
  readonly reason: unknown;

  constructor(reason: unknown) {
    this.reason = reason;
  }
}

/**
 * The rule of all workers for what a handler has returned: its work has ended when all promises in its arrays and plain objects
 * have settled, and has failed if one has rejected, or if it holds an iterator. Everything else is data.
 *
 * Returns the result, or a promise of it. If that is an array, each of its promises is replaced by its value.
 */
export function afterReturnedWork(returned: unknown, iteratorFailure: IteratorFailure = typeError): unknown {
  if (isThenable(returned))
    return Promise.resolve(returned).then((result) => afterReturnedWork(result, iteratorFailure));
  if (typeof returned !== 'object' || returned === null) return returned;
  const work = new ReturnedWork(iteratorFailure);
  const values = work.settle(Array.isArray(returned) ? returned : [returned]);
  return work.whenSettled(() => {
    for (const value of values) if (value instanceof Rejection) throw value.reason;
    return Array.isArray(returned) && returned.some(isThenable) ? values : returned;
  });
}

/** Finds the work in the results of one call of a handler. See `afterReturnedWork`. */
export class ReturnedWork {
  readonly #iteratorFailure: IteratorFailure;
  /** None of these rejects. Each may add others before it resolves. */
  readonly #pending: Promise<void>[] = [];
  #seen: Set<object> | undefined;
  /** The first failure inside an element. */
  #failure: Rejection | undefined;

  constructor(iteratorFailure: IteratorFailure) {
    this.#iteratorFailure = iteratorFailure;
  }

  /** Returns a copy of `elements`, in which each promise will be replaced by its value, or by a `Rejection`. */
  settle(elements: readonly unknown[]): unknown[] {
    const settled = [...elements];
    const put = (i: number, value: unknown): void => this.#search((settled[i] = value), 0, null);
    for (const [i, element] of elements.entries())
      if (!isThenable(element)) put(i, element);
      else
        this.#await(
          element,
          (value) => put(i, value),
          (reason) => void (settled[i] = new Rejection(reason)),
        );
    return settled;
  }

  /** Calls `finish` when all promises have settled, unless there is a failure inside an element to throw. */
  whenSettled<Result>(finish: () => Result): Result | Promise<Result> {
    if (this.#pending.length > 0)
      return Promise.all(this.#pending.splice(0)).then(() => this.whenSettled(finish));
    if (this.#failure !== undefined) throw this.#failure.reason;
    return finish();
  }

  /**
   * Instances of classes are not entered, and getters are not called: both are the program's own business. That includes sets
   * and maps, because `(job) => seen.add(job.id)` returns all that the program has collected.
   *
   * @param _depth 0 for an element
   */
  protected contentsOf(value: object, _depth: number): Iterable<unknown> {
    if (Array.isArray(value)) return value as unknown[];
    const prototype = Object.getPrototypeOf(value) as object | null;
    // An object from another realm, as under Jest, has another `Object.prototype`.
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null) return [];
    return Object.keys(value).map((key): unknown => Object.getOwnPropertyDescriptor(value, key)?.value);
  }

  protected fail(reason: unknown): void {
    this.#failure ??= new Rejection(reason);
  }

  #search(value: unknown, depth: number, parent: object | null): void {
    if (typeof value !== 'object' || value === null || depth > MAX_DEPTH || this.#seen?.has(value)) return;
    // Only a container of objects can be part of a cycle, so flat results are not remembered.
    if (parent !== null) (this.#seen ??= new Set()).add(parent);
    try {
      if (isIterator(value)) this.fail(this.#iteratorFailure(RETURNED_ITERATOR));
      else if (isThenable(value)) {
        (this.#seen ??= new Set()).add(value);
        this.#await(
          value,
          (result) => this.#search(result, depth + 1, null),
          (reason) => this.fail(reason),
        );
      } else for (const content of this.contentsOf(value, depth)) this.#search(content, depth + 1, value);
    } catch {
      // A proxy that refuses to be read holds no work, and its error is no failure of the handler.
    }
  }

  #await(
    promise: PromiseLike<unknown>,
    onValue: (value: unknown) => void,
    onReason: (reason: unknown) => void,
  ): void {
    this.#pending.push(Promise.resolve(promise).then(onValue, onReason));
  }
}
