/** Called when the signal aborts. */
export interface AbortListener {
  onAbort(): void;
}

/** All listeners in this process for one signal. */
class Audience {
  readonly listeners = new Set<AbortListener>();

  handleEvent(): void {
    for (const listener of this.listeners) listener.onAbort();
  }
}

/** Weak, because a program may abandon an iterator together with its signal. */
const audiences = new WeakMap<AbortSignal, Audience>();

/**
 * Has `listener` called when `signal` aborts. A signal gets one listener from this process, however many calls wait for
 * it: Node.js warns if there are more than ten, and one signal may end the calls of every client. When no call waits
 * any more, that listener is removed, because signals may live as long as the process.
 */
export function listenForAbort(signal: AbortSignal, listener: AbortListener): void {
  let audience = audiences.get(signal);
  if (audience === undefined) {
    audience = new Audience();
    signal.addEventListener('abort', audience);
    audiences.set(signal, audience);
  }
  audience.listeners.add(listener);
}

/** Undoes `listenForAbort`. */
export function forgetAbort(signal: AbortSignal, listener: AbortListener): void {
  const audience = audiences.get(signal);
  if (audience?.listeners.delete(listener) !== true || audience.listeners.size > 0) return;
  audiences.delete(signal);
  signal.removeEventListener('abort', audience);
}

/** Fields of a call that can be aborted. Only this module uses them. */
export interface Watched<Item extends Watched<Item>> {
  watch: SignalWatch<Item> | null;
  watchPrevious: Item | null;
  watchNext: Item | null;
}

/** A signal, and the calls of one client that it ends. */
export class SignalWatch<Item extends Watched<Item>> implements AbortListener {
  readonly signal: AbortSignal;
  head: Item | null = null;
  readonly #watches: AbortSignals<Item>;

  constructor(signal: AbortSignal, watches: AbortSignals<Item>) {
    this.signal = signal;
    this.#watches = watches;
  }

  onAbort(): void {
    this.#watches.fired(this);
  }
}

/**
 * Calls by abort signal. All calls of a client that share a signal also share one listener, and are linked in a list.
 * With a listener for each, every push of a program that passes one signal to all its calls would make a closure, and
 * enter and leave a set.
 */
export class AbortSignals<Item extends Watched<Item>> {
  readonly #watches = new Map<AbortSignal, SignalWatch<Item>>();
  readonly #onAborted: (call: Item, reason: unknown) => void;

  constructor(onAborted: (call: Item, reason: unknown) => void) {
    this.#onAborted = onAborted;
  }

  get size(): number {
    return this.#watches.size;
  }

  add(call: Item, signal: AbortSignal): void {
    let watch = this.#watches.get(signal);
    if (watch === undefined) {
      watch = new SignalWatch(signal, this);
      this.#watches.set(signal, watch);
      listenForAbort(signal, watch);
    }
    call.watch = watch;
    call.watchNext = watch.head;
    if (watch.head !== null) watch.head.watchPrevious = call;
    watch.head = call;
  }

  remove(call: Item): void {
    const watch = call.watch;
    if (watch === null) return;
    if (call.watchPrevious === null) watch.head = call.watchNext;
    else call.watchPrevious.watchNext = call.watchNext;
    if (call.watchNext !== null) call.watchNext.watchPrevious = call.watchPrevious;
    call.watch = call.watchPrevious = call.watchNext = null;
    if (watch.head === null) {
      this.#watches.delete(watch.signal);
      forgetAbort(watch.signal, watch);
    }
  }

  /** Called by the watch of a signal that was aborted. */
  fired(watch: SignalWatch<Item>): void {
    while (watch.head !== null) this.#onAborted(watch.head, watch.signal.reason);
  }
}
