// @shares-process
import t from '../../../support/tap.ts';
import type { Message } from '../../../../lib/core/types.ts';
import { DeadConnectionDetector } from '../../../../lib/node/1-sensors/peers/dead-connection-detector.ts';
import { Lane } from '../../../../protocol/constants.ts';

const PATIENCE_MS = 100;
const heartbeat: Message = { kind: 'heartbeat', term: 1, commit: 0, readSeq: 0, sentAtMs: 0, restMs: 0 };
const append: Message = {
  kind: 'append',
  term: 1,
  prevIndex: 0,
  prevTerm: 0,
  commit: 0,
  last: 0,
  entries: [],
};
const ack: Message = { kind: 'heartbeatAck', term: 1, readSeq: 0, sentAtMs: 0 };

function rig(): {
  deadConnections: DeadConnectionDetector;
  at: (now: number) => [peer: number, lane: Lane][];
} {
  const renewed: [number, Lane][] = [];
  const deadConnections = new DeadConnectionDetector(
    { renew: (peer, lane) => renewed.push([peer, lane]) },
    PATIENCE_MS,
  );
  return {
    deadConnections,
    at: (now) => {
      deadConnections.check(now);
      return renewed.splice(0);
    },
  };
}

t.test('a peer that owes an answer and is silent is reconnected once on every lane', async (t) => {
  const { deadConnections, at } = rig();
  deadConnections.sent(2, heartbeat, 0);
  deadConnections.sent(3, heartbeat, 0);
  deadConnections.sent(4, ack, 0);
  // What is asked later does not put it off.
  deadConnections.sent(2, heartbeat, 99);
  t.strictSame(at(99), []);
  deadConnections.heard(3, Lane.control);
  t.strictSame(
    at(100),
    [Lane.control, Lane.data, Lane.bulk].map((lane) => [2, lane]),
    'neither who was heard nor who was only answered',
  );
  t.strictSame(at(1000), []);
  deadConnections.sent(2, heartbeat, 1000);
  t.strictSame(at(1099), []);
  t.equal(at(1100).length, 3);
});

t.test('a peer that is silent on only one lane is reconnected on that lane', async (t) => {
  const { deadConnections, at } = rig();
  deadConnections.sent(2, heartbeat, 0);
  deadConnections.heard(2, Lane.data);
  t.strictSame(at(100), [[2, Lane.control]]);
});

t.test('unanswered appends cause a reconnect of their lane, with growing timeouts', async (t) => {
  const { deadConnections, at } = rig();
  const data = [[2, Lane.data]];
  deadConnections.sent(2, append, 0);
  // Heartbeats get through.
  deadConnections.heard(2, Lane.control);
  t.strictSame(at(10 * PATIENCE_MS - 1), []);
  t.strictSame(at(10 * PATIENCE_MS), data);
  deadConnections.sent(2, append, 5000);
  t.strictSame(at(5000 + 20 * PATIENCE_MS - 1), []);
  t.strictSame(at(5000 + 20 * PATIENCE_MS), data);
  deadConnections.sent(2, append, 10_000);
  deadConnections.heard(2, Lane.data);
  t.strictSame(at(20_000), [], 'heard in time');
  deadConnections.sent(2, append, 20_000);
  t.strictSame(at(20_000 + 10 * PATIENCE_MS), data, 'the patience is the old one again');
});

t.test('unanswered forwarded requests cause a reconnect', async (t) => {
  const { deadConnections, at } = rig();
  deadConnections.sentData(2, 0);
  deadConnections.sentData(2, 5 * PATIENCE_MS);
  deadConnections.heard(2, Lane.control);
  t.strictSame(at(10 * PATIENCE_MS - 1), []);
  t.strictSame(at(10 * PATIENCE_MS), [[2, Lane.data]]);
  deadConnections.sentData(2, 5000);
  deadConnections.heard(2, Lane.data);
  t.strictSame(at(50_000), [], 'an append of those requests will do');
});

// Cleared instead, a busy process, late for its timers all the time, would never lose patience with anybody.
t.test('time in which the process itself stalled does not count', async (t) => {
  const { deadConnections, at } = rig();
  deadConnections.sent(2, heartbeat, 0);
  deadConnections.heard(2, Lane.data);
  deadConnections.sent(2, append, 0);
  deadConnections.stalled(5000);
  t.strictSame(at(5099), []);
  t.strictSame(at(5100), [[2, Lane.control]]);
  t.strictSame(at(5000 + 10 * PATIENCE_MS - 1), []);
  t.strictSame(at(5000 + 10 * PATIENCE_MS), [[2, Lane.data]]);
});

t.test('a peer that accepts new connections slowly gets more time, until it is fast again', async (t) => {
  const { deadConnections, at } = rig();
  let now = 0;
  /** Returns how long the peer was waited for. */
  const giveUp = (acceptsAfterMs: number): number => {
    const sinceMs = now;
    deadConnections.sent(2, heartbeat, now);
    while (at(now).length === 0) now++;
    const waitedMs = now - sinceMs;
    now += acceptsAfterMs;
    deadConnections.connected(2, now);
    return waitedMs;
  };
  const waited = [90, 90, 90, 90, 90, 1, 1].map((acceptsAfterMs) => giveUp(acceptsAfterMs) / PATIENCE_MS);
  t.strictSame(waited, [1, 2, 4, 8, 8, 8, 1]);
  giveUp(90);
  now += 100 * PATIENCE_MS;
  t.equal(giveUp(1), PATIENCE_MS, 'or until long afterwards');
});
