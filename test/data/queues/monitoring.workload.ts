import assert from 'node:assert/strict';
import type { Workload } from '../../sim/pairs/workload.ts';

/** What monitoring says of a queue is never more than was sent, and is exact once the programs have ended. */
const monitoring: Workload = {
  name: 'queues: monitored, without a worker',
  create() {
    const sent = { asked: 0 };
    return {
      async main(program) {
        const client = await program.connect();
        const queue = client.queue('unserved');
        await program.repeat(async () => {
          const idempotencyKey = program.unique();
          sent.asked++;
          await program.retry(() => queue.push(0, { idempotencyKey }));
          const { queues } = await program.retry(() => client.admin.work({ search: 'unserved' }));
          for (const { jobs } of queues)
            assert(jobs.waiting <= sent.asked, `${jobs.waiting} jobs of ${sent.asked}`);
          program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        const queue = client.queue('unserved');
        const { waiting } = (await queue.status())!;
        for (let looks = 0; ; looks++) {
          const [report] = (await client.admin.work({ search: 'unserved' })).queues;
          if (report?.troubles[0]?.code === 'QUEUE_NO_WORKER') {
            assert.deepEqual(report.jobs, { waiting, delayed: 0, taken: 0, failed: 0 });
            break;
          }
          assert(looks < 1000, `nothing says that the queue has no worker: ${JSON.stringify(report)}`);
          await program.pause();
        }
        await queue.drop();
      },
    };
  },
};

export const workloads: readonly Workload[] = [monitoring];
