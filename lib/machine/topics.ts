/** Is told that something which it waits for may have changed. */
export interface Subscriber {
  onChange(): void;
}

/**
 * Returns the topic for a name, such as that of a queue. Topics are small integers, which V8 does not allocate. If two names
 * have the same one, a waiting request is checked in vain.
 */
export function topicOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 2;
}

/** Returns what a topic of the namespace `scope` is to the node. */
export function inScope(scope: number, topic: number): number {
  return (Math.imul(scope, 0x9e3779b1) >>> 2) ^ topic;
}

/**
 * Lets a machine say what it has changed, so that a node checks only those of its waiting requests that are concerned.
 * Otherwise each entry would cost more with each idle worker. This is no replicated state.
 */
export class Topics {
  /** The topic of the name of the namespace whose machine is being changed; 0: none. */
  scope = 0;
  readonly #subscribers = new Map<number, Set<Subscriber>>();
  readonly #changed = new Set<number>();

  /** Called by a machine before or after it changes what has the name `bytes[start, end)`. */
  touch(bytes: Uint8Array, start: number, end: number): void {
    if (this.#subscribers.size === 0) return;
    const topic = inScope(this.scope, topicOf(bytes, start, end));
    if (this.#subscribers.has(topic)) this.#changed.add(topic);
  }

  /** Called when anything may have changed. */
  touchAll(): void {
    for (const topic of this.#subscribers.keys()) this.#changed.add(topic);
  }

  /** Tells the subscribers of the topics that were touched since the last call. */
  publish(): void {
    if (this.#changed.size === 0) return;
    for (const topic of this.#changed)
      for (const subscriber of this.#subscribers.get(topic) ?? []) subscriber.onChange();
    this.#changed.clear();
  }

  subscribe(topic: number, subscriber: Subscriber): void {
    this.#subscribers.set(topic, (this.#subscribers.get(topic) ?? new Set<Subscriber>()).add(subscriber));
  }

  unsubscribe(topic: number, subscriber: Subscriber): void {
    const subscribers = this.#subscribers.get(topic);
    if (subscribers?.delete(subscriber) === true && subscribers.size === 0) this.#subscribers.delete(topic);
  }
}
