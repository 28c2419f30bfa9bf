import { execFileSync, spawnSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import { installed } from '../peers/peer-process.ts';

export const HOSTS: readonly number[] = [1, 2, 3];
const CLIENT_HOST = 100;
/** The arguments of `unshare` for a trial. Its processes, mounts and devices end with it. */
export const UNSHARE: readonly string[] = [
  '--map-root-user',
  '--net',
  '--pid',
  '--mount-proc',
  '--kill-child',
];
/** A private tmpfs, so that no shared disk couples the hosts. */
export const DATA_DIRECTORY = '/run';

/** Returns what this machine lacks for the trials; null if it has everything. */
export function lackForHosts(): string | null {
  const missing = ['unshare', 'ip', 'ss', 'nft', 'strace'].filter((program) => installed(program) === null);
  if (missing.length > 0) return `Linux with ${missing.join(', ')}`;
  const { status } = spawnSync('unshare', [...UNSHARE, 'nft', 'add table bridge outage']);
  return status === 0 ? null : 'user namespaces, and nftables for bridges';
}

export function ipOf(host: number): string {
  return `192.0.2.${host}`;
}

/** Returns the arguments of `ip` that run a command on a host. */
export function onHost(host: number, command: readonly string[]): string[] {
  return ['netns', 'exec', `host${host}`, ...command];
}

/** Joins the hosts with a bridge, which also has the address of this process. */
export function createHosts(): void {
  if (process.pid !== 1 || Object.keys(networkInterfaces()).length > 0)
    throw new Error('a trial must run in its own namespaces: use npm run bench -- failover outages');
  const ip = (words: string): void => void execFileSync('ip', words.split(' '));
  execFileSync('mount', ['-t', 'tmpfs', 'none', DATA_DIRECTORY]);
  ip('link add switch up type bridge');
  ip(`address add ${ipOf(CLIENT_HOST)}/24 dev switch`);
  for (const host of HOSTS) {
    ip(`netns add host${host}`);
    // Without segmentation offload, the rules see packets of the size that a wire carries.
    ip(`link add wire netns host${host} gso_max_segs 1 type veth peer name port${host}`);
    ip(`link set port${host} master switch up`);
    for (const words of ['link set lo up', 'link set wire up', `address add ${ipOf(host)}/24 dev wire`])
      ip(`-n host${host} ${words}`);
  }
  nft('add table bridge outage', 'add chain bridge outage drops { type filter hook forward priority 0; }');
}

/** Drops matching packets between `host` and the other hosts; clients are not affected. Returns a function that ends this. */
export function dropPackets(host: number, sent: string = '', received: string = sent): () => void {
  const rule = 'add rule bridge outage drops ip';
  nft(`${rule} saddr ${ipOf(host)} ${sent} drop`, `${rule} daddr ${ipOf(host)} ${received} drop`);
  return () => nft('flush chain bridge outage drops');
}

/** Returns the ports of the connection on which host `from` has sent the most bytes to host `to`. */
export function busiestConnection(from: number, to: number): { local: string; remote: string } {
  const lines = execFileSync('ip', onHost(from, ['ss', '-tinHO', 'dst', ipOf(to)]), {
    encoding: 'utf8',
  }).split('\n');
  const sentOf = (line: string): number => Number(/bytes_sent:(\d+)/.exec(line)?.[1] ?? 0);
  const [, , , local, remote] = lines.reduce((a, b) => (sentOf(b) > sentOf(a) ? b : a)).split(/\s+/);
  return { local: local!.split(':').at(-1)!, remote: remote!.split(':').at(-1)! };
}

function nft(...commands: string[]): void {
  execFileSync('nft', [commands.join(';')]);
}
