import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { loadSettings } from '../../support/load/loaders.ts';
import type { Point } from '../../support/load/measure.ts';
import type { Absent, Contestant } from '../contestant.ts';
import type { IoredisJob } from './ioredis-process.ts';
import { NO_REDIS, redisVersion, startSyncedRedis } from './redis-server.ts';

const PROGRAM = fileURLToPath(new URL('ioredis-process.js', import.meta.url));

/** Redis or Valkey as a Node program sees it. The load has its own process, with the same settings as Cordwood's load. */
export async function startIoredis(directory: string, isPlain: boolean): Promise<Contestant | Absent> {
  const name = 'ioredis';
  const started = await startSyncedRedis(directory);
  if (started === null) return { name, why: NO_REDIS };
  const { server, port } = started;
  const load = fork(PROGRAM, loadSettings(isPlain));
  const exited = new AbortController();
  load.once('exit', () => exited.abort(new Error('the load process of ioredis has exited')));
  return {
    name,
    terms: `auto-pipelining, values as Buffers; one ${redisVersion()}, append-only file, fsync always; a copy on one disk only`,
    async measure(spec) {
      if (!['push', 'mixed', 'top'].includes(spec.operation)) return null;
      load.send({ name, port, pid: server.pid, directory, spec } satisfies IoredisJob);
      const [point] = (await once(load, 'message', { signal: exited.signal })) as [Point];
      return point;
    },
    async stop() {
      load.kill('SIGKILL');
      await server.kill();
    },
  };
}
