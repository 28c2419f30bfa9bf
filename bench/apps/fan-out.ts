import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import path from 'node:path';
import { Worker } from 'node:worker_threads';
import { Redis } from 'ioredis';
import { Client } from '../../lib/client.ts';
import { NO_REDIS, startSyncedRedis } from '../peers/stores/redis-server.ts';
import { Cluster } from '../support/cluster.ts';
import type { SteadyState } from '../support/method/steady-state.ts';
import { sumCpuMs, usageOf } from '../support/probes/process-usage.ts';
import { comparisonTable } from '../support/report/report.ts';

export const FAN_OUT_SYSTEMS: readonly string[] = ['redis', 'direct', 'durable', 'events'];
const CONNECTED_AT_ONCE = 100;
const DELIVERY_TIMEOUT_MS = 60_000;
const TOPIC = 'news';
const EVENT_END = '"}\n\n';

/** Reports the longest round trip of `PING` since the last report. It has its own thread, because the subscribers keep this one busy. */
const PINGER = `
const { parentPort, workerData: port } = require('node:worker_threads');
const socket = require('node:net').connect({ port, host: '127.0.0.1', noDelay: true });
let [sentMs, longestMs] = [0, 0];
const ping = () => ((sentMs = performance.now()), socket.write('PING\\r\\n'));
socket.on('connect', ping).on('data', () => {
  longestMs = Math.max(longestMs, performance.now() - sentMs);
  setTimeout(ping, 2);
});
parentPort.on('message', () => (parentPort.postMessage(longestMs), (longestMs = 0)));`;

export interface FanOutOptions {
  readonly systems: readonly string[];
  readonly subscribers: number;
  readonly sizes: readonly number[];
  readonly directory: string;
  readonly method: SteadyState;
  /** Where the nodes write CPU profiles; empty for none. */
  readonly profile: string;
}

interface Sample {
  readonly perSecond: number;
  readonly cpuUs: number;
  readonly pauseMs: number;
}

/** Returns tables for one publisher and many subscribers, each with its own connection to one server. */
export async function compareFanOut(options: FanOutOptions): Promise<string> {
  const { method, subscribers } = options;
  const audiences: Audience[] = [];
  const texts: string[] = [];
  try {
    for (const name of options.systems) {
      const audience = new Audience(name, subscribers);
      audiences.push(audience);
      if (await audience.start(options)) continue;
      audiences.pop();
      texts.push(`redis: skipped, ${NO_REDIS}`);
    }
    for (const size of options.sizes) {
      const samples = await method.compare<Audience, Sample>({
        load: `${size} bytes to ${subscribers} subscribers`,
        systems: audiences,
        measure: (audience, seconds) => audience.measure('x'.repeat(size), seconds),
        speedOf: ({ perSecond }) => perSecond,
      });
      texts.push(
        comparisonTable(samples, [
          { title: `deliveries/s of ${size} bytes`, of: ({ perSecond }) => perSecond },
          { title: 'server CPU µs each', of: ({ cpuUs }) => cpuUs },
          { title: 'longest pause, ms', of: ({ pauseMs }) => pauseMs },
        ]),
      );
    }
    return texts.join('\n\n');
  } finally {
    for (const audience of audiences) await audience.stop();
  }
}

/** One server with its subscribers. The next message is published when all of them have the previous one. */
class Audience {
  readonly name: string;
  readonly #count: number;
  readonly #cleanups: (() => unknown)[] = [];
  #pids: readonly number[] = [];
  #pinger!: Worker;
  #publish!: (message: string) => Promise<unknown>;
  #missing = 0;
  #onDelivered: (() => void) | undefined;

  constructor(name: string, count: number) {
    if (!FAN_OUT_SYSTEMS.includes(name)) throw new RangeError(`--systems names ${name}, which is unknown`);
    this.name = name;
    this.#count = count;
  }

  /** Resolves to false if the server is not installed. */
  async start({ directory, profile }: FanOutOptions): Promise<boolean> {
    const own = path.join(directory, this.name);
    const server = this.name === 'redis' ? await this.#startRedis(own) : await this.#startNode(own, profile);
    if (server === null) return false;
    for (let added = 0; added < this.#count; added += CONNECTED_AT_ONCE)
      await Promise.all(
        Array.from({ length: Math.min(CONNECTED_AT_ONCE, this.#count - added) }, server.subscribe),
      );
    this.#pinger = new Worker(PINGER, { eval: true, execArgv: [], workerData: server.port });
    this.#cleanups.push(() => this.#pinger.terminate());
    return true;
  }

  async measure(message: string, seconds: number): Promise<Sample> {
    await this.#longestPauseMs();
    const [startMs, beforeMs] = [performance.now(), sumCpuMs(usageOf(this.#pids))];
    let deliveries = 0;
    do {
      this.#missing = this.#count;
      const late = setTimeout(() => {
        throw new Error(`${this.name}: ${this.#missing} subscribers have not received a message`);
      }, DELIVERY_TIMEOUT_MS);
      await Promise.all([
        new Promise<void>((resolve) => (this.#onDelivered = resolve)),
        this.#publish(message),
      ]);
      clearTimeout(late);
      deliveries += this.#count;
    } while (performance.now() - startMs < 1000 * seconds);
    return {
      perSecond: (1000 * deliveries) / (performance.now() - startMs),
      cpuUs: (1000 * (sumCpuMs(usageOf(this.#pids)) - beforeMs)) / deliveries,
      pauseMs: await this.#longestPauseMs(),
    };
  }

  async stop(): Promise<void> {
    const [stopServer, ...others] = this.#cleanups;
    await Promise.all(others.map(async (cleanup) => cleanup()));
    await stopServer?.();
  }

  readonly #received = (): void => {
    if (--this.#missing === 0) this.#onDelivered?.();
  };

  async #longestPauseMs(): Promise<number> {
    this.#pinger.postMessage(null);
    return ((await once(this.#pinger, 'message')) as [number])[0];
  }

  async #startRedis(directory: string): Promise<Server | null> {
    const started = await startSyncedRedis(directory);
    if (started === null) return null;
    const { server, port } = started;
    this.#pids = [server.pid];
    this.#cleanups.push(() => server.kill());
    const connect = (): Redis => {
      const redis = new Redis(port, '127.0.0.1');
      this.#cleanups.push(() => redis.disconnect());
      return redis;
    };
    const publisher = connect();
    this.#publish = (message) => publisher.publish(TOPIC, message);
    return { port, subscribe: () => connect().on('message', this.#received).subscribe(TOPIC) };
  }

  async #startNode(directory: string, profile: string): Promise<Server> {
    const profileDirectory = profile === '' ? undefined : path.join(profile, this.name);
    const cluster = await Cluster.start({ nodes: 1, directory, profileDirectory });
    this.#pids = cluster.pids;
    this.#cleanups.push(() => cluster[Symbol.asyncDispose]());
    const port = Number(cluster.addresses[0]!.split(':').at(-1));
    const connect = async (): Promise<Client> => {
      // All subscribers share this thread. While it is busy, they would take the node for stalled, reconnect, and miss messages.
      const patience = { timeoutMs: DELIVERY_TIMEOUT_MS, stallMs: DELIVERY_TIMEOUT_MS };
      const client = await Client.connect({ addresses: cluster.addresses, ...patience });
      this.#cleanups.push(() => client.close());
      return client;
    };
    const publisher = await connect();
    if (this.name === 'events') {
      this.#publish = (message) => publisher.map(TOPIC).put('latest', message);
      return { port, subscribe: () => this.#watchEvents(port) };
    }
    const options = { durable: this.name === 'durable' };
    const topic = publisher.topic(TOPIC, options);
    this.#publish = (message) => topic.publish(message);
    return { port, subscribe: async () => (await connect()).topic(TOPIC, options).subscribe(this.#received) };
  }

  async #watchEvents(port: number): Promise<void> {
    const outgoing = get({ host: '127.0.0.1', port, path: `/v1/maps/${TOPIC}?watch`, agent: false });
    this.#cleanups.push(() => outgoing.destroy());
    const [incoming] = (await once(outgoing, 'response')) as [IncomingMessage];
    let tail = '';
    incoming.on('error', () => undefined);
    incoming.on('data', (piece: Buffer) => {
      // An event with a value ends like this, and a progress event does not.
      tail = (tail + piece.toString('latin1', Math.max(0, piece.length - EVENT_END.length))).slice(
        -EVENT_END.length,
      );
      if (tail === EVENT_END) this.#received();
    });
  }
}

interface Server {
  readonly port: number;
  readonly subscribe: () => Promise<unknown>;
}
