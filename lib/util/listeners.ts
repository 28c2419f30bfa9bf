import { badArgument } from '../../protocol/errors.ts';
import { inOwnContext, ListenerContexts } from './own-context.ts';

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
    isolated(() => listener(event));
  }
}

type Listener<Event> = (event: Event) => void;

/**
 * An object that emits events. `events.once(source, name)` and `events.on(source, name)` of `node:events` work with it.
 * Unlike that of an `EventEmitter`, `on` returns a function that removes the listener, so TypeScript needs a cast
 * there: `once(source as unknown as EventEmitter, name)`.
 */
export abstract class EventSource<Events extends object> {
  /** By event name: each listener as it was given, and what is called for it. One that is added twice is called once. */
  readonly #listeners = new Map<keyof Events, Map<Listener<never>, Listener<never>>>();
  readonly #contexts = new Map<keyof Events, ListenerContexts>();

  /** Calls `listener` at each event. The returned function removes it. */
  on<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): () => void {
    checkListener(listener);
    if (!this.#contexts.has(name)) this.#contexts.set(name, new ListenerContexts());
    this.#listenersOf(name).set(listener, this.#contexts.get(name)!.bind(listener));
    return () => void this.off(name, listener);
  }

  /** Calls `listener` at the next event only. */
  once<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): this {
    this.#listenersOf(name).set(
      checkListener(listener),
      inOwnContext((event) => {
        this.off(name, listener);
        listener(event);
      }),
    );
    return this;
  }

  /** Removes a listener that `on` or `once` added. */
  off<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): this {
    this.#listeners.get(name)?.delete(listener);
    this.#contexts.get(name)?.release(listener);
    return this;
  }

  /** The same as `off`. */
  removeListener<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): this {
    return this.off(name, listener);
  }

  /** @internal Calls the listeners of `name` in the same way as `tell`. */
  protected emitEvent<Name extends keyof Events>(name: Name, event: Events[Name]): void {
    const listeners = this.#listenersOf(name);
    for (const [given, called] of [...listeners])
      if (listeners.get(given) === called) isolated(() => called(event));
  }

  #listenersOf<Name extends keyof Events>(name: Name): Map<Listener<never>, Listener<Events[Name]>> {
    if (!this.#listeners.has(name)) this.#listeners.set(name, new Map());
    return this.#listeners.get(name) as Map<Listener<never>, Listener<Events[Name]>>;
  }
}
