// An exception in a machine fails `simulate` and `simulateUpgrade`, although a node survives it.
import { builtInMachine, collection, CommandError, defineMachine } from '../../lib/index.ts';
import type { StateMachine } from '../../lib/machine/state-machine.ts';
import { simulate, simulateUpgrade, type UpgradeActor } from '../../lib/testing.ts';
import t from '../support/tap.ts';

function typo(): never {
  throw new TypeError('a typo');
}

/** `broken` names the callback that throws. */
function book(broken = '', version = 1): StateMachine {
  const run = (callback: string): null => (callback === broken ? typo() : null);
  return defineMachine({
    name: 'book',
    version,
    oldestVersion: 1,
    collections: { orders: collection<number>() },
    commands: {
      place({ orders }, { id }: { id: string }) {
        if (orders.has(id)) throw new CommandError('This ID is taken.');
        orders.set(id, 1);
      },
      ...(version > 1 && { cancel: () => run('commands.cancel') }),
    },
    queries: { get: () => run('queries.get') },
    dueMs: () => (broken === 'tick' ? 0 : run('dueMs')),
    tick: () => void run('tick'),
  });
}

async function step({ client }: UpgradeActor): Promise<void> {
  await client.send(['place', { id: 'a' }]).catch(() => undefined);
  await client.ask(['get', 'b']);
  await client.send(['cancel', { id: 'c' }]);
}

const calm = { seeds: 1, nodes: 1, clients: 1, faults: [], step };
const STACK = /\n +at .*typo .*exceptions\.slow\.test/;

t.test('the failure has the callback, its input and the stack trace', async (t) => {
  for (const [callback, call] of [
    ['commands.cancel', "\nThe call was [ 'cancel', { id: 'c' } ]."],
    ['queries.get', "\nThe call was [ 'get', 'b' ]."],
    ['dueMs', ''],
    ['tick', ''],
  ] as const) {
    for (const machine of [() => book(callback, 2), () => builtInMachine({ parts: [book(callback, 2)] })]) {
      const message = await simulate({ ...calm, machine }).then(String, String);
      t.match(message, `machine "book" threw in ${callback}: TypeError: a typo${call}`);
      t.match(message, STACK);
    }
  }
});

t.test('so does the failure of a machine that cannot roll back, which no option allows', async (t) => {
  const machine = (): StateMachine =>
    defineMachine({ name: 'whole', version: 1, initial: () => ({}), apply: typo, query: () => null });
  const message = await simulate({ ...calm, machine, expectedExceptions: () => true }).then(String, String);
  t.match(message, `threw in apply: TypeError: a typo\nThe call was [ 'place', { id: 'a' } ].`);
  t.match(message, STACK);
});

t.test('a CommandError passes, also beside a simulation that fails', async (t) => {
  const [good, bad] = await Promise.allSettled([
    simulate({ ...calm, machine: () => book('', 2) }),
    simulate({ ...calm, machine: () => book('commands.cancel', 2) }),
  ]);
  t.strictSame([good.status, bad.status], ['fulfilled', 'rejected']);
});

t.test('expectedExceptions allows those that it selects', async (t) => {
  const expectedExceptions = (error: unknown, callback: string): boolean =>
    error instanceof TypeError && callback === 'commands.cancel';
  const { errors } = await simulate({
    ...calm,
    machine: () => book('commands.cancel', 2),
    expectedExceptions,
  });
  t.ok(errors.has('BAD_COMMAND'));
  await t.rejects(
    simulate({ ...calm, machine: () => book('queries.get', 2), expectedExceptions }),
    /queries\.get/,
  );
  await t.rejects(
    simulate({ ...calm, machine: () => book('queries.get', 2), expectedExceptions: typo }),
    /expectedExceptions threw TypeError/,
  );
});

t.test('simulateUpgrade fails for a command that the new version adds', async (t) => {
  const options = { from: () => book(), to: () => book('commands.cancel', 2), seeds: 1, step };
  const message = await simulateUpgrade(options).then(String, String);
  t.match(message, `commands.cancel: TypeError: a typo\nThe call was [ 'cancel', { id: 'c' } ].`);
  t.match(message, STACK);
  await t.resolves(simulateUpgrade({ ...options, expectedExceptions: () => true }));
});
