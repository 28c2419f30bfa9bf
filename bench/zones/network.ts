import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { installed, PeerProcess, type Placement } from '../peers/peer-process.ts';
import { median } from '../support/report/medians.ts';

/** What listens on 127.0.0.1 is also reached at this address, with the delay of another zone. */
const FAR_HOST = '127.0.0.2';
const DEVICE = 'zones';
const UNSHARE = ['--map-root-user', '--net'];
const IS_INSIDE = 'CORDWOOD_BENCH_ZONES';
// The source is in the checkout, not in dist/bench.
const SOURCE = fileURLToPath(new URL('../../../bench/zones/delay.c', import.meta.url));

/** Returns what this machine lacks for zones; null if it has everything. */
export function lackForZones(): string | null {
  if (installed('cc') === null) return 'a C compiler (Debian: gcc)';
  const { status } = spawnSync('unshare', [...UNSHARE, 'ip', 'tuntap', 'add', DEVICE, 'mode', 'tun']);
  return status === 0 ? null : 'Linux with iproute2, user namespaces and /dev/net/tun';
}

/** Runs this program again in a network namespace of its own. Resolves only there. */
export async function enterNamespace(): Promise<void> {
  if (process.env[IS_INSIDE] === '1' && Object.keys(networkInterfaces()).length === 0) return;
  const lack = lackForZones();
  if (lack !== null) throw new Error(`this benchmark needs ${lack}`);
  const env = { ...process.env, [IS_INSIDE]: '1' };
  const child = spawn('unshare', [...UNSHARE, ...process.argv], { stdio: 'inherit', env });
  process.once('exit', () => child.kill());
  const [status] = (await once(child, 'exit')) as [number | null];
  process.exit(status ?? 1);
}

/** Sets up the delays in this namespace, until the process exits. */
export function makeZones(directory: string, tripMs: number, syncMs: number): Placement {
  const program = path.join(directory, 'delay');
  execFileSync('cc', ['-O2', '-o', program, SOURCE]);
  const ip = (words: string): void => void execFileSync('ip', words.split(' '));
  ip('link set lo up');
  ip('address del 127.0.0.1/8 dev lo');
  ip('address add 127.0.0.1/32 dev lo');
  ip(`tuntap add ${DEVICE} mode tun`);
  ip(`link set ${DEVICE} up`);
  writeFileSync(`/proc/sys/net/ipv4/conf/${DEVICE}/route_localnet`, '1');
  ip(`route add ${FAR_HOST} dev ${DEVICE} src 127.0.0.1`);
  new PeerProcess(program, ['link', DEVICE, String(Math.round(tripMs * 500))], directory);
  // Intercepting a sync takes time even without a delay.
  const launcher = syncMs === 0 ? [] : [program, 'syncs', String(Math.round(syncMs * 1000))];
  return { peerHost: FAR_HOST, launcher };
}

/** Resolves to the median round trip between two zones, which includes the time that processes take to wake. */
export async function measureTripMs(): Promise<number> {
  const server = createServer({ noDelay: true }, (socket) => socket.pipe(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect({ host: FAR_HOST, port: (server.address() as AddressInfo).port, noDelay: true });
  const tripsMs: number[] = [];
  for (let i = 0; i < 100; i++) {
    const sinceMs = performance.now();
    socket.write('x');
    await once(socket, 'data');
    tripsMs.push(performance.now() - sinceMs);
  }
  socket.end();
  server.close();
  return median(tripsMs);
}
