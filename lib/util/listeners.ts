import { badArgument } from '../../protocol/errors.ts';

/**
 * Checks a listener when it is added. Otherwise the mistake would show only when the listener is called, in the middle
 * of other work.
 *
 * @throws TypeError
 */
export function checkListener<T>(listener: T): T {
  if (typeof listener !== 'function')
    throw badArgument(new TypeError(`a listener must be a function, not ${typeof listener}`));
  return listener;
}

/**
 * Runs code that does not belong to this package. An error that it throws does not affect the caller: it is reported as
 * uncaught.
 */
export function isolated(call: () => void): void {
  try {
    call();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/** Calls each listener. A listener that throws affects neither the others nor the caller. */
export function tell<Event>(listeners: ReadonlySet<(event: Event) => void>, event: Event): void {
  // Iterate over a copy: a listener that adds another in its place would otherwise keep this loop going forever.
  for (const listener of [...listeners]) {
    if (!listeners.has(listener)) continue;
    isolated(() => {
      listener(event);
    });
  }
}
