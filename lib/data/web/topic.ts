import { CordwoodError } from '../../../protocol/errors.ts';
import {
  callback,
  checkOptions,
  filledText,
  required,
  type Rules,
  signal,
} from '../../util/check-options.ts';
import { checkListener, isolated } from '../../util/listeners.ts';
import { ReplicatedMap } from '../maps/client/replicated-map.ts';
import { TOPIC_PREFIX } from '../maps/operations.ts';
import type { CommandOptions } from '../../client/options.ts';
import type { PartCalls } from '../../client/part-calls.ts';
import { retry } from '../../client/retry.ts';

/** Options of `topic.subscribe`. */
export interface SubscribeOptions {
  /**
   * Called if messages were skipped, because the subscriber was away or slow for longer than nodes keep changes. The
   * subscription continues with the next message.
   */
  readonly onMissed?: (() => void) | undefined;
  /** Ends the subscription. */
  readonly signal?: AbortSignal | undefined;
}

/** A listener of a topic, made by `topic.subscribe`. */
export interface Subscription extends AsyncDisposable {
  /** Aborts when the subscription has ended. Its `reason` says why, for example that the client was closed. */
  readonly signal: AbortSignal;
  /** Ends the subscription. The listener is not called again. */
  close(): Promise<void>;
}

const RULES: Rules<SubscribeOptions> = { onMissed: callback, signal };
const KEY = 'message';

/**
 * Publish and subscribe: a message goes to all who listen now, and is kept for nobody. All subscribers get the messages
 * in the same order, each once, also when a node fails. Made by `client.topic(name)`, which sends no request.
 *
 * A message is a transaction that puts a key into the map `topic:NAME` and deletes it again, so watches report it and
 * the map stays empty.
 *
 * @example
 * await client.topic('chat').subscribe((text) => console.log(text));
 * await client.topic('chat').publish('hello');
 */
export class Topic<Message = unknown> {
  readonly name: string;
  readonly #calls: PartCalls;
  readonly #map: ReplicatedMap<Message>;

  /** @internal Use `client.topic`. */
  constructor(calls: PartCalls, name: string) {
    checkOptions({ name }, { name: required(filledText) });
    this.name = name;
    this.#calls = calls;
    this.#map = new ReplicatedMap(calls, TOPIC_PREFIX + name);
  }

  /** Resolves when the message has its place in the order, whether or not anybody listens. */
  async publish(message: Message, options?: CommandOptions): Promise<void> {
    const changes = [
      { key: KEY, value: message ?? null },
      { key: KEY, delete: true as const },
    ];
    await this.#map.transact({ changes }, options);
  }

  /**
   * Calls `listener` with every message that is published after this call has resolved. An error that the listener
   * throws is reported as uncaught.
   */
  async subscribe(
    listener: (message: Message) => void,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkListener(listener);
    checkOptions(options, RULES);
    const after = await this.#revision(options.signal);
    const over = new AbortController();
    const end = options.signal === undefined ? over.signal : AbortSignal.any([options.signal, over.signal]);
    const ended = this.#follow(after, listener, options.onMissed, end).catch((error: unknown) => {
      over.abort(error);
    });
    const close = (): Promise<void> => {
      over.abort(new CordwoodError('CLOSED', 'the subscription was closed'));
      return ended;
    };
    return { signal: end, close, [Symbol.asyncDispose]: close };
  }

  async #follow(
    first: number,
    listener: (message: Message) => void,
    onMissed: (() => void) | undefined,
    signal: AbortSignal,
  ): Promise<never> {
    for (let after = first; ;) {
      try {
        for await (const event of this.#map.watch(KEY, { after, signal })) {
          signal.throwIfAborted();
          if (event.type === 'put') isolated(() => listener(event.value));
        }
      } catch (error) {
        if (!CordwoodError.is(error) || error.code !== 'COMPACTED') throw error;
      }
      after = await retry(this.#calls.runtime, signal, () => this.#revision(signal));
      if (onMissed !== undefined) isolated(onMissed);
    }
  }

  /** Asks the leader: a node that is behind would report messages that were published before the subscription. */
  async #revision(signal: AbortSignal | undefined): Promise<number> {
    const { value: page } = await this.#map.pages('', { pageSize: 1, signal }).next();
    return page!.revision;
  }
}
