import assert from 'node:assert/strict';
import { builtInMachine, collection, CommandError, defineMachine } from '../../lib/index.ts';
import { simulate, simulateUpgrade, type UpgradeActor } from '../../lib/testing.ts';
import { sampleSize } from '../support/sampled-seeds.ts';
import t from '../support/tap.ts';

/** What version 2 does differently for an order of 0 cents, without regard to `meta.version`. */
type Change = 'nothing' | 'write' | 'refusal' | 'late write' | 'answer';

const book =
  (version: number, change: Change = 'nothing') =>
  () =>
    defineMachine({
      name: 'book',
      version,
      oldestVersion: 1,
      collections: { orders: collection<number>(), trades: collection<number>() },
      commands: {
        place({ orders, trades }, { id, cents }: { id: string; cents: number }) {
          const differs = version > 1 && cents === 0 ? change : 'nothing';
          if (differs === 'refusal') throw new CommandError('An order needs a price.');
          if (change === 'late write') for (let i = 0; i < 40; i++) trades.set(`${i}`, 1);
          orders.set(id, differs.endsWith('write') ? -1 : cents);
          return differs === 'answer';
        },
      },
      queries: {
        cents: ({ orders }, id: string) => orders.get(id) ?? 0,
        version: (_state, _input: undefined, meta) => meta.version,
      },
    });

function step({ client, rng }: UpgradeActor): Promise<unknown> {
  return client.send(['place', { id: `${Math.floor(rng.next() * 30)}`, cents: Math.floor(rng.next() * 10) }]);
}

t.test('every seed names the command, its input and the key', async (t) => {
  for (const [change, seeds, what] of [
    ['write', sampleSize(150), 'key "\\d+" of "orders"'],
    ['refusal', 5, 'key "\\d+" of "orders"'],
    ['late write', 2, 'key "\\d+" of "orders"'],
    ['answer', 2, 'its answer'],
  ] as const) {
    const named = new RegExp(`the command "place" .* differs in ${what}\\. The call was .*cents: 0`);
    const unnamed: string[] = [];
    for (let seed = 1; seed <= seeds; seed++) {
      const options = { from: book(1, change), to: book(2, change), seed, step };
      const message = await simulateUpgrade(options).then(() => `seed ${seed} passes`, String);
      if (!named.test(message)) unnamed.push(message);
    }
    t.strictSame(unnamed, [], `${change}: ${seeds} seeds`);
  }
});

t.test('the invariant sees every node, before and after the activation', async (t) => {
  const seen = new Set<string>();
  await simulateUpgrade({
    from: book(1),
    to: book(2),
    seeds: 1,
    step,
    invariant: ({ ask, node, isActivated }) => void seen.add(`${node} ${isActivated} ${ask('version')}`),
  });
  t.strictSame(
    [...seen].sort(),
    [1, 2, 3].flatMap((node) => [`${node} false 1`, `${node} true 2`]),
  );
});

t.test('a violated invariant fails the upgrade, and names the command', async (t) => {
  const upgrade = simulateUpgrade({
    from: book(1),
    to: book(2),
    step,
    invariant: ({ ask }) => assert(ask('cents', '7') < 5, 'too dear'),
  });
  await t.rejects(
    upgrade,
    /seed 1: .*threw in the invariant: .*too dear\nThe call was \[ 'place', \{ id: '7'/,
  );
});

t.test('ask has the types of the machine, and still takes a whole query', async (t) => {
  const calm = { seeds: 1, nodes: 1, clients: 1, faults: [], step };
  let most = 0;
  await simulate({
    ...calm,
    machine: book(1),
    invariant({ ask }) {
      const cents: number = ask('cents', '7');
      most = Math.max(most, cents);
      assert.equal(ask(['cents', '7']), cents);
      // @ts-expect-error The machine has no such query.
      assert.throws(() => ask('price', '7'), /There is no query "price"/);
      // @ts-expect-error The ID is a string.
      assert.throws(() => ask('cents', 7));
    },
  });
  t.ok(most > 0);
  await simulate({
    ...calm,
    machine: () => builtInMachine({ parts: [book(1)()] }),
    invariant: ({ ask }) => assert.deepEqual([ask('cents', 'none'), ask('version')], [0, 1]),
  });
});

t.test('the reason of a refusal is compared, and its message is not', async (t) => {
  const refusing = (version: number, message: string, reason?: string) => () =>
    defineMachine({
      name: 'book',
      version,
      oldestVersion: 1,
      collections: { orders: collection() },
      commands: {
        place() {
          throw new CommandError(message, { reason });
        },
      },
    });
  const upgrade = (message: string, reason?: string): Promise<unknown> =>
    simulateUpgrade({
      from: refusing(1, 'No.', 'duplicate'),
      to: refusing(2, message, reason),
      seed: 1,
      step,
    });
  const named = /the command "place" .* differs in its refusal with the reason "dup(licate)?"\. The call was/;
  await t.rejects(upgrade('No.', 'dup'), named);
  await t.rejects(upgrade('No.'), named);
  t.strictSame(await upgrade('This ID is taken.', 'duplicate'), { seeds: 1 });
});
