// @shares-process
import path from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { root } from '../support/root.ts';

const { scheduleTests } = (await import(pathToFileURL(path.join(root, 'tools/schedule-tests.mjs')).href)) as {
  scheduleTests: (
    groups: string[][],
    cores: number,
    run: (files: string[]) => Promise<void>,
    watchIdle: (onIdle: () => void) => () => void,
  ) => Promise<void>;
};

t.test(
  'simulations use idle time before further real-time tests do, and every test is awaited',
  async (t) => {
    const running = new Map<string, () => void>();
    let onIdle!: () => void;
    let isDone = false;
    const done = scheduleTests(
      [['a'], ['b'], ['c'], ['sim/x'], ['sim/y']],
      1,
      ([file]) => new Promise((resolve) => running.set(file!, resolve)),
      (listener) => ((onIdle = listener), () => undefined),
    ).then(() => (isDone = true));
    const after = async (...finished: string[]): Promise<string[]> => {
      for (const file of finished) {
        running.get(file)!();
        running.delete(file);
      }
      await setImmediate();
      onIdle();
      onIdle();
      return [...running.keys()].sort();
    };
    t.strictSame(await after(), ['a', 'sim/x']);
    t.strictSame(await after('sim/x'), ['a', 'b', 'sim/y']);
    t.strictSame(await after('a', 'sim/y'), ['b', 'c']);
    t.strictSame([await after('c'), isDone], [['b'], false]);
    t.strictSame(await after('b'), []);
    await done;
  },
);

t.test('the crowds of Redis clients start only when all other tests have ended', async (t) => {
  const events: string[] = [];
  await scheduleTests(
    [['operations/redis-crowds.soak'], ['a'], ['sim/x']],
    2,
    async ([file]) => {
      events.push(`start ${file}`);
      await setImmediate();
      events.push(`end ${file}`);
    },
    () => () => undefined,
  );
  t.strictSame(events.slice(4), ['start operations/redis-crowds.soak', 'end operations/redis-crowds.soak']);
});
