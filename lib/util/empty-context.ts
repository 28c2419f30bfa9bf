import { AsyncResource } from 'node:async_hooks';

/** Where Node keeps the stores of `AsyncLocalStorage` in a resource, with `--no-async-context-frame` and by default. */
const STORES = new Set(['kResourceStore', 'context_frame']);

/**
 * Every resource inherits the stores of the code that makes it, and this module may be loaded during a request. Node has
 * no function that leaves all stores, so they are removed. Other runtimes keep those of the import.
 */
const EMPTY = new AsyncResource('Cordwood');
for (const key of Object.getOwnPropertySymbols(EMPTY))
  if (STORES.has(key.description ?? '')) Reflect.set(EMPTY, key, undefined);

/** Calls `run` outside of every `AsyncLocalStorage`. It must not call `enterWith`, because later callers would see that. */
export function inEmptyContext<T>(run: () => T): T {
  return EMPTY.runInAsyncScope(run);
}
