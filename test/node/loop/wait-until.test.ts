import t from 'tap';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { TurnLoop, waitUntil } from '../../../lib/node/loop/turn-loop.ts';

t.test('an invalid signal fails the call, and leaves no watcher behind', async (t) => {
  const core = { clock: () => undefined };
  const log = { poll: () => undefined };
  const loop = new TurnLoop({ core, log, runtime: systemRuntime, failed: (error) => t.fail(error) });
  const signal = new AbortController() as unknown as AbortSignal;
  await t.rejects(
    waitUntil(loop, () => false, { deadlineMs: 1000, signal }, 'late'),
    TypeError,
  );
  t.notOk(loop.watched);
});
