// The undo recipe of the manual, on the five processes that `npm start` runs.
import assert from 'node:assert/strict';
import { runInThisContext } from 'node:vm';
import t from '../../support/tap.ts';
import { controlSocketPath, sendControl } from '../../../bin/local/control.ts';
import { Client } from '../../../lib/client/index.ts';
import { localLayout } from '../../../lib/command-line/addresses.ts';
import { Random } from '../../../lib/core/random.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { PROGRAM } from '../../bin/support/run-command.ts';
import { readDocument } from '../../docs/support/fences.ts';
import { freePortRange } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

type History = Record<'edit' | 'undo' | 'redo' | 'list', (state?: string) => Promise<unknown>>;

const recipe = /^async function openHistory[^]*?^}/m.exec(readDocument('docs/stacks.md'))![0];
const openHistory = runInThisContext(`(${recipe})`) as (
  client: Client,
  name: string,
  maxSize: number,
) => Promise<History>;
const MAX_SIZE = 5;

t.test('the histories match their models while two leaders are killed', async (t) => {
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
  const client = await Client.connect({
    addresses: localLayout(5, basePort).map(({ clientAddress }) => clientAddress),
    timeoutMs: 60_000,
  });
  t.teardown(() => client.close());

  let [steps, isOver] = [0, false];
  const write = async (seed: number): Promise<void> => {
    const rng = new Random(seed);
    const history = await openHistory(client, `letter ${seed}`, MAX_SIZE);
    let [done, undone]: [string[], string[]] = [[], []];
    for (; !isOver; steps++) {
      const action = pick(rng, ['edit', 'undo', 'redo'] as const);
      if (action === 'edit') {
        [done, undone] = [[`state ${steps}`, ...done].slice(0, MAX_SIZE), []];
        await history.edit(done[0]);
      } else {
        const [from, to] = action === 'undo' ? [done, undone] : [undone, done];
        assert.equal(await history[action](), from[0]);
        to.unshift(...from.splice(0, 1));
      }
      assert.deepEqual(await history.list(), done);
    }
    t.strictSame(await client.stack(`letter ${seed}/undone`).range(), undone);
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
  t.strictSame((await reports()).map(({ state }) => state === 'up').sort(), [false, false, true, true, true]);
});
