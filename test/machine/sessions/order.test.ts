// @shares-process
import t from '../../support/tap.ts';
import { ClientSession } from '../../../lib/client/calls/client-session.ts';
import { Random } from '../../../lib/core/random.ts';
import { ORDER_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { engineFeature } from '../../../lib/machine/features.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import { checkWriteFrame, setFlags } from '../../../protocol/client/client-codec.ts';
import { writeMistake } from '../../../protocol/client/client-frame.ts';
import { INDEPENDENT, Kind, Limits, Status } from '../../../protocol/constants.ts';
import { applyAll, applyOne, frame, type Write } from '../support/run-machine.ts';
import { copyOf, fresh, open, pop, push } from '../support/state-calls.ts';

const { ok, notYet, malformed } = Status;

function started(limits = {}, level = ORDER_LEVEL) {
  const state = fresh(limits);
  state.applyConfig({ index: 1, timeMs: 0 }, [engineFeature(level)]);
  const id = open(state);
  const ordered = (seq: number, distance = 1): Write => ({ ...push(id, seq, seq), distance });
  const statuses = (...writes: Write[]): number[] => applyAll(state, writes).map(({ status }) => status);
  return { state, id, ordered, statuses };
}

t.test('a command waits for its predecessor, and keeps its number', async (t) => {
  const { ordered, statuses, state } = started();
  t.strictSame(statuses(ordered(2), ordered(1), ordered(3), ordered(2), ordered(3)), [
    notYet,
    ok,
    notYet,
    ok,
    ok,
  ]);
  t.match(applyOne(state, ordered(2)), { status: ok, value: 2 }, 'a repeat gets its stored response');
});

t.test('an abandoned command stops nothing and never runs late, also after a snapshot', async (t) => {
  const { id, ordered, statuses, state } = started();
  t.strictSame(statuses(ordered(1), ordered(4, 3), ordered(2)), [ok, ok, notYet]);
  const copy = await copyOf(state);
  t.equal(applyOne(copy, ordered(2)).status, notYet);
  t.equal(applyOne(copy, ordered(5)).status, ok);
  t.equal(applyOne(copy, push(id, 3, 'unordered')).status, ok);
});

t.test('what the protocol says about the largest window and an overtaken command', async (t) => {
  const { id, ordered, statuses } = started();
  t.strictSame(statuses(ordered(2, 2), ordered(1), ordered(1)), [ok, notYet, notYet]);
  const window = Limits.maxSessionWindow;
  const unordered = push(id, window + 1, 0, window);
  t.strictSame(statuses({ ...unordered, distance: window - 1 }, unordered), [notYet, Status.sessionFull]);
  const bytes = frame({ ...ordered(5, 3), window: 1 });
  t.match(writeMistake(bytes, 0, bytes.length), {
    status: malformed,
    message: /^distance is 3, .* which is 2$/,
  });
});

t.test('a full session postpones an ordered command, but never the oldest', async (t) => {
  const { id, ordered, statuses } = started({ maxSessionBytes: 100 });
  statuses(push(0, 0, 'x'.repeat(200)), pop(id, 2));
  t.strictSame(statuses(ordered(1), ordered(3, 2), { ...ordered(3), window: 0 }), [ok, notYet, ok]);
});

t.test('below the level, the answers are those of earlier releases', async (t) => {
  const { ordered, statuses, state } = started({}, ORDER_LEVEL - 1);
  t.strictSame(statuses(ordered(2), ordered(1)), [ok, ok]);
  t.equal(open(state, { withLevel: true }), 2);
  t.strictSame(open(started().state, { withLevel: true }), [2, ORDER_LEVEL]);
});

t.test('only a command in a session has a distance or is independent, and never both', async (t) => {
  const check = (write: Write, flags = 0): number => {
    const bytes = frame(write);
    setFlags(bytes, 0, flags);
    return checkWriteFrame(bytes, 0, bytes.length);
  };
  t.equal(check({ ...push(1, 9, 0, 3), distance: 4 }), ok);
  t.equal(check({ ...push(1, 9, 0, 3), distance: 5 }), malformed);
  t.equal(check({ ...push(0, 0, 0), distance: 1 }), malformed);
  t.equal(check({ kind: Kind.keepAlive, session: 1, seq: 2, distance: 1 }), malformed);
  t.equal(check(push(1, 1, 0), INDEPENDENT), ok);
  t.equal(check(push(0, 0, 0), INDEPENDENT), malformed);
  t.equal(check({ ...push(1, 1, 0), distance: 1 }, INDEPENDENT), malformed);
});

t.test(
  'however copies arrive, ordered commands run in order, and one rewind completes the rest',
  async (t) => {
    for (let seed = 1; seed <= 40; seed++) {
      const rng = new Random(seed);
      const { id, state } = started();
      const session = new ClientSession(id);
      const [awaited, copies, sizes] = [[] as number[], [] as Write[], new Map<number, number>()];
      const copy = (seq: number): Write => ({
        ...push(id, seq, seq, seq - session.lowest),
        distance: session.distanceOf(seq),
      });
      const deliver = (write: Write): boolean => {
        const { status, value } = applyOne(state, write);
        if (status === ok && write.distance !== 0) sizes.set(write.seq!, value as number);
        return status === ok;
      };
      for (let step = 0; step < 60; step++) {
        awaited.push(session.allocateSeq(1, rng.next() < 0.8));
        for (const seq of awaited) if (rng.next() < 0.3) copies.push(copy(seq));
        for (let i = 0; i < 4 && copies.length > 0; i++) deliver(pick(rng, copies.slice(-30)));
        if (rng.next() < 0.8) session.release(awaited.splice(below(rng, awaited.length), 1)[0]!);
      }
      const stuck = awaited.filter((seq) => !deliver(copy(seq)));
      const ran = [...sizes].sort(([, a], [, b]) => a - b).map(([seq]) => seq);
      t.strictSame([stuck, ran], [[], ran.toSorted((a, b) => a - b)], `seed ${seed}`);
    }
  },
);
