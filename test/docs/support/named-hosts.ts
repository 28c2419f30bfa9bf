import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { distDirectory } from '../../support/built.ts';
import type { Ending } from '../../support/ending.ts';
import { NetworkHosts } from '../../support/network-hosts.ts';
import { root } from '../../support/root.ts';
import { type Finished, type Running, start } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';

export const SERVERS = ['db1', 'db2', 'db3', 'db4'] as const;
export type Server = (typeof SERVERS)[number];
/** `desk` is the host of the operator and of the clients. */
export type Host = Server | 'desk' | 'stranger';
const HOSTS: readonly Host[] = [...SERVERS, 'desk', 'stranger'];

const PACKAGE = path.resolve(root);
const NODE = fs.realpathSync(process.execPath);
const NODE_PREFIX = path.resolve(NODE, '../..');

/** A service user may not be allowed to enter the directories above the package and Node, so both are mounted elsewhere. */
const MOUNT = `
  hostname "$0"
  mount --bind "$1" mnt/package
  mount --bind "$2" mnt/node
  if [ -d "$0" ]; then mount --bind "$0/etc" /etc; mount --bind "$0/var" /var; else mount --bind hosts /etc/hosts; fi
  mount --no-canonicalize --rbind mnt /mnt
  echo mounted
  exec cat`;

/** Returns a text with the paths at which the hosts see the files of this package. */
export const onHosts = (text: string): string => text.replaceAll(`${PACKAGE}/`, '/mnt/package/');

const ENV: NodeJS.ProcessEnv = {
  PATH: '/mnt/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  TMPDIR: '/mnt/tmp',
  NO_COLOR: '1',
  NODE_COMPILE_CACHE: '/mnt/tmp',
  NODE_OPTIONS: onHosts(process.env['NODE_OPTIONS'] ?? ''),
  // Some builds of Node read this file below their original directory, and fail if they may not.
  OPENSSL_CONF: '/dev/null',
};

/**
 * Hosts named `NAME.example` with the package installed, each in its own network, mount and UTS namespaces. Every server
 * has its own `/etc` and `/var`, so its users and files are not those of this machine. All hosts share `/mnt`. `ssh`
 * enters the namespaces of another host. It takes root, `ip`, `rsync` and `curl`.
 */
export class NamedHosts {
  readonly #base: string;
  /** For each host, a process that keeps its namespaces until the test ends. */
  readonly #holders = new Map<Host, Running>();
  readonly #started: Running[] = [];

  private constructor(base: string) {
    this.#base = base;
  }

  /** Throws where the namespaces cannot be made. */
  static async open(t: Ending): Promise<NamedHosts> {
    const network = NetworkHosts.open(t, HOSTS.length);
    distDirectory();
    const hosts = new NamedHosts(fs.mkdtempSync(path.join(tmpdir(), 'cordwood-hosts-')));
    t.teardown(() => hosts.#close());
    hosts.#writeFiles(HOSTS.map((host, i) => `${network.addressOf(i + 1)} ${host}.example ${host}\n`));
    for (const [i, host] of HOSTS.entries()) {
      const args = ['--mount', '--uts', 'sh', '-ec', MOUNT, host, PACKAGE, NODE_PREFIX];
      const holder = start(...network.on(i + 1, 'unshare', args), { cwd: hosts.#base });
      hosts.#holders.set(host, holder);
      await until(`the host ${host}`, () => {
        if (holder.child.exitCode !== null) throw new Error(holder.stderr());
        return holder.stdout() !== '';
      });
    }
    hosts.#installPrograms();
    return hosts;
  }

  /** Returns where this process finds a file of a server, or one in the shared `/mnt`. */
  pathOf(file: string, server?: Server): string {
    return path.join(this.#base, server ?? '', file);
  }

  /** Makes a shell script a command on all hosts, and returns its path for this process. */
  install(name: string, script: string): string {
    const file = this.pathOf(`/mnt/bin/${name}`);
    fs.writeFileSync(file, `#!/bin/sh\n${script}\n`);
    fs.chmodSync(file, 0o755);
    return file;
  }

  /** The command that runs its further arguments on a host. */
  enter(host: Host): string {
    return `nsenter --target ${this.#holders.get(host)!.child.pid!} --mount --net --uts`;
  }

  /** Starts a shell script as root. It ends at the first command that fails. */
  start(host: Host, script: string, env: NodeJS.ProcessEnv = {}): Running {
    const [program, ...args] = this.enter(host).split(' ');
    const home = host === 'desk' ? '/mnt/desk' : '/';
    const running = start(program!, [...args, 'bash', '--norc', '-ec', `cd ${home}\n${script}`], {
      env: { ...ENV, ...env },
    });
    this.#started.push(running);
    return running;
  }

  run(host: Host, script: string): Promise<Finished> {
    const { child, finished } = this.start(host, script);
    child.stdin!.end();
    return finished;
  }

  #writeFiles(names: readonly string[]): void {
    const makeDirectory = (name: string, mode: number): void => {
      fs.mkdirSync(this.pathOf(name), { recursive: true });
      fs.chmodSync(this.pathOf(name), mode);
    };
    for (const name of ['', 'bin', 'package', 'node', 'node_modules']) makeDirectory(`mnt/${name}`, 0o755);
    for (const name of ['tmp', 'cordwood-backup']) makeDirectory(`mnt/${name}`, 0o1777);
    makeDirectory('mnt/desk', 0o700);
    fs.symlinkSync('/mnt/package', this.pathOf('mnt/node_modules/cordwood'));
    fs.symlinkSync(`/mnt/node/${path.relative(NODE_PREFIX, NODE)}`, this.pathOf('mnt/bin/node'));
    const etc = {
      hosts: `127.0.0.1 localhost\n${names.join('')}`,
      passwd: 'root:x:0:0::/root:/bin/sh\n',
      group: 'root:x:0:\n',
      'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files\n',
    };
    fs.writeFileSync(this.pathOf('hosts'), etc.hosts);
    for (const server of SERVERS) {
      for (const name of ['etc', 'etc/systemd/system', 'var', 'var/lib'])
        makeDirectory(`${server}/${name}`, 0o755);
      for (const [name, text] of Object.entries(etc)) {
        fs.writeFileSync(this.pathOf(`/etc/${name}`, server), text);
        fs.chmodSync(this.pathOf(`/etc/${name}`, server), 0o644);
      }
    }
  }

  #installPrograms(): void {
    this.install('cordwood', 'exec node /mnt/package/dist/bin/cordwood.js "$@"');
    this.install('npm', '[ "$*" = "root --global" ] && echo /mnt/node_modules');
    // rsync compares whole seconds, and the test is faster than a person.
    this.install('rsync', 'PATH=${PATH#*:} exec rsync --ignore-times --rsh /mnt/bin/ssh "$@"');
    // The remote shell inherits neither the variables nor the umask of the caller.
    const variables = Object.keys(ENV).map((name) => `${name}="$${name}"`);
    this.install(
      'ssh',
      `if [ "$1" = -l ]; then to="$2@$3"; shift 3; else to=$1; shift; fi
      case $to in
        ${SERVERS.map((server) => `root@${server}.example) enter='${this.enter(server)}' ;;`).join('\n')}
        *) echo "ssh: $to is unknown" >&2; exit 255 ;;
      esac
      umask 022
      exec env -i ${variables.join(' ')} $enter sh -c "$*"`,
    );
  }

  async #close(): Promise<void> {
    const all = [...this.#started, ...this.#holders.values()];
    for (const { child } of all) child.kill('SIGKILL');
    await Promise.all(all.map(({ finished }) => finished));
    fs.rmSync(this.#base, { recursive: true, force: true });
  }
}
