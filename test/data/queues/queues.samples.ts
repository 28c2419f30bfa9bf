import { Queues } from '../../../lib/data/queues/operations.ts';
import { run, value, type TypeSamples } from '../../operations/support/type-samples.ts';

export const samples: TypeSamples = {
  of: 'queues',
  make: async (client, name) => {
    await Promise.all([1, 2].map(() => run(client, Queues.push, { name, value })));
    const { id, token } = (await run(client, Queues.take, { name, leaseMs: 600_000 }))!;
    return { id, token };
  },
  makesFields: true,
  look: [Queues.info],
  lists: [[Queues.queues, (item) => `enqueue ${item} v`]],
};
