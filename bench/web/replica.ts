/** One replica of the benchmark's app. A request passes a rate limit, reads its session, and has three cache hits. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import express from 'express';
import { rateLimit, type Store } from 'express-rate-limit';
import session from 'express-session';
import { Keyv, type KeyvStorageAdapter } from 'keyv';
import { RateLimitStore } from '../../lib/extensions/adapters/express-rate-limit.ts';
import { SessionStore } from '../../lib/extensions/adapters/express-session.ts';
import { KeyvCordwood } from '../../lib/extensions/adapters/keyv.ts';
import { Client, type NodeOptions, RaftNode, type ReplicaOptions } from '../../lib/index.ts';
import { requirePeer } from '../peers/npm-peer.ts';
import { type BareLocation, BareReadStore } from './bare-read.ts';
import { answerCalls } from '../support/answer-calls.ts';

export type Wiring = 'redis' | 'default' | 'recommended' | 'stale-sessions' | 'bare-read' | 'memory';

/** The URL of Redis, the options of the embedded node, or the role in a bare exchange. */
export interface Location {
  readonly url?: string;
  readonly node?: ReplicaOptions | Omit<NodeOptions, 'machine'>;
  readonly bare?: BareLocation;
}

interface Stores {
  readonly hits?: Store;
  readonly sessions?: session.Store;
  readonly cache: KeyvStorageAdapter | KeyvCordwood | Map<string, unknown>;
}

const KEYS = ['user', 'settings', 'prices'];
const VALUE = 'x'.repeat(500);
const wiring = process.argv[2] as Wiring;
const location = JSON.parse(process.argv[3]!) as Location;

async function onRedis(): Promise<Stores> {
  type Connection = { connect(): Promise<void>; sendCommand(words: string[]): Promise<unknown> };
  type Class<Made> = new (options: unknown) => Made;
  const redis = requirePeer('redis') as { createClient(options: object): Connection };
  const Hits = (requirePeer('rate-limit-redis') as { RedisStore: Class<Store> }).RedisStore;
  // Its `exports` have no condition for `require`.
  const Sessions = (
    requirePeer('./node_modules/connect-redis/dist/connect-redis.js') as { RedisStore: Class<session.Store> }
  ).RedisStore;
  const Cache = (requirePeer('@keyv/redis') as { default: Class<KeyvStorageAdapter> }).default;
  const client = redis.createClient({ url: location.url });
  await client.connect();
  return {
    hits: new Hits({ sendCommand: (...words: string[]) => client.sendCommand(words) }),
    sessions: new Sessions({ client }),
    cache: new Cache(location.url),
  };
}

async function onCordwood(): Promise<Stores> {
  const node = await RaftNode.start(location.node as ReplicaOptions);
  await node.ready();
  const client = Client.local(node);
  const isDefault = wiring === 'default';
  return {
    hits: new RateLimitStore({ client, syncMs: isDefault ? 0 : 100 }),
    sessions: new SessionStore({ client, maxStalenessMs: wiring === 'stale-sessions' ? 1000 : 0 }),
    cache: new KeyvCordwood(client, isDefault ? {} : { maxStalenessMs: 1000, maxBytes: 100_000_000 }),
  };
}

async function inMemory(): Promise<Stores> {
  const sessions = location.bare && (await new BareReadStore().link(location.bare));
  return { cache: new Map(), ...(sessions && { sessions }) };
}

const isInMemory = wiring === 'memory' || wiring === 'bare-read';
const { hits, sessions, cache } = await (isInMemory
  ? inMemory()
  : wiring === 'redis'
    ? onRedis()
    : onCordwood());
const keyv = new Keyv<string>({ store: cache });
for (const key of KEYS) await keyv.set(key, VALUE, 3_600_000);

const userOf = (request: express.Request): string => request.headers['user'] as string;
const server = express()
  .use(rateLimit({ windowMs: 60_000, limit: 1e9, keyGenerator: userOf, ...(hits && { store: hits }) }))
  .use(session({ secret: 'bench', resave: false, saveUninitialized: false, store: sessions }))
  .get('/login', (request, response) => {
    Object.assign(request.session, { user: userOf(request) });
    response.end();
  })
  .get('/', async (request, response) => {
    let isCorrect = (request.session as { user?: string }).user === userOf(request);
    for (const key of KEYS) isCorrect &&= (await keyv.get(key)) === VALUE;
    response.status(isCorrect ? 200 : 500).end();
  })
  .listen(0, '127.0.0.1');
// Connections stay open while the other wirings are measured.
server.keepAliveTimeout = 0;
await once(server, 'listening');

const calls = { port: (): number => (server.address() as AddressInfo).port };
export type Calls = typeof calls;

answerCalls(calls);
