// @shares-process
import t from '../../support/tap.ts';
import { GiveWay } from '../../../lib/node/loop/give-way.ts';
import { ManualRuntime } from '../support/snapshot-rig.ts';

const LAST = 100;

/** A node that has started with `LAST` entries in its log, all of them committed, on a machine of this kind. */
function starting(machine: 'crowded' | 'idle' | 'silent') {
  const runtime = new ManualRuntime();
  let turns = 0;
  const cache = { bytes: 0 };
  const node = {
    runtime,
    cache,
    get turns() {
      return turns;
    },
    applied: 0,
    giveWay: new GiveWay({
      runtime:
        machine === 'silent'
          ? runtime
          : Object.assign(runtime, { waitedMs: () => (machine === 'crowded' ? runtime.now() / 2 : 0) }),
      core: { lastIndex: LAST },
      cache,
      wake: () => turns++,
    }),
    /** Takes a turn after `ms`. Returns whether the node applied something. */
    turn(ms: number): boolean {
      runtime.advance(ms);
      if (node.giveWay.pauses(node.applied, LAST + 1, runtime.now())) return false;
      node.applied++;
      return true;
    },
  };
  return node;
}

t.test('a node that nobody needs leaves the cores to others', (t) => {
  const node = starting('crowded');
  t.notOk(node.turn(1));
  t.notOk(node.turn(1), 'the pause goes on if something else causes a turn');
  t.equal(node.turns, 0);
  node.runtime.advance(50);
  t.equal(node.turns, 1, 'a turn follows when it is over');
  t.end();
});

t.test('it makes no pauses if cores are free, or if the system does not tell', (t) => {
  for (const machine of ['idle', 'silent'] as const) {
    const node = starting(machine);
    for (let i = 0; i < LAST; i++) t.ok(node.turn(1), machine);
  }
  t.end();
});

t.test('the pauses end with the first client', (t) => {
  const node = starting('crowded');
  t.notOk(node.turn(1));
  node.giveWay.end();
  for (let i = 0; i < LAST; i++) t.ok(node.turn(1));
  t.end();
});

t.test('the pauses end by themselves, so a node is never far behind for long', (t) => {
  const node = starting('crowded');
  let pausedMs = 0;
  while (!node.turn(10)) pausedMs += 10;
  t.ok(pausedMs <= 1_100, `after ${pausedMs} ms`);
  for (let i = 0; i < LAST; i++) t.ok(node.turn(10));
  t.end();
});

t.test('the pauses end when new entries fill the memory', (t) => {
  const node = starting('crowded');
  t.notOk(node.turn(1));
  node.cache.bytes = 2 << 20;
  t.ok(node.turn(100));
  t.ok(node.turn(1));
  t.end();
});

t.test('a node that is up to date applies new entries at once', (t) => {
  const node = starting('crowded');
  node.applied = LAST;
  t.ok(node.turn(1));
  t.end();
});
