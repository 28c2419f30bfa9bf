// @shares-process
import { CordwoodError } from '../../protocol/errors.ts';
import assert from 'node:assert/strict';
import t from '../support/tap.ts';
import { CommandError } from '../../lib/machine/faults/command-error.ts';
import { defineMachine } from '../../lib/machine/defined/define-machine.ts';
import type { StateMachine } from '../../lib/machine/state-machine.ts';
import { faultErrors } from '../../lib/testing/expected-errors.ts';
import type { Actor } from '../../lib/testing/cluster/cluster-scenario.ts';
import type { SequentialModel } from '../../lib/testing/checks/linearizability.ts';
import { simulate } from '../../lib/testing/simulate.ts';
import { ScenarioFailure } from '../../lib/testing/scenario.ts';
import { sampleSize } from '../support/sampled-seeds.ts';

/** A counter; `steal` makes the machine wrong after that many commands. */
function counter(steal = Infinity): StateMachine {
  return defineMachine<{ total: number; count: number }, number>({
    name: 'counter',
    version: 1,
    initial: () => ({ total: 0, count: 0 }),
    apply(state, by) {
      if (!Number.isSafeInteger(by)) throw new CommandError('not a number');
      if (++state.count > steal) return state.total;
      return (state.total += by);
    },
    query: (state) => state,
  });
}

const model = (): SequentialModel<number, number, number> => ({
  initial: 0,
  step: (total, by, answer) => (answer === undefined || answer === total + by ? total + by : null),
  keyOf: (total) => total,
});

t.test('your own machine can be tested with an invariant and a model', async (t) => {
  let asked = 0;
  const result = await simulate<number, number>({
    machine: () => counter(),
    seeds: sampleSize(15),
    step: ({ client, rng, record }) => {
      const by = 1 + Math.floor(rng.next() * 5);
      return record(by, () => client.send<number>(by));
    },
    invariant: ({ ask, index, node }) => {
      const { total, count } = ask(null) as { total: number; count: number };
      if (total < count) throw new Error(`node ${node}, entry ${index}: ${total} of ${count}`);
      asked++;
    },
    last: async ({ client }) => {
      await client.ask(null);
    },
    model,
  });
  t.equal(result.seeds, sampleSize(15));
  t.ok(result.operations > 100, `${result.operations} operations`);
  t.ok(asked > result.operations, `looked ${asked} times`);
  t.ok([...result.faults.values()].reduce((a, b) => a + b, 0) > 50);
});

t.test('the result counts steps that record nothing, and survives JSON', async (t) => {
  let steps = 0;
  const result = await simulate({
    machine: () => counter(),
    seeds: 2,
    step: ({ client }) => {
      if (++steps % 10 === 0) throw new CordwoodError('BAD_COMMAND', 'refused');
      return client.send(1);
    },
  });
  t.strictSame([result.steps, result.operations], [steps, 0]);
  t.equal(result.errors.get('BAD_COMMAND'), Math.floor(steps / 10));
  const logged = JSON.parse(JSON.stringify(result)) as Record<string, object>;
  for (const name of ['faults', 'events', 'errors'] as const) {
    t.ok(result[name].size > 0, name);
    assert.deepEqual(result[name], new Map(Object.entries(logged[name]!)));
  }
});

t.test('a violated invariant is found, with a seed that reproduces it', async (t) => {
  const options = {
    machine: () => counter(10),
    step: ({ client }: { client: { send(by: number): Promise<unknown> } }) => client.send(1),
    invariant: ({ ask }: { ask(query: unknown): unknown }) => {
      const { total, count } = ask(null) as { total: number; count: number };
      if (total !== count) throw new Error('money is gone');
    },
  };
  const error = await simulate({ ...options, seeds: 5 }).catch((e: unknown) => e);
  t.ok(error instanceof ScenarioFailure);
  t.match((error as Error).message, /^seed (\d+) at [\d.]+ ms: .*money is gone/);
  const seed = Number(/^seed (\d+)/.exec((error as Error).message)![1]);
  const lines: string[] = [];
  const again = await simulate({ ...options, seed, trace: (line) => lines.push(line) }).catch(
    (e: unknown) => e,
  );
  t.equal((again as Error).message, (error as Error).message);
  t.ok(lines.length > 10, 'with everything that happened');
});

t.test('answers that no order explains are found without an invariant', async (t) => {
  const broken = simulate<number, number>({
    machine: () => counter(10),
    seeds: 5,
    step: ({ client, record }) => record(1, () => client.send<number>(1)),
    model,
  });
  await t.rejects(broken, { message: /not linearizable/ });
});

t.test('a machine that differs between replicas is found', async (t) => {
  let machines = 0;
  const broken = simulate({
    machine: () => counter(++machines % 3 === 0 ? 5 : Infinity),
    seeds: 5,
    nodes: 3,
    step: ({ client }) => client.send(1),
  });
  await t.rejects(broken, { message: /another replica/ });
});

t.test('a machine that is used for two nodes is reported as such', async (t) => {
  for (const nodes of [1, 3]) {
    const machine = counter();
    const simulated = simulate({
      machine: () => machine,
      nodes,
      seeds: 10,
      step: ({ client }) => client.send(1),
    });
    await t.rejects(simulated, /create a new state machine for each start/);
  }
});

t.test('options that would test nothing are refused', async (t) => {
  const options = { machine: () => counter(), step: ({ client }: Actor<number, number>) => client.send(1) };
  const wrong: [object, RegExp][] = [
    [{ faults: ['power los'] }, /faults must be .*power loss/],
    [
      { expectedErrors: ['TIME_OUT'] },
      /expectedErrors must be a list of error codes, not one with 'TIME_OUT'/,
    ],
    [{ seeds: 0 }, /seeds must be a whole number from 1 up, not 0/],
    [{ seed: Number.NaN }, /seed must be/],
    [{ invariants: () => undefined }, /unknown option: invariants/],
  ];
  for (const [odd, message] of wrong)
    await t.rejects(simulate({ ...options, ...odd }), { name: 'TypeError', message });
});

t.test('without faults, nothing fails and every call has its answer', async (t) => {
  const { faults, unknown, operations } = await simulate<number, number>({
    machine: () => counter(),
    seeds: 5,
    faults: [],
    expectedErrors: ['CLOSED', 'TIMEOUT'],
    nodes: 3,
    step: ({ client, record }) => record(1, () => client.send<number>(1)),
    model,
  });
  t.equal(faults.size, 0);
  t.ok(operations > 50);
  t.ok(unknown <= 5, 'but for clients that were closed in the middle');
});

t.test('errors are counted by code, and one that the scenario does not name fails it', async (t) => {
  const options = { machine: () => counter(), seed: 1, nodes: 1, faults: [] };
  const steps: Record<string, (actor: Actor<number, number>) => Promise<unknown>> = {
    step: ({ client }) => client.send('no number'),
    'recorded call': ({ client, record }) => record(1, () => client.send<number>('no number')),
  };
  for (const [kind, step] of Object.entries(steps)) {
    const { errors } = await simulate({ ...options, step });
    t.ok(errors.get('BAD_COMMAND')! > 0, kind);
    t.strictSame(
      (await simulate({ ...options, step, expectedErrors: [...faultErrors, 'BAD_COMMAND'] })).errors,
      errors,
    );
    await t.rejects(simulate({ ...options, step, expectedErrors: faultErrors }), {
      message: /^seed 1 .*BAD_COMMAND, which is not among the expectedErrors: .*not a number/,
    });
  }
});
