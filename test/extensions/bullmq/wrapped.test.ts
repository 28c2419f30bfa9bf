// @shares-process
// A wrapper that passes on `makesRoom` must not lift the limit on what is added while the memory is full.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { BullPart } from '../../../lib/extensions/bullmq/public.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { combine, type StateMachine, wrapMachine } from '../../../lib/machine/index.ts';
import { SimMemory } from '../../../lib/testing/cluster/sim-memory.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { newJob, QUEUE } from './support/driven-part.ts';

const WRAPPERS: Record<string, (inner: StateMachine) => StateMachine> = {
  'wrapMachine with a makesRoom': (inner) =>
    wrapMachine(inner, { makesRoom: (...args) => inner.makesRoom!(...args) }),
};

for (const [kind, wrap] of Object.entries(WRAPPERS))
  t.test(`BullMQ's logs are limited to the reserve behind ${kind}`, async (t) => {
    const ram = new SimMemory();
    const machineOf = (): StateMachine => wrap(combine({ name: 'jobs', parts: [new BullPart()] }));
    const cluster = await NodeCluster.start(t, 1, {
      ramOf: () => ram,
      machineOf,
      electionTimeoutMs: 600_000,
    });
    const client = Client.local(await cluster.leader());
    const send = (name: string, ...inputs: unknown[]): Promise<unknown> =>
      client.send([BULL_OP, name, [QUEUE, ...inputs]]);
    await send('add', [newJob('j')]);
    ram.fill();
    await until('a refusal', () =>
      send('add', [newJob(null)]).then(
        () => false,
        () => true,
      ),
    );
    let lines = 0;
    const log = async (): Promise<void> => {
      for (; lines < 12; lines++) await send('log', 'j', 'x'.repeat(1 << 20), 0);
    };
    await t.rejects(log(), { code: 'MEMORY_FULL', message: /the reserve .* is used up/ });
    t.equal(lines, 7);
  });
