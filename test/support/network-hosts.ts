import { execFileSync } from 'node:child_process';
import type { Ending } from './ending.ts';

/** Tests of one file may run at the same time. */
let networks = 0;

/**
 * Machines on a network of their own, as far as programs can tell: network namespaces of Linux, joined by a bridge in
 * another one. Nothing reaches the network of this machine. It takes root and the program `ip`.
 */
export class NetworkHosts {
  readonly #name = `cordwood-${process.pid}-${++networks}`;
  readonly #made: string[] = [];

  /** Makes the hosts 1 … `count`, and removes them at the end of the test. Throws where that is not possible. */
  static open(t: Ending, count: number): NetworkHosts {
    const hosts = new NetworkHosts();
    t.teardown(() => hosts.#close());
    const bridge = hosts.#add('bridge');
    ip(`-n ${bridge} link add br0 type bridge`);
    ip(`-n ${bridge} link set br0 up`);
    for (let id = 1; id <= count; id++) {
      const host = hosts.#add(String(id));
      ip(`-n ${bridge} link add port${id} type veth peer name eth0 netns ${host}`);
      ip(`-n ${bridge} link set port${id} master br0 up`);
      ip(`-n ${host} address add ${hosts.addressOf(id)}/24 dev eth0`);
      for (const device of ['lo', 'eth0']) ip(`-n ${host} link set ${device} up`);
    }
    return hosts;
  }

  addressOf(id: number): string {
    return `10.77.0.${id}`;
  }

  /** The program and arguments that run `program` on a host. */
  on(id: number, program: string, args: readonly string[]): [program: string, args: string[]] {
    return ['ip', ['netns', 'exec', `${this.#name}-${id}`, program, ...args]];
  }

  #add(host: string): string {
    const name = `${this.#name}-${host}`;
    ip(`netns add ${name}`);
    this.#made.push(name);
    return name;
  }

  #close(): void {
    for (const name of this.#made.splice(0)) ip(`netns delete ${name}`);
  }
}

function ip(args: string): void {
  execFileSync('ip', args.split(' '), { stdio: ['ignore', 'ignore', 'pipe'] });
}
