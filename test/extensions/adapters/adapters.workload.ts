// The adapters, called as their libraries call them. No event excuses a wrong answer here: none looks at `program.costs`.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import session, { type SessionData } from 'express-session';
import type { Adapter } from 'socket.io-adapter';
import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { SessionStore } from '../../../lib/extensions/adapters/express-session.ts';
import { KeyvCordwood, type KeyvCordwoodOptions } from '../../../lib/extensions/adapters/keyv.ts';
import { MapLevel } from '../../../lib/data/maps/operations.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { createAdapter } from '../../../lib/extensions/adapters/socket-io.ts';
import type { Client } from '../../../lib/index.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';
import { ExpiringKey } from './support/expiring-key.ts';
import { WindowHits } from './support/window-hits.ts';

/** One ends between two calls, and the other lasts into an election or an outage. */
const LIFETIMES_MS = [700, 9000];

interface Store {
  get(key: string): Promise<string | undefined>;
  set(key: string, value: string, ttlMs: number): Promise<unknown>;
  delete(key: string): Promise<unknown>;
  touch?(key: string, ttlMs: number): Promise<unknown>;
  clear(): Promise<unknown>;
}

/** Each program writes keys of its own, and reads and prolongs those of all. */
const store = (name: string, open: (client: Client) => Store): Workload => ({
  name: `adapters: ${name}`,
  canEmbed: true,
  create() {
    const keys: ExpiringKey[] = [];
    return {
      async main(program) {
        const { rng } = program;
        const values = open(await program.connect());
        const own = LIFETIMES_MS.map((ttlMs) => new ExpiringKey(program.unique(), ttlMs));
        keys.push(...own);
        const change = async (key: ExpiringKey): Promise<void> => {
          if (rng.next() < 0.2) await key.write(program, undefined, () => values.delete(key.name));
          else {
            const value = program.unique();
            await key.write(program, value, () => values.set(key.name, value, key.ttlMs));
          }
          await sleep(rng.between(0, key.ttlMs + 2000));
        };
        const use = async (): Promise<void> => {
          const key = pick(rng, keys);
          await key.read(program, () => values.get(key.name));
          if (values.touch && rng.next() < 0.1)
            await key.touch(program, () => values.touch!(key.name, key.ttlMs));
        };
        await program.repeat(use, use, ...own.map((key) => () => change(key)));
      },
      async verify(program) {
        const values = open(await program.connect());
        await sleep(Math.max(...LIFETIMES_MS) + 1000);
        for (const { name } of keys) assert.equal(await values.get(name), undefined, `${name} never ends`);
        await values.clear();
      },
    };
  },
});

const sessions = store('sessions', (client) => {
  const all = new SessionStore({ client });
  const lasting = (ttlMs: number, user?: string): SessionData =>
    ({ cookie: Object.assign(new session.Cookie(), { maxAge: ttlMs }), user }) as SessionData;
  return {
    get: async (id) => ((await all.get(id)) as { user: string } | null)?.user,
    set: (id, user, ttlMs) => all.set(id, lasting(ttlMs, user)),
    delete: (id) => all.destroy(id),
    touch: (id, ttlMs) => all.touch(id, lasting(ttlMs)),
    clear: () => all.clear(),
  };
});

/** Without Keyv itself, which would hide a value that has expired. A failed `get` rejects besides its event. */
const cache = store('cache', (client) => new KeyvCordwood(client).on('error', () => undefined));

const keyvStore = store('Keyv store', (client) =>
  new KeyvCordwood(client, { cache: false }).on('error', () => undefined),
);

/** A cache and a durable store of two clients share one map. */
const sharedBudget: Workload = {
  name: 'adapters: a Keyv store beside a cache',
  create() {
    const stored = new Map<string, string>();
    const open = async (program: Program, options: KeyvCordwoodOptions): Promise<KeyvCordwood> =>
      new KeyvCordwood(await program.connect(), options).on('error', () => undefined);
    return {
      async main(program) {
        const { partCalls } = await program.connect();
        const [tokens, pages] = [
          await open(program, { cache: false }),
          await open(program, { maxBytes: 30_000 }),
        ];
        await program.repeat(async () => {
          const key = program.unique();
          const value = key.padEnd(stored.size % 16 === 0 ? 20_000 : 100);
          await program.retry(() => tokens.set(key, value));
          stored.set(key, value);
          if (partCalls.level('map') >= MapLevel.durableMark)
            await program.attempt(() => pages.set(`page ${key}`, key.padEnd(8000)));
          program.progress();
        });
      },
      async verify(program) {
        const tokens = await open(program, { cache: false });
        for (const [key, value] of stored) assert((await tokens.get(key)) === value, `${key} was evicted`);
        await tokens.clear();
      },
    };
  },
};

const rateLimits: Workload = {
  name: 'adapters: rate limits',
  canEmbed: true,
  create() {
    const counts = LIFETIMES_MS.map((windowMs) => new WindowHits(windowMs));
    return {
      async main(program) {
        const client = await program.connect();
        // Both libraries count in the same counter here.
        const hit = (hits: WindowHits): (() => Promise<void>) => {
          const { windowMs } = hits;
          const express = new RateLimitStore({ client, prefix: `${windowMs}:` });
          express.init({ windowMs });
          const rule = { keyPrefix: String(windowMs), points: 1e9, duration: windowMs / 1000 };
          const flexible = new RateLimiterCordwood({ storeClient: client, ...rule });
          return () =>
            hits.count(program, async () => {
              if (program.rng.next() < 0.5) {
                const { totalHits, resetTime } = await express.increment('ann');
                return { total: totalHits, leftMs: resetTime.getTime() - Date.now() };
              }
              const { consumedPoints, msBeforeNext } = await flexible.consume('ann');
              return { total: consumedPoints, leftMs: msBeforeNext };
            });
        };
        await program.repeat(...counts.map(hit));
      },
      async verify(program) {
        for (const hits of counts) hits.check();
        await sleep(Math.max(...LIFETIMES_MS) + 1000);
        assert((await (await program.connect()).counters().next()).done, 'a window outlives its time');
      },
    };
  },
};

/** No event delays a hit, a replica never forgets its own hits, and none is counted twice. */
const localRateLimits: Workload = {
  name: 'adapters: local rate limits',
  canEmbed: true,
  create() {
    let allHits = 0;
    const open = async (program: Program, syncMs: number): Promise<RateLimitStore> => {
      const hits = new RateLimitStore({ client: await program.connect(), syncMs });
      hits.init({ windowMs: 365 * 86_400_000 });
      return hits;
    };
    return {
      async main(program) {
        const hits = await open(program, 100);
        let ownHits = 0;
        await program.repeat(async () => {
          const askedMs = program.nowMs;
          allHits++;
          const result = await program.attempt(() => hits.increment('ann'));
          if (result.outcome !== 'applied') return;
          const { totalHits } = result.value;
          assert(program.nowMs - askedMs < 100, 'a hit has waited for the cluster');
          assert(
            totalHits >= ++ownHits && totalHits <= allHits,
            `${totalHits} is not within ${ownHits} to ${allHits}`,
          );
          program.progress();
        });
      },
      async verify(program) {
        const merged = (await (await open(program, 0)).get('ann'))?.totalHits ?? 0;
        assert(merged > 0 && merged <= allHits, `${merged} of ${allHits} hits were merged`);
      },
    };
  },
};

/** Each program reads its own session with `maxStalenessMs`, without awaiting the write before. */
const staleSessions: Workload = {
  name: 'adapters: stale sessions',
  canEmbed: true,
  create: () => ({
    async main(program) {
      const all = new SessionStore({ client: await program.connect(), maxStalenessMs: 1000 });
      const id = program.unique();
      const read = async (): Promise<unknown> => ((await all.get(id)) as { user: string } | null)?.user;
      await program.repeat(async () => {
        const user = program.unique();
        const written = program.attempt(() =>
          all.set(id, { cookie: new session.Cookie(), user } as SessionData),
        );
        for (const pauseMs of [0, 5, 50]) {
          const found = await program.attempt(read);
          if ((await written).outcome !== 'applied' || found.outcome !== 'applied') return;
          assert.equal(found.value, user);
          await sleep(pauseMs);
        }
        program.progress();
      });
    },
    async verify(program) {
      const all = new SessionStore({ client: await program.connect(), maxStalenessMs: 1000 });
      const [, length] = await Promise.all([all.clear(), all.length()]);
      assert.equal(length, 0);
    },
  }),
};

type SocketEvent = [sender: string, number: number];

/** Returns the adapter of a server that has one socket, once the others know of it. */
async function openServer(
  program: Program,
  onEvent: (event: SocketEvent) => void,
  onError: (error: unknown) => void,
): Promise<Adapter> {
  const client = await program.connect();
  const socket = {
    id: 'socket',
    client: { writeToEngine: ([{ data }]: [{ data: SocketEvent }]) => onEvent(data) },
    join: (rooms: string[]) => void adapter.addAll(socket.id, new Set(rooms)),
    leave: (room: string) => void adapter.del(socket.id, room),
  };
  const server = { encoder: { encode: (packet: unknown) => [packet] }, opts: {} };
  const namespace = { name: '/', server, sockets: new Map([[socket.id, socket]]) };
  const adapter = createAdapter(client, { onError })(namespace);
  socket.join([socket.id]);
  program.atExit(() => adapter.close());
  const { uid } = adapter as unknown as { uid: string };
  while ((await program.retry(() => client.map(MEMBERS).entry(uid))) === undefined) await program.pause();
  return adapter;
}

const MEMBERS = 'socket.io:#/';

/**
 * Without waiting in between, a server lets all sockets join a room, sends to it, lets them leave, and sends again. Unless it
 * is told of an error, each socket gets the first event, and not the second. A socket gets no event twice, or out of order.
 */
const sockets: Workload = {
  name: 'adapters: Socket.IO',
  canEmbed: true,
  create() {
    const rounds: { sender: string; first: number; askedMs: number }[] = [];
    return {
      async main(program) {
        const heard = new Map<string, number[]>();
        const errors: unknown[] = [];
        const onEvent = ([sender, number]: SocketEvent): void => {
          const numbers = heard.get(sender) ?? [];
          if (number <= (numbers.at(-1) ?? -1))
            program.fail(new Error(`${program.name} gets ${number} of ${sender} after ${numbers.at(-1)}`));
          heard.set(sender, [...numbers, number]);
          if (sender !== program.name) program.progress();
        };
        const adapter = await openServer(program, onEvent, (error) => errors.push(error));
        const sinceMs = program.nowMs;
        let next = 0;
        await program.repeat(async () => {
          const round = { sender: program.name, first: next, askedMs: program.nowMs };
          const [room, all] = [program.unique(), { rooms: new Set<string>() }];
          const emit = (): unknown =>
            adapter.broadcast({ type: 2, data: [program.name, next++] }, { rooms: new Set([room]) });
          const calls: unknown[] = [
            adapter.addSockets(all, [room]),
            emit(),
            adapter.delSockets(all, [room]),
            emit(),
          ];
          assert.equal(
            heard.get(program.name)?.at(-1),
            round.first,
            "a server's own socket is served at once",
          );
          const { outcome } = await program.attempt(async () => {
            await Promise.all(calls);
            if (errors.length > 0) throw errors.shift();
          });
          if (outcome === 'applied') rounds.push(round);
          for (const error of errors.splice(0)) await program.attempt(() => Promise.reject(error as Error));
        });
        const due = rounds.filter(({ askedMs }) => askedMs >= sinceMs);
        await sleep(1000);
        for (const { sender, first } of due) {
          const got = heard.get(sender)?.filter((number) => number === first || number === first + 1);
          assert.deepEqual(
            got,
            [first],
            `${program.name} has got [${String(got)}] of ${sender}, not [${first}]`,
          );
        }
        assert.deepEqual(errors, []);
      },
      async verify(program) {
        const adapter = await openServer(
          program,
          () => undefined,
          (error) => program.fail(error),
        );
        assert.equal(await adapter.serverCount(), 1, 'a server that has ended still counts');
        assert.equal(await (await program.connect()).map(MEMBERS).count(), 1, 'or is still listed');
      },
    };
  },
};

export const workloads: readonly Workload[] = [
  sessions,
  cache,
  keyvStore,
  sharedBudget,
  rateLimits,
  localRateLimits,
  staleSessions,
  sockets,
];
