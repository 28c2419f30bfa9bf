/* eslint-disable @typescript-eslint/no-misused-promises -- as in connect-redis, a call without a callback returns a promise */
import session, { type SessionData } from 'express-session';
import type { Client } from '../../built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { MapEntry } from '../../data/maps/client/map-codec.ts';
import type { ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import { checkOptions, flag, givenOf, type Rules } from '../../util/check-options.ts';
import { OwnWrites, STALENESS } from './own-writes.ts';
import {
  ANY_TEXT,
  CLIENT,
  lifetime,
  originalKey,
  putOrForget,
  type Stored,
  storedKey,
  storedName,
} from './shared.ts';

/** Options of a `SessionStore`. They have the names and units of connect-redis. */
export interface SessionStoreOptions {
  readonly client: Client;
  /** The sessions are in the map `session:PREFIX`. Default `sess`. */
  readonly prefix?: string | undefined;
  /**
   * The session lifetime in seconds. A number applies only to sessions whose cookie has no expiry; a function
   * applies to all sessions. Default: one day.
   */
  readonly ttl?: number | ((data: SessionData) => number) | undefined;
  /** If true, a request that does not modify its session does not extend the session's lifetime. */
  readonly disableTouch?: boolean | undefined;
  /**
   * Allows reads to be stale by up to this many milliseconds, so that the connected node can answer without a
   * quorum. A read may then miss a change on another replica, including a logout. A session that is not found is
   * looked up again with a linearizable read. Default 0.
   */
  readonly maxStalenessMs?: number | undefined;
  /** Serializes and parses sessions. Default `JSON`. */
  readonly serializer?:
    | { parse(text: string): SessionData | Promise<SessionData>; stringify(data: SessionData): string }
    | undefined;
}

const RULES: Rules<SessionStoreOptions> = {
  client: CLIENT,
  prefix: ANY_TEXT,
  ttl: {
    form: 'a positive number of seconds, or a function',
    fits: (ttl) => typeof ttl === 'function' || Number(ttl) > 0,
  },
  disableTouch: flag,
  maxStalenessMs: STALENESS,
  serializer: {
    form: 'an object with parse and stringify',
    fits: (given) =>
      ['parse', 'stringify'].every(
        (name) => typeof Reflect.get(Object(given) as object, name) === 'function',
      ),
  },
};
/** A touch is a synced write. It is left out if it would gain less than this share of the lifetime, and less than this time. */
const SLACK = { share: 0.05, ms: 60_000 };
/** Bounds the expiry times that are remembered between a request's `get` and its `touch`. */
const MAX_REMEMBERED = 10_000;

/**
 * Keeps sessions as JSON. Without a majority, a request that has a session fails after the client's timeout.
 *
 * An outage logs nobody out, but a login seems to succeed unless it awaits `req.session.save`. A session that exceeds
 * one request is refused with `TOO_LARGE`, and its old value is deleted. Permissions by name must allow the maps with
 * the prefix `session:`.
 *
 * @example
 * app.use(session({ store: new SessionStore({ client }), secret, resave: false, saveUninitialized: false }));
 */
export class SessionStore extends session.Store {
  readonly #map: ReplicatedMap<Stored<string>>;
  readonly #options: SessionStoreOptions;
  readonly #serializer: NonNullable<SessionStoreOptions['serializer']>;
  readonly #writes: OwnWrites;
  /** By stored key: when the session expires, as of its latest read. A write through this store removes the entry. */
  readonly #endsMs = new Map<string, number>();
  /** The objects that stand for a stored session, with the revision at which they were loaded. */
  readonly #loaded = new WeakMap<object, { readonly id: string; readonly revision: number }>();

  constructor(options: SessionStoreOptions) {
    super();
    checkOptions(options, RULES);
    this.#options = options;
    this.#serializer = options.serializer ?? JSON;
    this.#writes = new OwnWrites(options.maxStalenessMs, options.client);
    this.#map = options.client.map(storedName('session', options.prefix ?? 'sess'));
  }

  get(
    id: string,
    done?: (error: unknown, data?: SessionData | null) => void,
  ): Promise<SessionData | null | undefined> {
    return answer(done, async () => {
      const entry = await this.#read(id);
      if (entry === undefined) return null;
      const data = await this.#serializer.parse(entry.value[0]);
      if (Object(data) === data) this.#loaded.set(data, { id, revision: entry.revision });
      return data;
    });
  }

  /** @internal express-session copies what `get` has returned into the object that it saves later. */
  override createSession(
    ...[request, data]: Parameters<session.Store['createSession']>
  ): ReturnType<session.Store['createSession']> {
    const created = super.createSession(request, data);
    const origin = this.#loaded.get(data);
    if (origin !== undefined) this.#loaded.set(created, origin);
    return created;
  }

  #read(id: string): Promise<MapEntry<Stored<string>> | undefined> {
    const key = storedKey(id);
    return this.#writes.read(id, async (level) => {
      let entry = await this.#map.entry(key, level);
      // Another replica may just have created or prolonged the session.
      if (entry === undefined && level !== undefined) entry = await this.#map.entry(key);
      if (this.#endsMs.size >= MAX_REMEMBERED) this.#endsMs.clear();
      if (entry?.endMs === undefined) this.#endsMs.delete(key);
      else this.#endsMs.set(key, entry.endMs);
      return entry;
    });
  }

  async #write(id: string, execute: () => Promise<unknown>): Promise<void> {
    const forget = (): boolean => this.#endsMs.delete(storedKey(id));
    forget();
    // A read that was already in flight may record the old expiry time again.
    await this.#writes.write(id, () => execute().finally(forget));
  }

  /** Saves a session. One that was loaded is saved only if it still exists, so that a slow request cannot undo a logout. */
  set(id: string, data: SessionData, done?: (error?: unknown) => void): Promise<void> {
    return answer(done, async () => {
      const save = this.#saverOf(id, data);
      const origin = this.#loaded.get(data);
      if (origin?.id !== id) return this.#write(id, save);
      return this.#update(id, async () => {
        let revision: number | undefined = origin.revision;
        while (revision !== undefined && !(await save(revision).then(() => true, unlessConflict)))
          revision = (await this.#map.entry(storedKey(id)))?.revision;
      });
    });
  }

  /** An update is both a read, which follows earlier writes, and a write, which later reads follow. */
  #update(id: string, execute: () => Promise<void>): Promise<void> {
    const updated = this.#writes.read(id, execute);
    return this.#write(id, () => updated);
  }

  /** For @fastify/session: like `set`, but fails with `ENOENT` if the session has ended or was regenerated. */
  compareAndSet(
    id: string,
    generation: string,
    data: SessionData,
    done?: (error?: unknown) => void,
  ): Promise<void> {
    const replace = async (): Promise<void> => {
      for (;;) {
        const entry = await this.#map.entry(storedKey(id));
        const stored =
          entry &&
          ((await this.#serializer.parse(entry.value[0])) as {
            __fastifySessionMetadata?: { generation?: string };
          });
        if (entry === undefined || (stored?.__fastifySessionMetadata?.generation ?? id) !== generation)
          throw Object.assign(new Error('the session has ended, or was regenerated'), { code: 'ENOENT' });
        if (await this.#saverOf(id, data)(entry.revision).then(() => true, unlessConflict)) return;
      }
    };
    return answer(done, () => this.#update(id, replace));
  }

  /** Returns a function that saves the session as it is now. */
  #saverOf(id: string, data: SessionData): (ifRevision?: number) => Promise<unknown> {
    const leftMs = this.#leftMs(data);
    if (!(leftMs > 0)) return (ifRevision) => this.#map.delete(storedKey(id), givenOf({ ifRevision }));
    const text = this.#serializer.stringify(data);
    return (ifRevision) => putOrForget(this.#map, id, text, givenOf({ ttlMs: lifetime(leftMs), ifRevision }));
  }

  /**
   * Extends a session's lifetime. Never recreates an expired or destroyed session, or overwrites another request's
   * change.
   *
   * An unchanged session is extended only when its expiry would move by 5% of its lifetime or one minute, so it can
   * expire that much earlier than its cookie.
   */
  override touch(id: string, data: SessionData, done?: (error?: unknown) => void): Promise<void> {
    return answer(done, async () => {
      if (this.#options.disableTouch === true) return;
      const key = storedKey(id);
      const ttlMs = lifetime(this.#leftMs(data));
      if (isWithinSlack(this.#endsMs.get(key), ttlMs)) return;
      const entry = await this.#writes.read(id, () => this.#map.entry(key));
      if (entry === undefined || isWithinSlack(entry.endMs, ttlMs)) return;
      await this.#write(id, () =>
        this.#map.put(key, entry.value, { ttlMs, ifRevision: entry.revision }).catch(unlessConflict),
      );
    });
  }

  destroy(id: string, done?: (error?: unknown) => void): Promise<void> {
    return answer(done, () => this.#write(id, () => this.#map.delete(storedKey(id))));
  }

  override clear(done?: (error?: unknown) => void): Promise<void> {
    return answer(done, async () => {
      await this.#writes.writeAll(() => this.#map.clear());
    });
  }

  override length(done?: (error: unknown, length?: number) => void): Promise<number | undefined> {
    return answer(done, async () => (await this.ids())!.length);
  }

  /** Lists the IDs of the login sessions that have not expired. */
  ids(done?: (error: unknown, ids?: string[]) => void): Promise<string[] | undefined> {
    return answer(done, () => this.#each((id) => id));
  }

  /** Lists all sessions, each with its `id`. */
  override all(done?: (error: unknown, all?: SessionData[]) => void): Promise<SessionData[] | undefined> {
    return answer(done, () =>
      this.#each(async (id, text) => ({ ...(await this.#serializer.parse(text)), id })),
    );
  }

  async #each<T>(pick: (id: string, text: string) => T | Promise<T>): Promise<T[]> {
    const all: T[] = [];
    await this.#writes.settled();
    for await (const entry of this.#map.list()) all.push(await pick(originalKey(entry), entry.value[0]));
    return all;
  }

  #leftMs(data: SessionData): number {
    const { ttl = 86_400 } = this.#options;
    if (typeof ttl === 'function') return ttl(data) * 1000;
    const expires = (data as { cookie?: { expires?: Date | string | null } }).cookie?.expires;
    return expires ? new Date(expires).getTime() - Date.now() : ttl * 1000;
  }
}

/** Whether a session that expires at `endMs` already has about `ttlMs` left. */
function isWithinSlack(endMs: number | undefined, ttlMs: number): boolean {
  return Math.abs(Date.now() + ttlMs - (endMs ?? 0)) < Math.min(ttlMs * SLACK.share, SLACK.ms);
}

function unlessConflict(error: unknown): false {
  if (!CordwoodError.is(error) || error.code !== 'CONFLICT') throw error;
  return false;
}

/** Gives the outcome of `work` to `done`, or without a callback to the promise. */
function answer<T>(
  done: ((error: unknown, result?: T) => void) | undefined,
  work: () => Promise<T>,
): Promise<T | undefined> {
  if (done === undefined) return work();
  return work()
    .then(
      (result) => done(null, result),
      (error: unknown) => done(error),
    )
    .then(() => undefined);
}
