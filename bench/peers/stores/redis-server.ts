import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { Redis } from 'ioredis';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { nodeCertificates } from '../../support/node-certificates.ts';
import { until } from '../../support/until.ts';
import { installed, PeerProcess } from '../peer-process.ts';

export const NO_REDIS = 'no redis-server on the PATH (Debian: redis-server)';
const REPLICA_WAIT_MS = 10_000;

/** The options of ioredis for TLS and a password; empty if the servers need neither. `ca` is in PEM. */
export interface RedisLogin {
  readonly tls?: { readonly ca: string };
  readonly password?: string;
}

/** A Redis primary and its replicas, if it has any. */
export interface RedisGroup {
  /** The primary's port. */
  readonly port: number;
  readonly pids: readonly number[];
  readonly login: RedisLogin;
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
  isEncrypted = false,
): Promise<{ readonly server: PeerProcess; readonly port: number } | null> {
  const program = installed('redis-server');
  if (program === null) return null;
  const [port] = (await freePorts(1)) as [number];
  mkdirSync(directory, { recursive: true });
  const ports = isEncrypted ? ['--port', '0', '--tls-port', String(port)] : ['--port', String(port)];
  const place = [...ports, '--bind', '127.0.0.1', '--dir', directory];
  const synced = ['--save', '', '--appendonly', 'yes', '--appendfsync', 'always'];
  const server = new PeerProcess(program, [...place, ...synced, ...args], directory);
  await server.listens(port);
  return { server, port };
}

/** Returns the arguments with which servers require TLS and a password, also for replication, and the clients' options. */
function securedSetup(directory: string): { readonly args: string[]; readonly login: RedisLogin } {
  const certs = nodeCertificates(directory, 1)(1);
  const password = randomUUID();
  const args = [
    ...['--tls-cert-file', path.join(certs, 'tls.crt'), '--tls-key-file', path.join(certs, 'tls.key')],
    ...['--tls-ca-cert-file', path.join(certs, 'ca.crt'), '--tls-auth-clients', 'no'],
    ...['--tls-replication', 'yes', '--requirepass', password, '--masterauth', password],
  ];
  return { args, login: { tls: { ca: readFileSync(path.join(certs, 'ca.crt'), 'utf8') }, password } };
}

/** Starts a primary and `replicas` replicas that all sync every write. Resolves to null if Redis is not installed. */
export async function startRedisGroup(
  directory: string,
  replicas: number,
  isSecured = false,
): Promise<RedisGroup | null> {
  const { args, login } = isSecured ? securedSetup(directory) : { args: [], login: {} };
  const start = (name: string, ...own: string[]): ReturnType<typeof startSyncedRedis> =>
    startSyncedRedis(path.join(directory, name), [...args, ...own], isSecured);
  const primary = await start('primary', '--repl-diskless-sync-delay', '0');
  if (primary === null) return null;
  const { port } = primary;
  const servers = [primary.server];
  const kill = async (): Promise<void> => {
    await Promise.all(servers.map((server) => server.kill()));
  };
  const client = new Redis(port, '127.0.0.1', login);
  try {
    for (let replica = 1; replica <= replicas; replica++)
      servers.push((await start(`replica-${replica}`, '--replicaof', `127.0.0.1 ${port}`))!.server);
    const haveJoined = async (): Promise<true | undefined> =>
      (await client.info('replication')).split('state=online').length > replicas || undefined;
    await until(haveJoined, REPLICA_WAIT_MS, 'the replicas of Redis do not join');
  } catch (error) {
    await kill();
    throw error;
  } finally {
    client.disconnect();
  }
  return { port, pids: servers.map(({ pid }) => pid), login, kill };
}
