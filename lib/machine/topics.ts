import { headerBytes, msgpackEnd, opOf, strLength } from '../bytes/msgpack-in-place.ts';

const MAX_NAME_BYTES = 255;
const SEED = 0x811c9dc5;

/** Is told that something which it waits for may have changed. */
export interface Subscriber {
  onChange(): void;
}

/**
 * Returns the topic for a name, such as that of a queue. Topics are small integers, which V8 does not allocate. If two names
 * have the same one, a waiting request is checked in vain. `kind` tells data types apart: any of their ops will do.
 */
export function topicOf(bytes: Uint8Array, start: number, end: number, kind = 0): number {
  let hash = mix(SEED, kind);
  for (let at = start; at < end; at++) hash = mix(hash, bytes[at]!);
  return hash >>> 2;
}

/** Returns the topic for a whole number, such as the id of a job. */
export function topicOfNumber(number: number, kind: number): number {
  return mix(mix(SEED, kind), number) & 0x3fff_ffff;
}

/** A step of FNV-1a. */
function mix(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x01000193);
}

/** Returns the topic for the name in a command or query `[op, name, …]`; null if it has none. It reads no further. */
export function topicOfName(bytes: Uint8Array, start: number, end: number, kind = 0): number | null {
  const name = nameIn(bytes, start, end);
  return name && topicOf(bytes, name.start, name.end, kind);
}

/** Returns where the name is in a command or query `[op, name, …]`; null if it has none. */
export function nameIn(
  bytes: Uint8Array,
  start: number,
  end: number,
): { bytes: Uint8Array; start: number; end: number } | null {
  if (opOf(bytes, start, end) < 0) return null;
  const nameAt = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
  const length = strLength(bytes, nameAt, end);
  if (length < 0 || length > MAX_NAME_BYTES) return null;
  const from = nameAt + headerBytes(bytes[nameAt]!);
  return from + length > end ? null : { bytes, start: from, end: from + length };
}

/** Returns the node-wide topic for a topic of the namespace `scope`. */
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
  /** How often a machine has asked that all waiting queries be checked, whatever their topics are. */
  recalls = 0;
  /** How many bytes machines have added to their histories of changes, in which they displace older ones. */
  historyBytes = 0;
  /** The revision of the latest snapshot that this process has begun. Replay cannot rebuild the changes up to it. */
  snapshotRevision = 0;
  /**
   * Whether a watch depends on this node's history of changes. It is never reset, because a watch whose program is busy
   * with an event has no request here, and cannot be distinguished from one that has ended.
   */
  hasServedWatch = false;
  /** A bit for the length of each prefix that has had a topic, modulo 32. */
  #prefixLengths = 0;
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

  /** Returns the topic for all names that begin with `bytes[start, end)`. */
  topicOfPrefix(bytes: Uint8Array, start: number, end: number, kind: number): number {
    this.#prefixLengths |= 1 << ((end - start) & 31);
    return topicOf(bytes, start, end, kind);
  }

  /** Same as `touch`, for the topics of all prefixes of the name. */
  touchPrefixes(bytes: Uint8Array, start: number, end: number, kind: number): void {
    const lengths = this.#prefixLengths;
    if (lengths === 0 || this.#subscribers.size === 0) return;
    for (let at = start, hash = mix(SEED, kind); at < end;) {
      hash = mix(hash, bytes[at++]!);
      if ((lengths & (1 << ((at - start) & 31))) !== 0) this.touchTopic(hash >>> 2);
    }
  }

  /**
   * Wakes all waiting queries, because a snapshot of `revision` begins. Returns whether any may be waiting.
   */
  announceSnapshot(revision: number): boolean {
    this.snapshotRevision = revision;
    this.recalls++;
    return this.#subscribers.size > 0;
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
