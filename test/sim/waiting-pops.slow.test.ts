// @shares-process
// Clients that wait for values, under faults of every kind: no value is lost, and none is given to two of them.
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { faultErrors } from '../../lib/testing/expected-errors.ts';
import { type StackInput, stackModel, type StackOutput } from '../../lib/testing/checks/stack-model.ts';
import type { Actor } from '../../lib/testing/cluster/cluster-scenario.ts';
import { simulate } from '../../lib/testing/simulate.ts';
import { CordwoodError } from '../../protocol/errors.ts';

type Worker = Actor<StackInput, StackOutput>;

let values = 0;
let taken = 0;
let cameLate = 0;

function push({ client, record }: Worker, stack: string): Promise<unknown> {
  const value = `v${++values}`;
  return record({ kind: 'push', stack, value }, () => client.stack(stack).push(value));
}

function pop({ client, rng, record }: Worker, stack: string): Promise<unknown> {
  const waitMs = Math.floor(rng.next() * 500);
  return record({ kind: 'pop', stack }, async () => {
    const value = (await client.stack(stack).pop({ waitMs })) as string | undefined;
    // Nothing was sent, or it found nothing.
    if (value === undefined) throw new CordwoodError('TIMEOUT', 'no value came');
    taken++;
    return value;
  });
}

t.test('of several clients that wait for values, each value goes to exactly one', async (t) => {
  const { seeds, faults } = await simulate<StackInput, StackOutput>({
    machine: () => new StackMachine(),
    seeds: 14,
    expectedErrors: faultErrors,
    step: (actor) => {
      const stack = `s${Math.floor(actor.rng.next() * 2)}`;
      return actor.rng.next() < 0.4 ? push(actor, stack) : pop(actor, stack);
    },
    last: async (actor) => {
      const { client, record } = actor;
      const waiting = client.stack('at last').pop({ waitMs: 60_000, timeoutMs: 60_000 });
      await client.stack('at last').push(1);
      if ((await waiting) === 1) cameLate++;
      for (const stack of ['s0', 's1']) {
        await push(actor, stack);
        await record({ kind: 'drain', stack }, async () =>
          (await client.stack(stack).popMany(10_000)).join(' '),
        );
      }
    },
    model: stackModel,
  });
  t.equal(seeds, 14);
  t.equal(cameLate, 14);
  t.ok(taken > 50, `${taken} values were waited for`);
  t.ok(faults.size > 5);
});
