import { type Channel, type ChannelEvents, HIGH_WATER_BYTES } from '../../client/link/channel.ts';
import type { ChannelScope } from '../../client/link/local-channel.ts';
import type { NodeSide } from './sides.ts';
import type { ThreadLink } from './thread-link.ts';

/** A channel to a node in another thread, where a `LocalChannel` takes the bytes. */
export class ThreadChannel implements Channel {
  readonly isLocal = true;
  readonly #link: ThreadLink<NodeSide>;
  readonly #id: number;
  readonly #scope: ChannelScope;
  readonly #open: Map<number, ChannelEvents>;
  #queued: Uint8Array[] = [];
  #queuedBytes = 0;
  /** Sent, and not known to have been taken. A port has no backpressure: it would fill the memory of a saturated node. */
  #unconfirmedBytes = 0;
  #isAsking = false;

  /** @param open has the events of this channel as long as it is open */
  constructor(link: ThreadLink<NodeSide>, id: number, scope: ChannelScope, open: Map<number, ChannelEvents>) {
    this.#link = link;
    this.#id = id;
    this.#scope = scope;
    this.#open = open;
  }

  open(events: ChannelEvents): void {
    this.#open.set(this.#id, events);
    this.#link.tell('openChannel', this.#id, this.#scope);
    events.onOpen();
  }

  write(bytes: Uint8Array): void {
    if (!this.#open.has(this.#id)) return;
    this.#queued.push(bytes);
    this.#queuedBytes += bytes.length;
  }

  flush(): void {
    if (this.#queuedBytes === 0) return;
    this.#link.send(this.#id, this.#queued, this.#queuedBytes);
    this.#unconfirmedBytes += this.#queuedBytes;
    this.#queued = [];
    this.#queuedBytes = 0;
    this.#confirm();
  }

  get bufferedBytes(): number {
    return this.#queuedBytes + (this.#isFull ? this.#unconfirmedBytes : 0);
  }

  close(): void {
    if (!this.#open.delete(this.#id)) return;
    this.flush();
    this.#link.tell('closeChannel', this.#id);
  }

  get #isFull(): boolean {
    return this.#unconfirmedBytes > HIGH_WATER_BYTES;
  }

  /** Asks before the limit is reached, so that a node that keeps up never stops the sender. */
  #confirm(): void {
    const bytes = this.#unconfirmedBytes;
    if (this.#isAsking || bytes < HIGH_WATER_BYTES / 2) return;
    this.#isAsking = true;
    this.#link.call('drainChannel', this.#id).then(
      () => {
        const wasFull = this.#isFull;
        this.#isAsking = false;
        this.#unconfirmedBytes -= bytes;
        this.#confirm();
        if (wasFull && this.#unconfirmedBytes <= HIGH_WATER_BYTES) this.#open.get(this.#id)?.onDrain();
      },
      // The node is gone, which ends its clients.
      () => undefined,
    );
  }
}
