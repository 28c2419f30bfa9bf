import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { Redis } from 'ioredis';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { until } from '../../support/until.ts';
import { installed, PeerProcess } from '../peer-process.ts';

export const NO_REDIS = 'no redis-server on the PATH (Debian: redis-server)';
const REPLICA_WAIT_MS = 10_000;

/** A Redis primary and its replicas, if it has any. */
export interface RedisGroup {
  /** The primary's port. */
  readonly port: number;
  readonly pids: readonly number[];
  kill(): Promise<void>;
}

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

/** Starts a primary and `replicas` replicas that all sync every write. Resolves to null if Redis is not installed. */
export async function startRedisGroup(directory: string, replicas: number): Promise<RedisGroup | null> {
  const primary = await startSyncedRedis(path.join(directory, 'primary'), [
    '--repl-diskless-sync-delay',
    '0',
  ]);
  if (primary === null) return null;
  const { port } = primary;
  const servers = [primary.server];
  const kill = async (): Promise<void> => {
    await Promise.all(servers.map((server) => server.kill()));
  };
  const client = new Redis(port, '127.0.0.1');
  try {
    for (let replica = 1; replica <= replicas; replica++) {
      const own = path.join(directory, `replica-${replica}`);
      servers.push((await startSyncedRedis(own, ['--replicaof', `127.0.0.1 ${port}`]))!.server);
    }
    const haveJoined = async (): Promise<true | undefined> =>
      (await client.info('replication')).split('state=online').length > replicas || undefined;
    await until(haveJoined, REPLICA_WAIT_MS, 'the replicas of Redis do not join');
  } catch (error) {
    await kill();
    throw error;
  } finally {
    client.disconnect();
  }
  return { port, pids: servers.map(({ pid }) => pid), kill };
}
