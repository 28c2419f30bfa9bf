import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { loadSettings } from '../../support/load/loaders.ts';
import type { Point } from '../../support/load/measure.ts';
import type { Absent, Contestant } from '../contestant.ts';
import type { IoredisJob } from './ioredis-process.ts';
import { NO_REDIS, redisVersion, startRedisGroup } from './redis-server.ts';

const PROGRAM = fileURLToPath(new URL('ioredis-process.js', import.meta.url));

/**
 * Redis or Valkey as a Node program sees it. The load has its own process, with the same settings as Cordwood's load.
 * With `isReplicated`, the server has two replicas, and each write waits for one of them.
 */
export async function startIoredis(
  directory: string,
  isPlain: boolean,
  isReplicated: boolean,
): Promise<Contestant | Absent> {
  const name = isReplicated ? 'ioredis+wait' : 'ioredis';
  const group = await startRedisGroup(directory, isReplicated ? 2 : 0);
  if (group === null) return { name, why: NO_REDIS };
  const { port, pids } = group;
  const load = fork(PROGRAM, loadSettings(isPlain));
  const exited = new AbortController();
  load.once('exit', () => exited.abort(new Error('the load process of ioredis has exited')));
  return {
    name,
    terms: isReplicated
      ? `WAIT 1 after each pipeline, values as Buffers; ${redisVersion()} with 2 replicas, append-only files, fsync always; no automatic failover`
      : `auto-pipelining, values as Buffers; one ${redisVersion()}, append-only file, fsync always; a copy on one disk only`,
    async measure(spec) {
      if (!['push', 'mixed', 'top'].includes(spec.operation)) return null;
      load.send({ name, port, pids, isReplicated, directory, spec } satisfies IoredisJob);
      const [point] = (await once(load, 'message', { signal: exited.signal })) as [Point];
      return point;
    },
    async stop() {
      load.kill('SIGKILL');
      await group.kill();
    },
  };
}
