// @shares-process
import t from '../../../support/tap.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { TurnLoop, waitUntil } from '../../../../lib/node/0-base/loop/turn-loop.ts';

const core = { clock: () => undefined };
const log = { poll: () => undefined };

t.test('an invalid signal fails the call, and leaves no watcher behind', async (t) => {
  const loop = new TurnLoop({ core, log, runtime: systemRuntime, failed: (error) => t.fail(error) });
  const signal = new AbortController() as unknown as AbortSignal;
  await t.rejects(
    waitUntil(loop, () => false, { deadlineMs: 1000, signal }, 'late'),
    TypeError,
  );
  t.notOk(loop.watched);
});

t.test('a wait whose time is over still sees the turn that is due', async (t) => {
  const loop = new TurnLoop({ core, log, runtime: systemRuntime, failed: (error) => t.fail(error) });
  loop.open({ run: () => loop.callWatchers(), cancel: () => undefined });
  const over = { deadlineMs: 0 };
  loop.wake();
  await t.resolves(waitUntil(loop, () => loop.turns === 1, over, 'late'));
  loop.wake();
  await t.rejects(
    waitUntil(loop, () => false, over, 'late'),
    { code: 'TIMEOUT' },
  );
});
