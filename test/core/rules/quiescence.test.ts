// @shares-process
import { LoneCore, THREE } from '../support/lone-core.ts';
import { rule } from '../support/rule.ts';
import { T } from '../support/trio.ts';

const REST_MS = 5 * T;

/** A leader that has just announced a pause. Only node 1 has answered. */
function resting(): LoneCore {
  const n = new LoneCore({ restMs: REST_MS }).lead();
  while (!n.core.quiescent) n.heartbeatAck(1).heartbeatAck(3).tick(100).flush();
  return n.heartbeatAck(1);
}

rule('a leader skips its next heartbeats', {
  given: () => resting(),
  holds: (n) => !n.flush().tick(100).sends({ kind: 'heartbeat' }),
  yes: {
    'once all followers have answered': (n) => n.heartbeatAck(3),
  },
  no: {
    'before that': (n) => n,
    'during a transfer': (n) => n.heartbeatAck(3).do((core) => core.transfer(1)),
  },
});

rule('a silent follower counts as active', {
  holds: (n) => n.core.isActive(n.core.progressOf(3)!, n.state.nowMs),
  yes: {
    'during a pause that it has acknowledged': () =>
      resting()
        .heartbeatAck(3)
        .wait(2 * T),
  },
  no: {
    'during another pause': () => resting().wait(2 * T),
    'after another pause': () =>
      resting()
        .wait(2 * T)
        .do((core) => core.wakeLeader()),
    'without a pause': (n) =>
      n
        .lead()
        .heartbeatAck(3)
        .wait(2 * T),
    'because a round begins late': (n) =>
      n
        .lead()
        .heartbeatAck(3)
        .wait(2 * T)
        .heartbeatAck(1)
        .tick(),
    'because another node connects': (n) =>
      n
        .lead()
        .heartbeatAck(3)
        .wait(2 * T)
        .do((core) => core.peerReached(1)),
  },
});

rule('a leader that is needed speaks up at once', {
  holds: (n) =>
    n
      .do((core) => core.wakeLeader())
      .tick()
      .sends({ kind: 'heartbeat' }),
  yes: {
    'during a pause': () => resting(),
  },
  no: {
    otherwise: (n) => n.lead(),
  },
});

rule('a follower rouses', {
  given: () => new LoneCore().heartbeat(1, REST_MS).flush(),
  yes: {
    'a leader that pauses': (n) => n.hear(3, { kind: 'rouse', term: 1 }).sends({ kind: 'rouse', to: 1 }),
  },
  no: {
    'a leader that does not': (n) =>
      n.heartbeat().hear(3, { kind: 'rouse', term: 1 }).sends({ kind: 'rouse' }),
    itself: (n) => n.do((core) => core.wakeLeader()).sends({ to: 2 }),
  },
});

rule('heartbeats slow down', {
  given: () => new LoneCore({ idleHeartbeatMs: 500 }).lead().propose(),
  holds: (n) => n.ack(1).ack(3).tick(100).tick(100).state.heartbeatDeadlineMs > n.state.nowMs + 100,
  yes: {
    'once all have everything': (n) => n.flush(),
  },
  no: {
    'while a read waits': (n) =>
      n
        .flush()
        .ack(1)
        .ack(3)
        .tick(100)
        .do((core) => core.readIndex(7)),
    "while a commit waits for the leader's disk": () =>
      new LoneCore({ idleHeartbeatMs: 500 }, { bootstrap: { ...THREE, copies: 3 } }).lead().propose(),
  },
});
