// @shares-process
import t from '../../../support/tap.ts';
import { TurnLoop } from '../../../../lib/node/0-base/loop/turn-loop.ts';
import { ManualRuntime, settle } from '../../support/snapshot-rig.ts';
import { ANY_CAUSE, Cause } from '../../../../lib/node/0-base/loop/cause.ts';

function rig() {
  const said: string[] = [];
  const core = { clock: () => said.push('clock') };
  const log = { poll: () => said.push('poll') };
  const loop = new TurnLoop({
    core,
    log,
    runtime: new ManualRuntime(),
    failed: (error) => said.push(error.message),
  });
  return { loop, said };
}

t.test('events before a turn share it, and the log is read first', async (t) => {
  const { loop, said } = rig();
  loop.open({ run: () => said.push('turn'), cancel: () => undefined });
  loop.wake();
  loop.wake();
  t.ok(loop.due);
  await settle();
  t.strictSame(said, ['clock', 'poll', 'turn']);
  t.notOk(loop.due);
  t.equal(loop.turns, 1);
  loop.wake();
  await settle();
  t.equal(loop.turns, 2);
});

t.test('a turn has the causes of all events that share it', async (t) => {
  const { loop } = rig();
  const turns: number[] = [];
  loop.open({ run: () => turns.push(loop.causes), cancel: () => undefined });
  const { log, read } = Cause;
  for (const events of [[read], [read], [log, read], [read, ANY_CAUSE], [log]]) {
    for (const cause of events) loop.wakeFor(cause);
    await settle();
  }
  loop.turnNow();
  t.strictSame(turns, [ANY_CAUSE, read, log | read, ANY_CAUSE, log, ANY_CAUSE], 'the first visits all');
});

t.test('a notice concerns the rest of its turn and the next one, and causes none', async (t) => {
  const { loop } = rig();
  const turns: number[] = [];
  const run = (): void => {
    if (loop.turns === 2) loop.notice();
    turns.push(loop.causes);
  };
  loop.open({ run, cancel: () => undefined });
  for (let turn = 1; turn <= 4; turn++) {
    loop.wakeFor(Cause.read);
    await settle();
    t.strictSame([loop.turns, loop.due], [turn, false]);
  }
  t.strictSame(turns, [ANY_CAUSE, ANY_CAUSE, ANY_CAUSE, Cause.read]);
});

t.test('an error in a turn is reported, and not thrown into the event loop', async (t) => {
  const { loop, said } = rig();
  const run = (): void => {
    throw new Error('the turn failed');
  };
  loop.open({ run, cancel: () => undefined });
  loop.wake();
  await settle();
  t.equal(said.at(-1), 'the turn failed');
});

t.test('a stopped loop has no further turn, not even one that was due', async (t) => {
  const { loop, said } = rig();
  loop.open({ run: () => said.push('turn'), cancel: () => said.push('cancel') });
  loop.wake();
  loop.stop();
  loop.wake();
  await settle();
  loop.pollLog();
  t.strictSame(said, ['clock', 'cancel']);
  t.ok(loop.stopped);
});
