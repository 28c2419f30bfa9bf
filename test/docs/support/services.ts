import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import type { Ending } from '../../support/ending.ts';
import type { Running } from '../../support/run-program.ts';
import type { NamedHosts, Server } from './named-hosts.ts';

const SOCKET = '/mnt/systemctl.sock';
const SETTINGS = '/etc/cordwood/cordwood.env';
/** The test counts elections, so a node that is briefly starved of CPU must not start one. */
const TIMING = { CORDWOOD_ELECTION_TIMEOUT_MS: '4000' };

const assignments = (lines: string): [name: string, value: string][] =>
  Array.from(lines.matchAll(/^(\w+)=(.*)$/gm), ([, name, value]) => [name!, value!]);

/**
 * Stands in for systemd on the servers. `systemctl` runs `cordwood@auto` with the user, state directory, variables, umask
 * and command of the unit that the server has. It applies neither the unit's sandbox nor its restart policy: no node may
 * exit unless it is stopped.
 */
export class Services {
  /** Wraps each planned stop. */
  aroundStop: (stop: () => Promise<unknown>) => Promise<unknown> = (stop) => stop();
  readonly #hosts: NamedHosts;
  readonly #running = new Map<Server, Running>();
  readonly #started: { readonly server: Server; readonly node: Running }[] = [];

  private constructor(hosts: NamedHosts) {
    this.#hosts = hosts;
  }

  static async open(t: Ending, hosts: NamedHosts): Promise<Services> {
    const services = new Services(hosts);
    const listener = createServer((request, response) => {
      text(request)
        .then((args) => services.#systemctl(request.headers.host as Server, args))
        .then(
          () => response.end(),
          (error: unknown) => response.writeHead(500).end(String(error)),
        );
    });
    await once(listener.listen(hosts.pathOf(SOCKET)), 'listening');
    t.teardown(() => listener.close());
    hosts.install(
      'systemctl',
      `exec curl -sS --fail-with-body --unix-socket ${SOCKET} -d "$*" "http://$(uname -n)/" >&2`,
    );
    return services;
  }

  get running(): Server[] {
    return [...this.#running.keys()].sort();
  }

  /** What all nodes have logged. */
  get log(): string {
    return this.#started.map(({ server, node }) => `--- ${server}\n${node.stderr()}`).join('');
  }

  /** For a new cluster, whose terms start again. No node may be running. */
  forgetLogs(): void {
    this.#started.length = 0;
  }

  /** How many nodes were leading when they were told to stop. */
  get stoppedLeaders(): number {
    return this.#started.filter(({ node }) => {
      const [before, after] = node.stderr().split(' stopping ');
      return after !== undefined && before!.match(/role=\w+/g)?.at(-1) === 'role=leader';
    }).length;
  }

  /** What the running node of a server has logged. */
  logOf(server: Server): string {
    return this.#running.get(server)!.stderr();
  }

  /** @throws if a node has exited although nobody stopped it */
  check(): void {
    for (const [server, { child, stderr }] of this.#running)
      if (child.exitCode !== null || child.signalCode !== null)
        throw new Error(`the node on ${server} has exited: ${stderr()}`);
  }

  settingsOf(server: Server): string {
    return readFileSync(this.#hosts.pathOf(SETTINGS, server), 'utf8');
  }

  /** Edits `cordwood.env`: each of the lines is added, or replaces the line for its variable. */
  set(server: Server, lines: string): void {
    const all = new Map(assignments(`${this.settingsOf(server)}\n${lines}`));
    const edited = Array.from(all, ([name, value]) => `${name}=${value}\n`).join('');
    writeFileSync(this.#hosts.pathOf(SETTINGS, server), edited);
  }

  /** @param command replaces that of the unit */
  start(server: Server, command?: string): void {
    if (this.#running.has(server)) return;
    const file = this.#hosts.pathOf('/etc/systemd/system/cordwood@.service', server);
    const lines = assignments(readFileSync(file, 'utf8').replaceAll('%i', 'auto'));
    const unit = Object.fromEntries(lines);
    const settings = assignments(readFileSync(this.#hosts.pathOf(unit['EnvironmentFile']!, server), 'utf8'));
    const env = Object.fromEntries([
      ...lines.flatMap(([name, value]) => (name === 'Environment' ? assignments(value) : [])),
      // systemd removes the quotes around a value.
      ...settings.map(([name, value]) => [name, value.replace(/^'(.*)'$/, '$1')]),
    ]);
    const user = unit['User']!;
    const script = `
      install -d -o ${user} -g ${user} /var/lib/${unit['StateDirectory']!}
      umask ${unit['UMask']!}
      exec setpriv --reuid ${user} --regid ${user} --clear-groups --no-new-privs ${command ?? unit['ExecStart']!}`;
    const node = this.#hosts.start(server, script, { ...TIMING, ...env });
    this.#running.set(server, node);
    this.#started.push({ server, node });
  }

  async stop(server: Server, signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
    this.check();
    const node = this.#running.get(server);
    if (node === undefined) return;
    this.#running.delete(server);
    node.child.kill(signal);
    const { code, stderr } = await node.finished;
    if (signal === 'SIGTERM' && code !== 0) throw new Error(`${server} stopped with ${code}: ${stderr}`);
  }

  async #systemctl(server: Server, args: string): Promise<void> {
    const verb = /^(start|stop|restart|enable --now|disable --now) cordwood@auto$/.exec(args)?.[1];
    if (verb === undefined) throw new Error(`this test does not know "systemctl ${args}"`);
    if (/^(stop|restart|disable)/.test(verb)) await this.aroundStop(() => this.stop(server));
    if (/^(start|restart|enable)/.test(verb)) this.start(server);
  }
}
