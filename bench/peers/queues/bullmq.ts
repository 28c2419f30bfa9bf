import { createRequire } from 'node:module';
import type { Absent } from '../contestant.ts';
import { NOT_INSTALLED, npmPeer } from '../npm-peer.ts';
import type { JobSystem } from './job-system.ts';
import { NO_REDIS, startSyncedRedis } from '../stores/redis-server.ts';

const LOCK_MS = 3_600_000;

/** The parts of BullMQ that are used. */
interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: string, options: object): Promise<unknown>;
    close(): Promise<void>;
  };
  readonly Worker: new (
    name: string,
    handler: null,
    options: object,
  ) => {
    getNextJob(token: string, options: object): Promise<TakenJob | undefined>;
    close(force: boolean): Promise<void>;
  };
}

interface TakenJob {
  moveToCompleted(result: string, token: string, fetchNext: boolean): Promise<unknown>;
}

/** BullMQ on a Redis with an append-only file and fsync always. There is only one copy, on one disk. */
export async function startBullMq(directory: string): Promise<JobSystem | Absent> {
  const name = 'BullMQ, one Redis';
  const file = npmPeer('bullmq/package.json');
  if (file === null) return { name, why: NOT_INSTALLED };
  const started = await startSyncedRedis(directory);
  if (started === null) return { name, why: NO_REDIS };
  const { server, port } = started;
  const { Queue, Worker } = createRequire(file)('bullmq') as BullMq;
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
  const queue = new Queue('bench', { connection });
  const worker = new Worker('bench', null, { connection, autorun: false, lockDuration: LOCK_MS });
  return {
    name,
    push: (value) => queue.add('job', value, { removeOnComplete: true }),
    work: async (caller) => {
      const token = String(caller);
      const job = await worker.getNextJob(token, { block: false });
      await job?.moveToCompleted('', token, false);
      return job !== undefined;
    },
    stop: async () => {
      await worker.close(true);
      await queue.close();
      await server.kill();
    },
  };
}
