import { type Job, Queue, Worker } from 'bullmq';
import type { Absent } from '../contestant.ts';
import { NO_REDIS, startSyncedRedis } from '../stores/redis-server.ts';
import type { JobBroker } from './job-broker.ts';

/** BullMQ on a Redis with an append-only file and fsync always. There is only one copy, on one disk. */
export async function startBullMq(directory: string): Promise<JobBroker | Absent> {
  const name = 'BullMQ, one Redis';
  const started = await startSyncedRedis(directory);
  if (started === null) return { name, why: NO_REDIS };
  const { server, port } = started;
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
  const queue = new Queue<string>('bench', { connection });
  return {
    name,
    pids: [server.pid],
    // BullMQ stores JSON.
    push: (value, onError) =>
      void queue.add('job', value.toString('base64'), { removeOnComplete: true }).catch(onError),
    work: async (concurrency, handler) => {
      const handle = ({ data }: Job<string>): Promise<void> => {
        handler(Buffer.from(data, 'base64'));
        return Promise.resolve();
      };
      const worker = new Worker<string>('bench', handle, { connection, concurrency });
      await worker.waitUntilReady();
      return () => worker.close();
    },
    stop: async () => {
      await queue.close();
      await server.kill();
    },
  };
}
