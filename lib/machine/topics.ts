import { headerBytes, msgpackEnd, opOf, strLength } from '../bytes/msgpack-in-place.ts';

const MAX_NAME_BYTES = 255;

/** Is told that something which it waits for may have changed. */
export interface Subscriber {
  onChange(): void;
}

/**
 * Returns the topic for a name, such as that of a queue. Topics are small integers, which V8 does not allocate. If two names
 * have the same one, a waiting request is checked in vain. `kind` tells data types apart: any of their ops will do.
 */
export function topicOf(bytes: Uint8Array, start: number, end: number, kind = 0): number {
  let hash = Math.imul(0x811c9dc5 ^ kind, 0x01000193);
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 2;
}

/** Returns the topic for the name in a command or query `[op, name, …]`; null if it has none. It reads no further. */
export function topicOfName(bytes: Uint8Array, start: number, end: number, kind = 0): number | null {
  if (opOf(bytes, start, end) < 0) return null;
  const nameAt = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
  const length = strLength(bytes, nameAt, end);
  if (length < 0 || length > MAX_NAME_BYTES) return null;
  const from = nameAt + headerBytes(bytes[nameAt]!);
  return from + length > end ? null : topicOf(bytes, from, from + length, kind);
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
  touch(bytes: Uint8Array, start: number, end: number, kind = 0): void {
    if (this.#subscribers.size > 0) this.touchTopic(topicOf(bytes, start, end, kind));
  }

  /** The same for a topic that is known. */
  touchTopic(own: number): void {
    if (this.#subscribers.size === 0) return;
    const topic = inScope(this.scope, own);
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
