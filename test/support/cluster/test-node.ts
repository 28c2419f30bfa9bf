import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { type ClientRequest, get } from 'node:http';
import path from 'node:path';
import { NodeProcess } from '../../../bench/support/node-process.ts';
import { PROGRAM } from '../run-program.ts';
import type { NodeStatus } from '../../../lib/node/8-api/status/status.ts';
import { withDefaults } from '../with-defaults.ts';

/** Tests rely on the answer of a node that runs, and on a busy computer it may take seconds. */
const STATUS_TIMEOUT_MS = 10_000;

export interface NodeSpec {
  readonly id: number;
  readonly clientPort: number;
  readonly peerPort: number;
  /** Peer addresses of all nodes, as `--cluster` takes them. */
  readonly cluster: string;
  /** Directory of the cluster: data and log of each node are in it. */
  readonly dir: string;
  readonly args: readonly string[];
  /** Default: `PROGRAM`. */
  readonly program?: string | undefined;
}

/** One node of a cluster under test: a real process, which can be treated badly. */
export class TestNode extends NodeProcess {
  frozen = false;
  /** Further arguments, from the next start on. */
  args: readonly string[];
  /** It serves, and takes signals in an orderly way. */
  ready = false;
  #spec: NodeSpec;
  readonly #queries = new Set<ClientRequest>();

  constructor(spec: NodeSpec) {
    super(spec.id, path.join(spec.dir, String(spec.id)), path.join(spec.dir, `${spec.id}.log`));
    this.#spec = spec;
    this.args = spec.args;
  }

  get address(): string {
    return `127.0.0.1:${this.clientPort}`;
  }

  get url(): string {
    return `http://${this.address}`;
  }

  get clientPort(): number {
    return this.#spec.clientPort;
  }

  /** Gives a stopped node another address for clients, as a pod gets one when it is replaced. */
  moveTo(clientPort: number): void {
    this.#spec = { ...this.#spec, clientPort };
  }

  get peerPort(): number {
    return this.#spec.peerPort;
  }

  /** Starts the process, with other further arguments if they are given; `status` tells when it serves. */
  start(args: readonly string[] = this.args): void {
    const { id, cluster, clientPort, program = PROGRAM } = this.#spec;
    const own = ['--id', String(id), '--cluster', cluster, '--port', String(clientPort)];
    this.launch(
      [process.execPath, program, ...withDefaults([...own, '--data', this.dataDir], args)],
      process.env,
      ({ type }) => {
        if (type === 'ready') this.ready = true;
      },
    );
    this.ready = this.frozen = false;
  }

  freeze(): void {
    this.frozen = true;
    void this.signal('SIGSTOP');
    for (const request of this.#queries) request.destroy();
  }

  thaw(): void {
    this.frozen = false;
    void this.signal('SIGCONT');
  }

  /** What the node says of itself; null if it does not answer. */
  status(): Promise<NodeStatus | null> {
    if (!this.alive || this.frozen) return Promise.resolve(null);
    return new Promise((resolve) => {
      const request = get(
        `${this.url}/v1/status`,
        { agent: false, timeout: STATUS_TIMEOUT_MS },
        (response) => {
          let text = '';
          response.setEncoding('utf8');
          response.on('data', (chunk: string) => (text += chunk));
          response.on('end', () => {
            resolve(response.statusCode === 200 ? (JSON.parse(text) as NodeStatus) : null);
          });
          response.on('error', () => {
            resolve(null);
          });
        },
      );
      this.#queries.add(request);
      request.on('close', () => this.#queries.delete(request));
      request.on('timeout', () => request.destroy());
      request.on('error', () => {
        resolve(null);
      });
    });
  }

  /** Resident memory in bytes; 0 where /proc is not there. */
  async rssBytes(): Promise<number> {
    if (!existsSync('/proc/self/status')) return 0;
    const text = await readFile(`/proc/${this.pid}/status`, 'utf8');
    return Number(/VmRSS:\s+(\d+) kB/.exec(text)?.[1] ?? 0) * 1024;
  }
}
