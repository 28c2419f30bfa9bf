// The undo recipe of the examples, on the five processes that `npm start` runs.
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { runInThisContext } from 'node:vm';
import t from '../../support/tap.ts';
import { controlSocketPath, sendControl } from '../../../bin/local/control.ts';
import { Client } from '../../../lib/client.ts';
import { localLayout } from '../../../lib/command-line/addresses.ts';
import { Random } from '../../../lib/core/random.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { PROGRAM } from '../../bin/support/run-command.ts';
import { readDocument } from '../../docs/support/fences.ts';
import { freePortRange } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const ACTIONS = ['edit', 'undo', 'redo', 'list'] as const;
type Action = (typeof ACTIONS)[number];
type History = Record<Action, (state?: string) => Promise<unknown>>;
type Call = readonly [action: Action, state?: string];
/** The two stacks, top first. */
type Model = Readonly<Record<'done' | 'undone', readonly string[]>>;

const recipe = /^async function openHistory[^]*?^}/m.exec(readDocument('examples/undo-history.js'))![0];
const openHistory = runInThisContext(`(${recipe})`) as (
  client: Client,
  name: string,
  maxSize: number,
) => Promise<History>;
const MAX_SIZE = 5;

/** Returns what a call resolves to, and the stacks after it. */
function apply({ done, undone }: Model, [action, state]: Call): [result: unknown, next: Model] {
  switch (action) {
    case 'edit':
      return [undefined, { done: [state!, ...done].slice(0, MAX_SIZE), undone: [] }];
    case 'undo':
      return [done[0], { done: done.slice(1), undone: [...done.slice(0, 1), ...undone] }];
    case 'redo':
      return [undone[0], { done: [...undone.slice(0, 1), ...done], undone: undone.slice(1) }];
    case 'list':
      return [done, { done, undone }];
  }
}

/** Whether some order of all calls, which keeps the order of each client, gives these results and ends with `end`. */
function isExplained(model: Model, calls: Call[][], results: unknown[][], end: Model): boolean {
  if (calls.every(({ length }) => length === 0)) return isDeepStrictEqual(model, end);
  return calls.some(([call], client) => {
    if (call === undefined) return false;
    const [result, next] = apply(model, call);
    const rest = <T>(lists: T[][]): T[][] => lists.with(client, lists[client]!.slice(1));
    return (
      isDeepStrictEqual(result, results[client]![0]) && isExplained(next, rest(calls), rest(results), end)
    );
  });
}

/** Returns a function that starts the given calls of each client together, and checks them against the model. */
async function openChecked(clients: Client[], name: string): Promise<(...calls: Call[][]) => Promise<void>> {
  const histories = await Promise.all(clients.map((client) => openHistory(client, name, MAX_SIZE)));
  const read = (stack: string) => clients[0]!.stack<string>(`${name}/${stack}`).range();
  let model: Model = { done: [], undone: [] };
  return async (...calls) => {
    const results = await Promise.all(
      calls.map((own, client) =>
        Promise.all(own.map(([action, state]) => histories[client]![action](state))),
      ),
    );
    const [done, undone] = await Promise.all([read('history'), read('undone')]);
    const end = { done, undone };
    assert.ok(isExplained(model, calls, results, end), JSON.stringify({ model, calls, results, end }));
    model = end;
  };
}

t.test('the undo recipe', async (t) => {
  const data = testDir(t);
  const basePort = (await freePortRange(50)) + 1;
  const up = start(process.execPath, [
    PROGRAM,
    'local',
    'up',
    '--base-port',
    String(basePort),
    '--data',
    data,
  ]);
  t.teardown(async () => {
    up.child.kill('SIGINT');
    await up.finished;
  });
  await until(
    () => up.stdout() + up.stderr(),
    () => up.stdout().includes('Ctrl-C stops all nodes'),
  );
  const reports = async () => (await sendControl(controlSocketPath(data), { command: 'status' }))!.nodes!;
  const addresses = localLayout(5, basePort).map(({ clientAddress }) => clientAddress);
  const clients = await Promise.all([1, 2].map(() => Client.connect({ addresses, timeoutMs: 60_000 })));
  t.teardown(() => Promise.all(clients.map((client) => client.close())));

  const overlaps: Call[][] = [
    [['edit', 'B'], ['undo']],
    [['edit', 'B'], ['redo']],
    [['edit', 'B'], ['list']],
    [['undo'], ['edit', 'B']],
    [['undo'], ['undo']],
    [['undo'], ['redo']],
    [['redo'], ['undo']],
  ];
  for (const calls of overlaps) {
    const name = calls.map(([action]) => action).join(' and ');
    await t.test(`${name} are started together`, async (t) => {
      const run = await openChecked(clients, name);
      const ways = { 'one client': [calls], 'two clients': calls.map((call) => [call]) };
      for (const [way, shares] of Object.entries(ways)) {
        for (let round = 0; round < 5; round++) {
          for (const call of [['edit', 'Z'], ['edit', 'A'], ['edit', 'U'], ['undo']] as const)
            await run([call]);
          await run(...shares);
        }
        t.pass(way);
      }
    });
  }

  await t.test('a failed call does not stop the next one', async (t) => {
    const history = await openHistory(clients[0]!, 'refused', MAX_SIZE);
    const results = await Promise.allSettled([
      history.edit('x'.repeat(5 * 2 ** 20)),
      history.edit('A'),
      history.list(),
    ]);
    t.match(results, [{ reason: { code: 'TOO_LARGE' } }, { status: 'fulfilled' }, { value: ['A'] }]);
  });

  await t.test('overlapping calls of two clients match the model while two leaders are killed', async (t) => {
    let [steps, isOver] = [0, false];
    const write = async (seed: number): Promise<void> => {
      const rng = new Random(seed);
      const run = await openChecked(clients, `letter ${seed}`);
      const someCalls = (): Call[] =>
        Array.from({ length: pick(rng, [0, 1, 2, 3]) }, () => [pick(rng, ACTIONS), `state ${steps++}`]);
      while (!isOver) await run(someCalls(), someCalls());
    };
    const progress = (from = steps) => until('more steps', () => steps > from + 200);
    const killTwo = async (): Promise<void> => {
      for (let kills = 0; kills < 2; kills++) {
        await progress();
        const leader = await until('a leader', async () =>
          (await reports()).find(({ status }) => status?.role === 'leader'),
        );
        process.kill(leader.pid!, 'SIGKILL');
      }
      await progress();
    };
    await Promise.all(
      [killTwo(), ...[1, 2, 3, 4, 5, 6].map(write)].map((task) => task.finally(() => (isOver = true))),
    );
    t.strictSame((await reports()).map(({ state }) => state === 'up').sort(), [
      false,
      false,
      true,
      true,
      true,
    ]);
  });
});
