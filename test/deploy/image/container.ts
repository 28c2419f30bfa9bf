import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import type { Exit } from '../../../bench/support/node-process.ts';
import type { Image } from './build-image.ts';
import { PATIENCE_MS } from '../../support/until.ts';

/** A network of documentation addresses, which exists only in the namespace of this process. */
const NETWORK = '192.0.2';

/** Runs a program in a read-only root, as a user without rights, and hides everything else. */
const ENTER = `
set -e
at=$1 files=$2 data=$3 hosts=$4 user=$5 backup=$6 secrets=$7; shift 7
mount --bind "$files" "$at"
mount --bind "$data" "$at/data"
mount --bind "$backup" "$at/backup"
mount --bind "$hosts" "$at/etc/hosts"
if [ -n "$secrets" ]; then mount --bind "$secrets" "$at/etc/cordwood"; fi
mount --rbind /dev "$at/dev"
mount -t proc proc "$at/proc"
mount -o remount,bind,ro "$at"
exec /usr/bin/setpriv --no-new-privs --clear-groups /usr/bin/env -i "$@"
`;

export function ip(...args: string[]): void {
  execFileSync('ip', args);
}

/** Connects the containers. Called once, in a network namespace of its own. */
export function openNetwork(): void {
  // The names of the namespaces are files.
  mkdirSync('/run/netns', { recursive: true });
  execFileSync('mount', ['-t', 'tmpfs', 'names', '/run/netns']);
  ip('link', 'set', 'lo', 'up');
  ip('link', 'add', 'cordwood', 'type', 'bridge');
  ip('address', 'add', `${NETWORK}.254/24`, 'dev', 'cordwood');
  ip('link', 'set', 'cordwood', 'up');
}

export interface ContainerOptions {
  readonly image: Image;
  /** Directory for its volume, its log and its /etc/hosts. */
  readonly place: string;
  /** Name by which the others know it. */
  readonly name: string;
  /** Unlike that of any other container; from 1. */
  readonly number: number;
  readonly env: Readonly<Record<string, string>>;
  /** A directory that is mounted as `/etc/cordwood`. */
  readonly secrets?: string | undefined;
}

/** A process of the image, with a network, a file system and an /etc/hosts of its own. */
export class Container {
  readonly address: string;
  readonly name: string;
  readonly #options: ContainerOptions;
  readonly #space: string;
  #child: ChildProcess | null = null;
  #exited: Promise<Exit> = Promise.resolve({ code: null, signal: null });

  constructor(options: ContainerOptions) {
    this.#options = options;
    const { number, name, place } = options;
    this.name = name;
    this.address = `${NETWORK}.${number}`;
    this.#space = `cordwood-${number}`;
    for (const folder of ['data', 'root']) mkdirSync(`${place}/${folder}`, { recursive: true });
    // A container runtime creates the mount points that an image lacks.
    mkdirSync(`${options.image.files}/etc/cordwood`, { recursive: true });
    this.makeVolume();
    // The containers of one test share it.
    mkdirSync(`${place}/../backup`, { recursive: true });
    execFileSync('chown', [options.image.config.User, `${place}/../backup`]);
    this.know([this]);
    ip('netns', 'add', this.#space);
    ip('link', 'add', `to-${number}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', this.#space);
    ip('link', 'set', `to-${number}`, 'master', 'cordwood', 'up');
    ip('-n', this.#space, 'address', 'add', `${this.address}/24`, 'dev', 'eth0');
    for (const device of ['lo', 'eth0']) ip('-n', this.#space, 'link', 'set', device, 'up');
  }

  /** Gives it an empty volume, which belongs to the user of the image. */
  makeVolume(): void {
    const { image, place } = this.#options;
    execFileSync('rm', ['-rf', `${place}/data`]);
    mkdirSync(`${place}/data`);
    execFileSync('chown', [image.config.User, `${place}/data`]);
  }

  /** From now on, these names can be resolved in the container. */
  know(others: readonly Container[]): void {
    // A pod also has its full name, which it announces to clients.
    const lines = others.map(({ address, name }) => `${address} ${name} ${name}.default.svc\n`);
    writeFileSync(`${this.#options.place}/hosts`, `127.0.0.1 localhost\n${lines.join('')}`);
  }

  start(): void {
    const { config } = this.#options.image;
    const log = openSync(`${this.#options.place}/log`, 'a');
    const child = this.#spawn([...config.Entrypoint, ...config.Cmd], log);
    closeSync(log);
    this.#child = child;
    this.#exited = new Promise((resolve) => {
      child.on('exit', (code, signal) => {
        this.#child = null;
        resolve({ code, signal });
      });
    });
  }

  /** Runs a program in the container, like `docker exec`. Resolves to its output; rejects if it fails. */
  async exec(...command: string[]): Promise<string> {
    const child = this.#spawn(command, 'pipe');
    let output = '';
    for (const stream of [child.stdout!, child.stderr!]) {
      stream.setEncoding('utf8');
      stream.on('data', (text: string) => (output += text));
    }
    const code = await new Promise((resolve) => child.on('close', resolve));
    if (code !== 0) throw new Error(`${command.join(' ')}: ${String(code)}\n${output}`);
    return output;
  }

  signal(signal: NodeJS.Signals): Promise<Exit> {
    this.#child?.kill(signal);
    return this.#exited;
  }

  /** Status of the answer to a probe; 0 if there is none. */
  async probe(path: string): Promise<number> {
    try {
      const answer = await fetch(`http://${this.address}:12380${path}`, {
        signal: AbortSignal.timeout(PATIENCE_MS),
      });
      await answer.arrayBuffer();
      return answer.status;
    } catch {
      return 0;
    }
  }

  get log(): string {
    const file = `${this.#options.place}/log`;
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }

  #spawn(command: readonly string[], output: number | 'pipe'): ChildProcess {
    const { image, place, env, secrets = '' } = this.#options;
    const { User, Env } = image.config;
    const [user, group] = User.split(':') as [string, string];
    const variables = [...Env, ...Object.entries(env).map(([name, value]) => `${name}=${value}`)];
    const enter = [
      '/usr/bin/unshare',
      `--root=${place}/root`,
      '--wd=/',
      `--setgid=${group}`,
      `--setuid=${user}`,
    ];
    return spawn(
      'ip',
      [
        ...['netns', 'exec', this.#space, 'unshare', '--mount', 'sh', '-c', ENTER, 'sh'],
        ...[`${place}/root`, image.files, `${place}/data`, `${place}/hosts`, User, `${place}/../backup`],
        ...[secrets, ...variables, ...enter, ...command],
      ],
      { stdio: ['ignore', output, output] },
    );
  }
}
