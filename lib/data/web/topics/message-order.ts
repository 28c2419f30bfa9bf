import { decodeOrKeep } from '../../../machine/shared/answer-value.ts';
import { Fifo } from '../../../util/fifo.ts';
import type { Runtime } from '../../../util/runtime.ts';
import { type Envelope, idOfKey, type MessageId } from './envelope.ts';

/** The limits for direct messages that wait for an earlier message in the log. */
const MAX_HOLD_MS = 2000;
const MAX_HELD_BYTES = 8 << 20;
const MESSAGE_OVERHEAD_BYTES = 200;
/** A sender is forgotten after at least this many other senders have published since its last message. */
const REMEMBERED_SENDERS = 1024;

/**
 * Merges the direct and the logged messages of one subscription, and keeps those of each sender in order. A message
 * can overtake another if its sender has changed between the two paths, or has connected to another node. A message that
 * was overtaken is discarded and reported as a gap. Durable messages are passed on unchanged.
 */
export class MessageOrder {
  readonly #runtime: Runtime;
  readonly #onMessage: (message: unknown) => void;
  readonly #onGap: () => void;
  /** The latest sequence number of each sender, in two generations, of which the older is discarded as a whole. */
  #sequences = new Map<number, number>();
  #olderSequences = new Map<number, number>();
  /** No direct message waits for a logged one up to this revision. */
  #revision = 0;
  readonly #held = new Fifo<Envelope>();
  #heldBytes = 0;
  #cancelTimer: (() => void) | null = null;

  constructor(runtime: Runtime, onMessage: (message: unknown) => void, onGap: () => void) {
    this.#runtime = runtime;
    this.#onMessage = onMessage;
    this.#onGap = onGap;
  }

  addDirect(message: Envelope): void {
    if (this.#held.length === 0 && message.after <= this.#revision) {
      this.#deliver(message);
      return;
    }
    this.#held.push(message);
    this.#heldBytes += message.value.length + MESSAGE_OVERHEAD_BYTES;
    if (this.#heldBytes > MAX_HELD_BYTES) this.#releaseAll();
    else this.#cancelTimer ??= this.#runtime.timer(MAX_HOLD_MS, () => this.#releaseAll(), true);
  }

  addLogged(key: string, value: unknown, revision: number): void {
    const id = idOfKey(key);
    if (id === null || this.#accept(id)) this.#onMessage(value);
    this.advance(revision);
  }

  /** Called when the subscription has passed `revision` in the log. */
  advance(revision: number): void {
    this.#revision = Math.max(this.#revision, revision);
    for (let next = this.#held.first; next !== undefined; next = this.#held.first) {
      if (next.after > this.#revision) return;
      this.#held.shift();
      this.#heldBytes -= next.value.length + MESSAGE_OVERHEAD_BYTES;
      this.#deliver(next);
    }
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  /** Stops waiting for the log, which may be unavailable for a long time. */
  #releaseAll(): void {
    while (this.#held.length > 0) this.advance(this.#held.first!.after);
  }

  #deliver(message: Envelope): void {
    if (!this.#accept(message)) return;
    let value: unknown;
    try {
      value = decodeOrKeep(message.value, 0, message.value.length);
    } catch {
      // A publisher in another language can send a value that JavaScript cannot represent.
      this.#onGap();
      return;
    }
    this.#onMessage(value);
  }

  #accept({ sender, sequence }: MessageId): boolean {
    if (sequence <= (this.#sequences.get(sender) ?? this.#olderSequences.get(sender) ?? -1)) {
      this.#onGap();
      return false;
    }
    if (this.#sequences.set(sender, sequence).size > REMEMBERED_SENDERS) {
      this.#olderSequences = this.#sequences;
      this.#sequences = new Map();
    }
    return true;
  }
}
