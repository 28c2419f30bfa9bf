import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { installed, PeerProcess } from '../peer-process.ts';

export const NO_REDIS = 'no redis-server on the PATH (Debian: redis-server)';

/** Returns the name and version of the server, because Valkey is also installed as `redis-server`. */
export function redisVersion(): string {
  return execFileSync('redis-server', ['--version'], { encoding: 'utf8' }).split(' sha=')[0]!.trim();
}

/** Starts a Redis with an append-only file and fsync always. Resolves to null if it is not installed. */
export async function startSyncedRedis(
  directory: string,
  args: readonly string[] = [],
): Promise<{ readonly server: PeerProcess; readonly port: number } | null> {
  const program = installed('redis-server');
  if (program === null) return null;
  const [port] = (await freePorts(1)) as [number];
  mkdirSync(directory, { recursive: true });
  const place = ['--port', String(port), '--bind', '127.0.0.1', '--dir', directory];
  const synced = ['--save', '', '--appendonly', 'yes', '--appendfsync', 'always'];
  const server = new PeerProcess(program, [...place, ...synced, ...args], directory);
  await server.listens(port);
  return { server, port };
}
