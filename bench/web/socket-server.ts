/** One Socket.IO server of the broadcast benchmark. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Server, type ServerOptions } from 'socket.io';
import { createAdapter } from '../../lib/extensions/adapters/socket-io.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { requirePeer } from '../peers/npm-peer.ts';
import { answerCalls } from '../support/answer-calls.ts';

export type SocketWiring = 'redis' | 'default' | 'recommended';

/** Asks for `bursts` bursts of `size` broadcasts each. */
export interface BroadcastRequest {
  readonly bursts: number;
  readonly size: number;
  readonly pauseMs: number;
}

interface CpuTimes {
  readonly ownUs: number;
  readonly redisUs: number;
}

interface RedisClient {
  connect(): Promise<RedisClient>;
  info(section: string): Promise<string>;
}

const EVENT = { user: 'ann', text: 'x'.repeat(100) };
/** `location` is the URL of Redis, or the data directory. */
const [wiring, location] = process.argv.slice(2) as [SocketWiring, string];
let redis: RedisClient | undefined;

async function onRedis(): Promise<unknown> {
  const clients = requirePeer('redis') as { createClient(options: object): RedisClient };
  const adapters = requirePeer('@socket.io/redis-adapter') as {
    createAdapter(...clients: RedisClient[]): unknown;
  };
  const connect = (): Promise<RedisClient> => clients.createClient({ url: location }).connect();
  redis = await connect();
  return adapters.createAdapter(redis, await connect());
}

async function onCordwood(): Promise<unknown> {
  const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir: location });
  await node.ready();
  return createAdapter(Client.local(node), { durable: wiring === 'default' });
}

async function cpuTimes(): Promise<CpuTimes> {
  const { user, system } = process.cpuUsage();
  let redisUs = 0;
  for (const [, seconds] of ((await redis?.info('cpu')) ?? '').matchAll(/^used_cpu_(?:sys|user):(.+)/gm))
    redisUs += Number(seconds) * 1e6;
  return { ownUs: user + system, redisUs };
}

const http = createServer();
const adapter = (await (wiring === 'redis' ? onRedis() : onCordwood())) as ServerOptions['adapter'];
const io = new Server(http, { adapter });
await once(http.listen(0, '127.0.0.1'), 'listening');

const calls = {
  port: (): number => (http.address() as AddressInfo).port,

  /** Resolves to the CPU time so far, after the last burst. */
  broadcast: ({ bursts, size, pauseMs }: BroadcastRequest): Promise<CpuTimes> =>
    new Promise((resolve) => {
      let left = bursts;
      const timer = setInterval(() => {
        if (left-- > 0) for (let i = 0; i < size; i++) io.emit('chat', EVENT);
        else {
          clearInterval(timer);
          resolve(cpuTimes());
        }
      }, pauseMs);
    }),
};
export type Calls = typeof calls;

answerCalls(calls);
