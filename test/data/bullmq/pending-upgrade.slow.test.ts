// @shares-process
// What worked with the release before must not take away the way back to it.
import { FlowProducer, Queue, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/data/bullmq/public.ts';
import { Deployment } from '../../sim/pairs/deployment.ts';
import { BEFORE_LEVELS } from '../../sim/pairs/releases.ts';

const backend = createCordwoodBackend as never;

t.test('neither a large flow nor a worker that meets a full memory finalizes an upgrade', async (t) => {
  const deployment = new Deployment({ seed: 1, features: BEFORE_LEVELS.features });
  await deployment.run(async () => {
    const { features } = (await deployment.ready()).core.config;
    await deployment.upgradeNodes();
    const { runtime } = deployment.newProcess();
    const options = { connection: { addresses: deployment.addresses } as never };
    await deployment.within(runtime, async () => {
      const producer = new FlowProducer(options, backend);
      const children = Array.from({ length: 1100 }, () => ({ name: 'child', queueName: 'flow' }));
      await producer.add({ name: 'parent', queueName: 'flow', children });
      const queue = new Queue('q', options, backend);
      await queue.addBulk(Array.from({ length: 8 }, () => ({ name: 'job', data: {} })));
      await Promise.all([producer.close(), queue.close()]);
    });
    for (const { memory } of deployment.nodes) memory.fill();
    const errors: string[] = [];
    const worker = await deployment.within(runtime, async () =>
      new Worker('q', async () => 'x'.repeat(1 << 20), options, backend).on('error', ({ message }) => {
        errors.push(message);
      }),
    );
    await deployment.until('a refused result', () => errors.length > 0, 120_000);
    await deployment.sleep(2000);
    t.match(errors[0], /the reserve for results, logs and settings is used up/);
    t.strictSame((await deployment.ready()).core.config.features, features);
    for (const { memory } of deployment.nodes) memory.empty();
    await deployment.within(runtime, () => worker.close());
  });
});
