import { appendFileSync, chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Test } from 'tap';
import type { Finished, Running } from '../../support/run-program.ts';
import type { Load } from '../../support/cluster/load.ts';
import { freePorts } from '../../support/free-ports.ts';
import { until } from '../../support/until.ts';
import { Workplace } from './workplace.ts';

const IDS = [1, 2, 3] as const;
/** The test counts elections, so a node that is briefly starved of CPU must not start one. */
const TIMING = '--election-timeout-ms 4000';

/**
 * The three machines of docs/security.md: 10.0.0.N is 127.0.0.N here, and the files of each machine are in a directory
 * of its own. Nodes treat loopback addresses as one machine, on which they need no TLS; so they get `require-all` where
 * the page says `require`.
 */
export class SecuredCluster {
  readonly place: Workplace;
  readonly addresses: readonly string[];
  readonly #ports: readonly number[];
  readonly #nodes = new Map<number, Running>();
  #options = '';
  /** What the page changes in its reader's shell: each of its commands has a shell of its own here. */
  #settings = '';

  private constructor(place: Workplace, ports: readonly number[]) {
    this.place = place;
    this.#ports = ports;
    this.addresses = IDS.map((id) => `127.0.0.${id}:${ports[0]!}`);
  }

  static async start(t: Test): Promise<SecuredCluster> {
    const place = await Workplace.open(t);
    const cluster = new SecuredCluster(place, await freePorts(2));
    t.teardown(() => Promise.all([...cluster.#nodes.keys()].map((id) => cluster.#stop(id))));
    cluster.#writeRsync();
    for (const id of IDS) cluster.#boot(id);
    for (const id of IDS) await cluster.isReady(id);
    return cluster;
  }

  /** Runs one command of the page. */
  async run(text: string): Promise<Finished> {
    if (/^(export|umask) /.test(text)) {
      this.#settings += `${this.#onThisMachine(text)}; `;
      return { code: 0, stdout: '', stderr: '' };
    }
    return this.place.shell(this.#settings + this.#onThisMachine(text));
  }

  /** Restarts one node after another with these options besides those that it has, the leader last. */
  async restart(options: string, load: Load): Promise<void> {
    this.#options = options;
    const leader = await this.leader();
    for (const id of [...IDS.filter((id) => id !== leader), leader]) {
      await load.rush(() => this.#stop(id));
      this.#boot(id);
      await this.isReady(id);
    }
  }

  get options(): string {
    return this.#options;
  }

  /** Waits as the page says: until the node is ready. */
  async isReady(id: number): Promise<void> {
    await until(`node ${id} to be ready`, async () => {
      const node = this.#nodes.get(id)!;
      if (node.child.exitCode !== null) throw new Error(`node ${id} ended: ${node.stderr()}`);
      if (!node.stderr().includes('node is up')) return null;
      const { stdout } = await this.place.shell(`curl -sS http://${this.addresses[id - 1]!}/readyz`);
      return stdout.startsWith('ready') || null;
    });
  }

  /** Waits until the log of every node has a line that it did not have at the last call for the same pattern. */
  async everyNodeLogs(pattern: RegExp): Promise<void> {
    for (const [id, node] of this.#nodes) {
      const key = `${id} ${pattern.source}`;
      const count = (): number => node.stderr().split(pattern).length - 1;
      await until(`node ${id} to log ${pattern.source}`, () => count() > (this.#seen.get(key) ?? 0) || null);
      this.#seen.set(key, count());
    }
  }
  readonly #seen = new Map<string, number>();

  /** The terms that a node has seen begin, in order. */
  termsOf(id: number): number[] {
    const log = readFileSync(this.#log(id), 'utf8') + this.#nodes.get(id)!.stderr();
    return [...new Set([...log.matchAll(/ term=(\d+)/g)].map(([, term]) => Number(term)))];
  }

  async leader(): Promise<number> {
    return until('a leader', async () => {
      const { stdout } = await this.run(`cordwood status --json --addr ${this.addresses.join(',')}`);
      const { nodes } = JSON.parse(stdout || '{"nodes":[]}') as {
        nodes: { status: { leader: number | null } | null }[];
      };
      return nodes.find(({ status }) => status?.leader)?.status?.leader ?? null;
    });
  }

  #onThisMachine(text: string): string {
    const [client, peer] = this.#ports;
    return text
      .replaceAll('10.0.0.', '127.0.0.')
      .replaceAll(/\b12380\b/g, String(client))
      .replaceAll(/\b12379\b/g, String(peer));
  }

  #machine(id: number): string {
    return path.join(this.place.dir, 'machines', `127.0.0.${id}`);
  }

  #log(id: number): string {
    return path.join(this.#machine(id), 'log');
  }

  #boot(id: number): void {
    const machine = this.#machine(id);
    mkdirSync(path.join(machine, 'var/lib/cordwood'), { recursive: true });
    if (!existsSync(this.#log(id))) writeFileSync(this.#log(id), '');
    const own = this.#options
      .replaceAll('/etc/', `${machine}/etc/`)
      .replaceAll('/var/', `${machine}/var/`)
      .replace(/(tls) require\b/g, '$1 require-all');
    const nodes = IDS.map((one) => `10.0.0.${one}:12379`).join(',');
    const line = `cordwood --id ${id} --cluster ${nodes} --host 10.0.0.${id} --port 12380 --data ${machine}/data ${TIMING} ${own}`;
    this.#nodes.set(id, this.place.start(this.#onThisMachine(line)));
    for (const key of this.#seen.keys()) if (key.startsWith(`${id} `)) this.#seen.delete(key);
  }

  async #stop(id: number): Promise<void> {
    const node = this.#nodes.get(id)!;
    if (node.child.exitCode === null) node.child.kill('SIGTERM');
    await node.finished;
    appendFileSync(this.#log(id), node.stderr());
  }

  /** Copies to the directory of a machine what rsync would copy to the machine. */
  #writeRsync(): void {
    const file = path.join(this.place.dir, '../bin/rsync');
    writeFileSync(
      file,
      `#!/bin/sh
set -e
for to; do :; done
to="${this.place.dir}/machines/\${to#root@}"
to="$(printf %s "$to" | sed 's/:\\//\\//')"
mkdir -p "$to"
while [ $# -gt 1 ]; do
  case "$1" in -*) ;; */) cp -p "$1"* "$to" ;; *) cp -p "$1" "$to" ;; esac
  shift
done
`,
    );
    chmodSync(file, 0o755);
  }
}
