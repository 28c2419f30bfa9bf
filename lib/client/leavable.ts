import { LinkedSignal } from './calls/linked-signal.ts';

/**
 * Lets the user of an iterator leave it while it waits for the next item.
 *
 * An async generator executes `return` only when it has its next item. So a program that no longer wants to
 * hear of changes would wait for one more, which may never come.
 *
 * @param leaving is aborted when the user leaves. The generator must then end, whatever it waits for
 */
export function leavable<Item>(
  items: AsyncGenerator<Item, void, undefined>,
  leaving: AbortController,
): AsyncGenerator<Item, void, undefined> {
  const end = items.return.bind(items);
  const leave = (): Promise<IteratorResult<Item, void>> => {
    leaving.abort();
    return end();
  };
  return Object.assign(items, { return: leave });
}

/**
 * Returns a signal that aborts with `signal`, or when the user leaves. A generator that ends for another reason must abort
 * `leaving` itself, which removes the listener from `signal`.
 */
export function untilLeft(signal: AbortSignal | undefined, leaving: AbortController): AbortSignal {
  if (signal === undefined) return leaving.signal;
  const linked = new LinkedSignal(signal);
  leaving.signal.addEventListener('abort', () => linked.abort(leaving.signal.reason));
  return linked.signal;
}
