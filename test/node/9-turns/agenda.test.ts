// @shares-process
import t from '../../support/tap.ts';
import { Components } from '../../../lib/node/0-base/hooks/components.ts';
import { ANY_CAUSE, Cause, NO_CAUSE } from '../../../lib/node/0-base/loop/cause.ts';
import type { TurnHooks } from '../../../lib/node/0-base/hooks/hooks.ts';
import { Agenda } from '../../../lib/node/9-turns/agenda.ts';

const MAX_SLEEP_MS = 1000;

/** Returns a function that runs a turn, after a first one at time 0. */
function rig(owners: Record<string, TurnHooks>) {
  let visited: string[] = [];
  for (const [name, owner] of Object.entries(owners)) owner.turn = () => void visited.push(name);
  const loop = { causes: ANY_CAUSE };
  const agenda = new Agenda(loop, new Components(Object.entries(owners), {}), MAX_SLEEP_MS);
  const stage = agenda.stage(Object.keys(owners));
  const turn = (nowMs: number, causes: number) => {
    [visited, loop.causes] = [[], causes];
    agenda.begin(nowMs);
    agenda.visit(stage, nowMs);
    return { visited: visited.join(' '), nextMs: agenda.settle(nowMs) };
  };
  turn(0, ANY_CAUSE);
  return turn;
}

t.test('a turn visits the components that its causes concern, and those that name none', async (t) => {
  const turn = rig({
    reader: { wakesOn: Cause.read },
    writer: { wakesOn: Cause.write | Cause.log },
    sleeper: { wakesOn: NO_CAUSE },
    plain: {},
  });
  t.equal(turn(1, Cause.read).visited, 'reader plain');
  t.equal(turn(2, Cause.log).visited, 'writer plain');
  t.equal(turn(3, Cause.state).visited, 'plain');
  t.equal(turn(4, ANY_CAUSE).visited, 'reader writer sleeper plain');
});

t.test('a deadline is kept while its owner sleeps, and is asked again when it has been woken', async (t) => {
  const turn = rig({
    sliding: { wakesOn: Cause.write, nextTurnMs: (now) => now + 30 },
    fixed: { wakesOn: NO_CAUSE, nextTurnMs: () => 45 },
  });
  t.equal(turn(10, Cause.read).nextMs, 30);
  t.equal(turn(11, Cause.write).nextMs, 41);
  t.equal(turn(20, Cause.write).nextMs, 45);
});

t.test('a deadline wakes all components, unless its owner follows the time', async (t) => {
  const turn = rig({
    request: { wakesOn: Cause.time, nextTurnMs: (now) => (now < 10 ? 10 : Infinity) },
    repair: { wakesOn: NO_CAUSE, nextTurnMs: (now) => (now < 20 ? 20 : Infinity) },
    sweep: { wakesOn: NO_CAUSE, nextVisitMs: (now) => (now < 30 ? 30 : Infinity) },
  });
  const all = 'request repair sweep';
  t.strictSame(turn(9, Cause.read), { visited: '', nextMs: 10 });
  t.strictSame(turn(10, Cause.read), { visited: 'request', nextMs: 20 });
  t.strictSame(turn(20, Cause.read), { visited: all, nextMs: Infinity }, 'a visit needs no turn of its own');
  t.equal(turn(29, Cause.read).visited, '');
  t.equal(turn(30, Cause.read).visited, all);
});

t.test('no component sleeps through turns for longer than the limit', async (t) => {
  const turn = rig({ sleeper: { wakesOn: NO_CAUSE } });
  const times = [MAX_SLEEP_MS - 1, MAX_SLEEP_MS, 2 * MAX_SLEEP_MS - 1, 2 * MAX_SLEEP_MS];
  t.strictSame(
    times.map((nowMs) => turn(nowMs, Cause.read).visited),
    ['', 'sleeper', '', 'sleeper'],
  );
});
