import { CordwoodError } from '../../../protocol/errors.ts';
import { type AbortListener, forgetAbort, listenForAbort } from '../../client/calls/abort-signals.ts';
import type { Client } from '../../client/client.ts';
import type { FanOut } from '../../server/conversions/fan-out.ts';
import { type Change, MapChanges } from './map-changes.ts';

/** How many recent batches a feed can reuse. A watcher that is further behind queries its changes again. */
const RECENT_BATCHES = 64;
const REVISIONS_PER_TURN = 64;
/**
 * Writers wait for a conversion only if it serves this many watchers. It may wait for the JSON thread to start, or for the work
 * of other clients there, and a few watchers must not stop the node's writes for that long.
 */
const MANY_WATCHERS = 64;

/** One error serves all watchers, because thousands can leave at once. */
export const WATCH_ENDED: CordwoodError = new CordwoodError('ABORTED', 'the watch has ended');

/** How an API writes changes. */
export interface ChangeSyntax {
  readonly name: string;
  /** Converts the changes of one revision. */
  convert(changes: readonly Change[]): Promise<readonly Uint8Array[]>;
  /** Returns the message for a watcher that has reached `position` without a change. */
  progress(position: number): Uint8Array;
  /** The size of the pieces in which a stream is written; null if each revision is one message. */
  readonly pieceBytes: number | null;
}

/** The keys that a watcher follows, and the client with its permissions. */
export interface Watched {
  readonly client: Client;
  readonly map: string;
  readonly prefix: string;
}

/** The converted changes after the revision `from`, up to and including `to`. */
interface Batch {
  readonly from: number;
  readonly to: number;
  readonly bytes: Uint8Array;
  /** The revisions that have changes, and where each ends in `bytes`. */
  readonly parts: readonly { readonly revision: number; readonly end: number }[];
}

interface Reader extends AbortListener {
  readonly signal: AbortSignal;
  readonly resolve: (batch: Batch | null) => void;
  readonly reject: (error: unknown) => void;
  readonly position: number;
}

/** A query that has not been answered and converted yet. */
interface Query {
  readonly from: number;
  readonly readers: Set<Reader>;
  readonly ending: AbortController;
}

const feedsOfClients = new WeakMap<Client, Map<string, ChangeFeed>>();

/**
 * Reads and converts the changes of some keys once for all watchers that follow them in one syntax. Each watcher keeps its own
 * position and holds one batch at a time, so a slow watcher delays no other.
 */
export class ChangeFeed {
  readonly #watched: Watched;
  readonly #syntax: ChangeSyntax;
  readonly #fanOut: FanOut;
  readonly #queries = new Map<number, Query>();
  /** The newest is last. Only the watchers that are sending a batch keep it in memory. */
  readonly #recent: { readonly from: number; readonly to: number; readonly batch: WeakRef<Batch> }[] = [];
  #watchers = 0;

  private constructor(watched: Watched, syntax: ChangeSyntax, fanOut: FanOut) {
    this.#watched = watched;
    this.#syntax = syntax;
    this.#fanOut = fanOut;
  }

  /**
   * Yields the bytes for a watcher that has seen everything up to `position`. They are shared, and must not be changed.
   *
   * @throws CordwoodError `ABORTED` when `signal` aborts, `COMPACTED` if the watcher is too slow
   */
  static async *follow(
    watched: Watched,
    syntax: ChangeSyntax,
    fanOut: FanOut,
    position: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const feeds = feedsOfClients.get(watched.client) ?? new Map<string, ChangeFeed>();
    const key = JSON.stringify([syntax.name, watched.map, watched.prefix]);
    const feed = feeds.get(key) ?? new ChangeFeed(watched, syntax, fanOut);
    feedsOfClients.set(watched.client, feeds.set(key, feed));
    feed.#watchers++;
    try {
      while (!signal.aborted) {
        const next = await feed.#piecesAfter(position, signal);
        position = next.position;
        // A suspended generator keeps its variables, so the batch is removed from them before the next wait.
        for (let piece; (piece = next.pieces.pop()) !== undefined;) {
          await fanOut.turn();
          yield piece;
        }
        next.batch = null;
      }
    } finally {
      if (--feed.#watchers === 0) feeds.delete(key);
    }
  }

  /** Returns the next pieces in reverse order, the position after them, and the batch that the watcher must hold meanwhile. */
  async #piecesAfter(
    position: number,
    signal: AbortSignal,
  ): Promise<{ readonly pieces: Uint8Array[]; readonly position: number; batch: Batch | null }> {
    const batch =
      this.#recent.findLast(({ from, to }) => from <= position && position < to)?.batch.deref() ??
      (await this.#read(this.#queryUpTo(position), position, signal)) ??
      (await this.#read(this.#queryAt(position), position, signal))!;
    const { bytes, parts, to } = batch;
    const { pieceBytes } = this.#syntax;
    const first = parts.findIndex(({ revision }) => revision > position);
    if (first < 0) return { pieces: [this.#syntax.progress(to)], position: to, batch: null };
    const pieces: Uint8Array[] = [];
    for (let i = first, at = parts[first - 1]?.end ?? 0; at < bytes.length; i++)
      pieces.push(bytes.subarray(at, (at = pieceBytes === null ? parts[i]!.end : at + pieceBytes)));
    return { pieces: pieces.reverse(), position: to, batch };
  }

  /** Watchers that began at different times have different positions, but wait for the same change. */
  #queryUpTo(position: number): Query {
    let latest = this.#queries.get(position);
    if (latest === undefined)
      for (const query of this.#queries.values())
        if (query.from < position && query.from > (latest?.from ?? -1)) latest = query;
    return latest ?? this.#queryAt(position);
  }

  #queryAt(from: number): Query {
    const known = this.#queries.get(from);
    if (known !== undefined) return known;
    const query: Query = { from, readers: new Set(), ending: new AbortController() };
    this.#queries.set(from, query);
    // A shared query that starts at an earlier position may fail, or end before a reader's position. That
    // reader gets null, and makes its own query.
    this.#run(query).then(
      (batch) =>
        this.#end(query, ({ position, resolve }) =>
          resolve(position === from || position <= batch.to ? batch : null),
        ),
      (error: unknown) =>
        this.#end(query, ({ position, resolve, reject }) =>
          position === from ? reject(error) : resolve(null),
        ),
    );
    return query;
  }

  #read(query: Query, position: number, signal: AbortSignal): Promise<Batch | null> {
    return new Promise((resolve, reject) => {
      const onAbort = (): void => {
        forgetAbort(signal, reader);
        query.readers.delete(reader);
        reject(WATCH_ENDED);
        if (query.readers.size > 0) return;
        this.#forget(query);
        query.ending.abort();
      };
      const reader: Reader = { signal, position, resolve, reject, onAbort };
      query.readers.add(reader);
      if (signal.aborted) onAbort();
      else listenForAbort(signal, reader);
    });
  }

  #end(query: Query, settle: (reader: Reader) => void): void {
    this.#forget(query);
    for (const reader of query.readers) {
      forgetAbort(reader.signal, reader);
      settle(reader);
    }
  }

  #forget(query: Query): void {
    if (this.#queries.get(query.from) === query) this.#queries.delete(query.from);
  }

  async #run({ from, ending }: Query): Promise<Batch> {
    const { client, map, prefix } = this.#watched;
    const source = new MapChanges(client, map, prefix);
    source.position = from;
    const changes = await source.next(ending.signal);
    const converting = this.#convert(changes);
    const converted = await (this.#watchers < MANY_WATCHERS ? converting : this.#fanOut.during(converting));
    const batch = { from, to: source.position, ...converted };
    if (this.#recent.push({ from, to: batch.to, batch: new WeakRef(batch) }) > RECENT_BATCHES)
      this.#recent.shift();
    return batch;
  }

  async #convert(changes: readonly Change[]): Promise<Pick<Batch, 'bytes' | 'parts'>> {
    const chunks: Uint8Array[] = [];
    const parts: Batch['parts'][number][] = [];
    for (let from = 0, to = 1, end = 0; from < changes.length; to++) {
      const { revision } = changes[from]!;
      if (changes[to]?.revision === revision) continue;
      // Small values are converted in this thread, so many of them must take turns too.
      if (parts.length % REVISIONS_PER_TURN === 0) await this.#fanOut.turn();
      for (const chunk of await this.#syntax.convert(changes.slice(from, to))) {
        chunks.push(chunk);
        end += chunk.length;
      }
      parts.push({ revision, end });
      from = to;
    }
    return { bytes: chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks), parts };
  }
}
