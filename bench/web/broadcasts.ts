import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { io, type Socket } from 'socket.io-client';
import type { SteadyState } from '../support/method/steady-state.ts';
import { comparisonTable } from '../support/report/report.ts';
import type { BroadcastRequest, Calls, SocketWiring } from './socket-server.ts';
import { ChildProgram } from '../support/child-program.ts';

const SERVER = path.join(import.meta.dirname, `socket-server${path.extname(import.meta.filename)}`);
const SERVERS = 3;
const DELIVERY_TIMEOUT_MS = 30_000;
/** What each server sends. */
const LOADS = [
  { name: 'single, 300/s', size: 1, pauseMs: 10 },
  { name: 'bursts of 10, 3,000/s', size: 10, pauseMs: 10 },
] as const;

export interface BroadcastOptions {
  /** Wirings without a Socket.IO adapter of their own are skipped. */
  readonly wirings: readonly string[];
  readonly redisUrl: string | undefined;
  readonly directory: string;
  readonly method: SteadyState;
  /** Where the servers write CPU profiles; empty for none. */
  readonly profile: string;
}

/** Returns a table of the CPU time that one broadcast costs in three Socket.IO servers and Redis together. */
export async function compareBroadcasts(options: BroadcastOptions): Promise<string> {
  const { directory, profile } = options;
  const apps: SocketApp[] = [];
  try {
    for (const wiring of ['redis', 'default', 'recommended'] as const) {
      const name = `sockets-${wiring}`;
      const location = wiring === 'redis' ? options.redisUrl : path.join(directory, name);
      if (location === undefined || !options.wirings.includes(wiring)) continue;
      const flags = profile === '' ? [] : ['--cpu-prof', `--cpu-prof-dir=${path.join(profile, name)}`];
      const app = new SocketApp(wiring, location, flags);
      apps.push(app);
      await app.connect();
    }
    const tables: string[] = [];
    for (const load of LOADS) {
      const samples = await options.method.compare<SocketApp, number>({
        load: load.name,
        systems: apps,
        measure: (app, seconds) => app.measure(load, seconds),
        speedOf: (cpuUs) => 1 / cpuUs,
      });
      tables.push(
        comparisonTable(samples, [{ title: `CPU µs per broadcast, ${load.name}`, of: (cpuUs) => cpuUs }]),
      );
    }
    return tables.join('\n\n');
  } finally {
    await Promise.all(apps.map((app) => app.stop()));
  }
}

/** Three servers with one adapter, and one WebSocket client of each, whose CPU time does not count. */
class SocketApp {
  readonly name: SocketWiring;
  readonly #servers: readonly ChildProgram<Calls>[];
  #sockets: Socket[] = [];
  #received = 0;

  constructor(wiring: SocketWiring, location: string, execArgv: string[]) {
    this.name = wiring;
    this.#servers = Array.from(
      { length: SERVERS },
      () => new ChildProgram(SERVER, { execArgv }, [wiring, location]),
    );
  }

  async connect(): Promise<void> {
    const ports = await Promise.all(this.#servers.map((server) => server.call('port')));
    this.#sockets = ports.map((port) =>
      io(`http://127.0.0.1:${port}`, { transports: ['websocket'] }).on('chat', () => this.#received++),
    );
    await this.#waitFor('connected', () => this.#sockets.every(({ connected }) => connected));
  }

  /** Returns the CPU microseconds per broadcast, once every client has received all of them. */
  async measure({ size, pauseMs }: Omit<BroadcastRequest, 'bursts'>, seconds: number): Promise<number> {
    const bursts = Math.ceil((1000 * seconds) / pauseMs);
    const broadcasts = SERVERS * bursts * size;
    const nothing = { bursts: 0, size, pauseMs: 1 };
    this.#received = 0;
    const beforeUs = await this.#run(nothing);
    await this.#run({ bursts, size, pauseMs });
    await this.#waitFor('received every broadcast', () => this.#received === SERVERS * broadcasts);
    return ((await this.#run(nothing)) - beforeUs) / broadcasts;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.close();
    await Promise.all(this.#servers.map((server) => server.end()));
  }

  /** Returns the total CPU time after the request. The servers start in turn, so that their bursts do not coincide. */
  async #run(request: BroadcastRequest): Promise<number> {
    const times = await Promise.all(
      this.#servers.map(async (server, i) => {
        await sleep((i * request.pauseMs) / SERVERS);
        return server.call('broadcast', request);
      }),
    );
    return times.reduce((sum, { ownUs }) => sum + ownUs, times[0]!.redisUs);
  }

  async #waitFor(what: string, isDone: () => boolean): Promise<void> {
    const startMs = performance.now();
    while (!isDone()) {
      if (performance.now() - startMs > DELIVERY_TIMEOUT_MS)
        throw new Error(`${this.name}: the clients have not ${what}`);
      await sleep(2);
    }
  }
}
