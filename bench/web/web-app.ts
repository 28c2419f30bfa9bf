import http from 'node:http';
import path from 'node:path';
import { closedLoop, type LoopSample } from '../support/method/closed-loop.ts';
import { sumCpuMs, usageOf } from '../support/probes/process-usage.ts';
import type { Calls, Location, Wiring } from './replica.ts';
import { ChildProgram } from '../support/child-program.ts';

const REPLICA = path.join(import.meta.dirname, `replica${path.extname(import.meta.filename)}`);
const USERS = 300;
/** An app is idle while the others are measured. V8 would then shrink its heap, and its next window would start slowly. */
const STAY_WARM = '--no-memory-reducer';

interface User {
  readonly port: number;
  readonly headers: Record<string, string>;
}

export interface WebSample extends LoopSample {
  /** The CPU time of the replicas and the store for one request. */
  readonly cpuUs: number;
}

/** Three replicas of the app with one wiring, and the users who are logged in to them. */
export class WebApp {
  readonly name: Wiring;
  readonly #pids: readonly number[];
  readonly #replicas: readonly ChildProgram<Calls>[];
  readonly #agent = new http.Agent({ keepAlive: true });
  readonly #users: User[] = [];

  constructor(
    wiring: Wiring,
    locations: readonly Location[],
    execArgv: string[],
    storePids: readonly number[],
  ) {
    this.name = wiring;
    this.#replicas = locations.map(
      (location) =>
        new ChildProgram(REPLICA, { execArgv: [STAY_WARM, ...execArgv] }, [wiring, JSON.stringify(location)]),
    );
    this.#pids = [...this.#replicas.map(({ pid }) => pid), ...storePids];
  }

  /** Waits for the replicas to listen, and logs the users in. */
  async logIn(): Promise<void> {
    const ports = await Promise.all(this.#replicas.map((replica) => replica.call('port')));
    for (let i = 0; i < USERS; i++)
      this.#users.push({ port: ports[i % ports.length]!, headers: { user: `u${i}` } });
    await Promise.all(
      this.#users.map(async (user) => {
        user.headers['cookie'] = (await this.#get(user, '/login')).headers['set-cookie']![0]!.split(';')[0]!;
      }),
    );
  }

  async load(concurrency: number, seconds: number): Promise<WebSample> {
    const beforeMs = sumCpuMs(usageOf(this.#pids));
    let next = 0;
    const sample = await closedLoop(concurrency, seconds, () => this.#get(this.#users[next++ % USERS]!, '/'));
    return { ...sample, cpuUs: (1000 * (sumCpuMs(usageOf(this.#pids)) - beforeMs)) / sample.operations };
  }

  async stop(): Promise<void> {
    this.#agent.destroy();
    await Promise.all(this.#replicas.map((replica) => replica.end()));
  }

  #get({ port, headers }: User, target: string): Promise<http.IncomingMessage> {
    return new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port, path: target, headers, agent: this.#agent };
      http
        .get(options, (response) => {
          if (response.statusCode !== 200) reject(new Error(`${this.name}: status ${response.statusCode}`));
          response.resume().on('end', () => resolve(response));
        })
        .on('error', reject);
    });
  }
}
