import { AsyncResource } from 'node:async_hooks';

/**
 * Returns a function that calls `callback` in the present asynchronous context. A connection or a timer serves many
 * callers, so a callback would otherwise see the `AsyncLocalStorage` of whichever request had created that.
 */
export function inOwnContext<Args extends unknown[], Result>(
  callback: (...args: Args) => Result,
): (...args: Args) => Result {
  const context = new AsyncResource('CordwoodCallback');
  return (...args) => context.runInAsyncScope(callback, undefined, ...args);
}

/**
 * Like `inOwnContext`, for sets of listeners, in which a listener that is added twice must be called once. It then runs in
 * the context of the later call. Each set needs its own instance.
 */
export class ListenerContexts {
  readonly #bound = new WeakMap<object, { readonly call: unknown; context: AsyncResource | null }>();

  bind<Args extends unknown[], Result>(listener: (...args: Args) => Result): (...args: Args) => Result {
    const context = new AsyncResource('CordwoodCallback');
    const bound = this.#bound.get(listener) ?? {
      call: (...args: Args): Result =>
        bound.context === null
          ? listener(...args)
          : bound.context.runInAsyncScope(listener, undefined, ...args),
      context,
    };
    bound.context = context;
    this.#bound.set(listener, bound);
    return bound.call as (...args: Args) => Result;
  }

  /** Forgets the context of a removed listener. A listener often outlives the request that added it. */
  release(listener: object): void {
    const bound = this.#bound.get(listener);
    if (bound !== undefined) bound.context = null;
  }

  /** Binds `listener`, and adds it with `add`, which returns its remover. The returned function also releases it. */
  register<Args extends unknown[], Result>(
    listener: (...args: Args) => Result,
    add: (bound: (...args: Args) => Result) => () => void,
  ): () => void {
    const remove = add(this.bind(listener));
    return () => {
      this.release(listener);
      remove();
    };
  }
}
