import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { types } from 'node:util';
import { copyOf } from '../../../protocol/byte-writer.ts';
import type { Client } from '../../built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import type { Topic } from '../../data/web/topic.ts';
import { retry } from '../../client/retry.ts';
import { systemRuntime } from '../../util/runtime.ts';

/** JSON, in which each binary value is `mark` and its position in `binaries`. */
interface Packed {
  readonly json: string;
  readonly mark: string;
  readonly binaries: Uint8Array[];
}

type Note = { readonly from: string; readonly to?: string | undefined } & (
  | ({ readonly kind: 'message'; readonly isSecret?: true | undefined } & Packed)
  | { readonly kind: 'call' | 'here'; readonly round: number }
);

/** How long closing the client waits for the last messages, and for the removal from the list, which needs a majority. */
const CLOSE_WAIT_MS = 1000;

export interface GroupOptions {
  readonly id: string;
  readonly durable: boolean;
  readonly silenceMs: number;
  readonly onMessage: (message: unknown) => void;
  readonly onError: (error: unknown) => void;
}

/**
 * Servers that send each other messages over the topic `name`. The map `name` lists them. They send no
 * heartbeats: a server that needs their number sends a roll call, and removes those that do not answer. Each
 * server watches its own entry, and lists itself again if it was removed for being slow.
 */
export class ServerGroup {
  readonly #topic: Topic<Note>;
  /** The same topic, for messages that must not reach a disk. */
  readonly #direct: Topic<Note>;
  readonly #members: ReplicatedMap<true>;
  readonly #options: GroupOptions;
  readonly #left = new AbortController();
  readonly #joined: Promise<unknown>;
  readonly #rounds = new Map<number, (from: string) => void>();
  readonly #removeCloseHook: () => void;
  /** Ends the wait for the removal from the list. */
  readonly #closed = new AbortController();
  /** The number of messages that have neither been published nor failed. */
  #sending = 0;
  #onAllSent: (() => void) | undefined;
  #allSent: Promise<void> | undefined;
  #leaving: Promise<void> | undefined;
  #lastRound = 0;
  #isListed = false;

  constructor(client: Client, name: string, options: GroupOptions) {
    this.#topic = client.topic(name, { durable: options.durable });
    this.#direct = client.topic(name, { durable: false });
    this.#members = client.map(name);
    this.#options = options;
    this.#removeCloseHook = client.closeHooks.add(() => this.#leaveBeforeClose());
    this.#joined = this.#join();
    // Each server that joins removes those that were killed.
    this.#joined.then(() => this.count()).catch(this.#report);
  }

  async #join(): Promise<void> {
    const { signal } = this.#left;
    const onMissed = (): void => {
      if (this.#isListed || this.#options.durable)
        this.#report(
          new Error('this server has fallen behind or lost a connection, and may have missed events'),
        );
    };
    // Losing a secret response needs no report, because its request times out.
    const mayBeLost = (note: unknown): boolean => (note as { isSecret?: true } | null)?.isSecret === true;
    const subscription = await retry(systemRuntime, signal, () =>
      this.#topic.subscribe((note) => this.#receive(note), { signal, onMissed, mayBeLost }),
    );
    subscription.signal.addEventListener('abort', () => this.#report(subscription.signal.reason));
    this.#stayListed(await this.#list()).catch(this.#report);
    this.#isListed = true;
  }

  /** Resolves when the others count this server. Without a majority they cannot, so it gives up after `silenceMs`. */
  whenListed(): Promise<void> {
    return new Promise((resolve) => {
      const cancel = systemRuntime.timer(this.#options.silenceMs, resolve, true);
      const done = (): void => {
        cancel();
        resolve();
      };
      this.#joined.then(done, done);
    });
  }

  #list(): Promise<number> {
    const { signal } = this.#left;
    return retry(systemRuntime, signal, () => this.#members.put(this.#options.id, true, { signal }));
  }

  async #stayListed(revision: number): Promise<never> {
    const { signal } = this.#left;
    for (let after = revision; ; after = await this.#list()) {
      try {
        for await (const { type } of this.#members.watch(this.#options.id, { after, signal }))
          if (type !== 'put') break;
      } catch (error) {
        if (!CordwoodError.is(error) || error.code !== 'COMPACTED') throw error;
      }
    }
  }

  leave(): Promise<void> {
    return (this.#leaving ??= this.#leave());
  }

  async #leave(): Promise<void> {
    this.#left.abort();
    // If this fails, the next roll call does it.
    await this.#members.delete(this.#options.id, { signal: this.#closed.signal }).catch(() => undefined);
    void this.#whenAllSent().then(this.#removeCloseHook);
  }

  /** Programs cannot await an `emit`, and a burst of messages waits in the client, where a close would drop it. */
  async #whenAllSent(): Promise<void> {
    if (this.#sending > 0) await (this.#allSent ??= new Promise((resolve) => (this.#onAllSent = resolve)));
  }

  /** A server that stayed listed would make the requests of the others wait for `silenceMs`. */
  async #leaveBeforeClose(): Promise<void> {
    const late = once(this.#closed.signal, 'abort');
    const cancel = systemRuntime.timer(CLOSE_WAIT_MS, () => this.#closed.abort());
    await this.leave();
    await Promise.race([this.#whenAllSent(), late]);
    cancel();
  }

  /** Sends a message to all others, or to one. It is copied before this returns. Failures go to `onError`. A secret one bypasses the log. */
  async send(message: unknown, to?: string, isSecret = false): Promise<void> {
    this.#sending++;
    try {
      const note = { kind: 'message', from: this.#options.id, to, ...pack(message) } as const;
      await (isSecret ? this.#direct.publish({ ...note, isSecret }) : this.#topic.publish(note));
    } catch (error) {
      this.#options.onError(error);
    } finally {
      if (--this.#sending === 0) this.#onAllSent?.();
    }
  }

  /** Resolves to the number of servers that answer, including this one. */
  async count(): Promise<number> {
    const { id, silenceMs } = this.#options;
    const silent = new Set<string>();
    for await (const { key } of this.#members.list()) if (key !== id) silent.add(key);
    if (silent.size === 0) return 1;
    await this.#joined;
    const heard = new Set([id]);
    const round = ++this.#lastRound;
    let cancel = (): void => undefined;
    await new Promise<void>((resolve, reject) => {
      this.#rounds.set(round, (from) => {
        heard.add(from);
        if (silent.delete(from) && silent.size === 0) resolve();
      });
      this.#topic.publish({ kind: 'call', from: id, round }).then(() => {
        cancel = systemRuntime.timer(silenceMs, resolve, true);
      }, reject);
    }).finally(() => {
      cancel();
      this.#rounds.delete(round);
    });
    if (!this.#left.signal.aborted) await Promise.all([...silent].map((key) => this.#members.delete(key)));
    return heard.size;
  }

  #receive(note: Note): void {
    const { id, onMessage } = this.#options;
    if (note.from === id || (note.to ?? id) !== id) return;
    if (note.kind === 'message') onMessage(unpack(note));
    else if (note.kind === 'here') this.#rounds.get(note.round)?.(note.from);
    else
      this.#topic.publish({ kind: 'here', from: id, to: note.from, round: note.round }).catch(this.#report);
  }

  readonly #report = (error: unknown): void => {
    const isClosed = this.#left.signal.aborted || (CordwoodError.is(error) && error.code === 'CLOSED');
    if (!isClosed) this.#options.onError(error);
  };
}

function pack(message: unknown): Packed {
  const binaries: Uint8Array[] = [];
  let mark = '';
  const json = JSON.stringify(message, function (this: Record<string, unknown>, key, value: unknown) {
    // For a Buffer, `value` is what its `toJSON` has returned.
    const given = ArrayBuffer.isView(this[key]) ? this[key] : value;
    const view = types.isAnyArrayBuffer(given) ? new Uint8Array(given) : given;
    if (!ArrayBuffer.isView(view)) return value;
    mark ||= randomUUID();
    return `${mark}${binaries.push(copyOf(new Uint8Array(view.buffer, view.byteOffset, view.byteLength))) - 1}`;
  });
  return { json, mark, binaries };
}

function unpack({ json, mark, binaries }: Packed): unknown {
  if (mark === '') return JSON.parse(json);
  return JSON.parse(json, (_, value: unknown) =>
    typeof value === 'string' && value.startsWith(mark) ? binaries[Number(value.slice(mark.length))] : value,
  );
}
