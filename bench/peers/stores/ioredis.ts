import { fileURLToPath } from 'node:url';
import { loadSettings } from '../../support/load/loaders.ts';
import type { Absent, Contestant } from '../contestant.ts';
import type { Calls } from './ioredis-process.ts';
import { NO_REDIS, redisVersion, startRedisGroup } from './redis-server.ts';
import { ChildProgram } from '../../support/child-program.ts';

const PROGRAM = fileURLToPath(new URL('ioredis-process.js', import.meta.url));

/**
 * Redis or Valkey as a Node program sees it. The load has its own process, with the same settings as Cordwood's load.
 * With `isReplicated`, the server has two replicas, and each write waits for one of them. With `isSecured`, all connections
 * need TLS and a password.
 */
export async function startIoredis(
  directory: string,
  isPlain: boolean,
  isReplicated: boolean,
  isSecured = false,
): Promise<Contestant | Absent> {
  const name = `ioredis${isReplicated ? '+wait' : ''}${isSecured ? '+tls' : ''}`;
  const group = await startRedisGroup(directory, isReplicated ? 2 : 0, isSecured);
  if (group === null) return { name, why: NO_REDIS };
  const { port, pids, login } = group;
  const load = new ChildProgram<Calls>(PROGRAM, loadSettings(isPlain));
  const terms = isReplicated
    ? `WAIT 1 after each pipeline, values as Buffers; ${redisVersion()} with 2 replicas, append-only files, fsync always; no automatic failover`
    : `auto-pipelining, values as Buffers; one ${redisVersion()}, append-only file, fsync always; a copy on one disk only`;
  return {
    name,
    terms: isSecured ? `TLS and a password; ${terms}` : terms,
    async measure(spec) {
      if (!['push', 'mixed', 'top'].includes(spec.operation)) return null;
      return load.call('measure', { name, port, pids, login, isReplicated, directory, spec });
    },
    async stop() {
      await load.kill();
      await group.kill();
    },
  };
}
