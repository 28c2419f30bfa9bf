// @shares-process
import t from '../../support/tap.ts';
import { MachineTimer, type MachineTimerDeps } from '../../../lib/node/6-maintenance/machine-timer.ts';

const PATIENCE_MS = 100;

/** A node whose parts are only what the timer looks at. */
function rig(role: 'leader' | 'follower') {
  const node = {
    role,
    dueMs: null as number | null,
    timeMs: 1000,
    applied: 5,
    inFlight: 0,
    refusal: null as string | null,
    hasReserve: false,
    machine: {} as { makesRoom?: () => boolean },
    proposed: 0,
    woken: 0,
  };
  const parts = {
    core: {
      get role() {
        return node.role;
      },
      termCommitted: true,
      transferring: false,
    },
    state: {
      machine: node.machine,
      get dueMs() {
        return node.dueMs;
      },
      get appliedIndex() {
        return node.applied;
      },
    },
    clock: { read: () => node.timeMs },
    pipeline: {
      proposals: {
        get inFlight() {
          return node.inFlight;
        },
      },
      batcher: { queuedBytes: 0 },
      proposeEmpty: () => node.applied + ++node.proposed,
    },
    quiescence: { end: () => node.woken++ },
    space: {
      get hasReserve() {
        return node.hasReserve;
      },
      get refusal() {
        return node.refusal;
      },
    },
    electionTimeoutMs: PATIENCE_MS,
  };
  return { node, timer: new MachineTimer(parts as unknown as MachineTimerDeps) };
}

t.test('a leader proposes one entry when the machine is due', (t) => {
  const { node, timer } = rig('leader');
  timer.turn();
  t.equal(timer.nextTurnMs(50), Infinity, 'nothing is due');
  node.dueMs = 1010;
  timer.turn();
  t.equal(node.proposed, 0);
  t.equal(timer.nextTurnMs(50), 60, 'the turn comes in time, on the clock of the node');
  node.timeMs = 1010;
  t.equal(timer.nextTurnMs(60), 60);
  timer.turn();
  timer.turn();
  t.equal(node.proposed, 1, 'not again before it is applied');
  node.applied++;
  timer.turn();
  t.equal(node.proposed, 2, 'there is more to do');
  t.end();
});

t.test('things expire on a nearly full disk if clients can renew them', (t) => {
  const { node, timer } = rig('leader');
  Object.assign(node, { dueMs: 1000, refusal: 'the disk is nearly full', hasReserve: true });
  timer.turn();
  t.equal(node.proposed, 0, 'a machine without makesRoom takes no renewals');
  node.machine.makesRoom = () => true;
  timer.turn();
  t.equal(node.proposed, 1);
  t.end();
});

t.test('a leader waits for commands in flight, and for space on the disk', (t) => {
  const { node, timer } = rig('leader');
  node.dueMs = 1000;
  node.inFlight = 1;
  timer.turn();
  node.inFlight = 0;
  node.refusal = 'the disk is nearly full';
  timer.turn();
  t.equal(node.proposed, 0);
  t.equal(timer.nextTurnMs(50), Infinity);
  t.end();
});

t.test('a follower asks a silent leader once if the entry does not come', (t) => {
  const { node, timer } = rig('follower');
  node.dueMs = 1000;
  timer.turn();
  t.equal(node.woken, 0);
  t.equal(timer.nextTurnMs(50), 50 + PATIENCE_MS);
  node.timeMs += PATIENCE_MS;
  timer.turn();
  timer.turn();
  t.equal(node.woken, 1);
  t.equal(timer.nextTurnMs(150), Infinity);
  t.equal(node.proposed, 0);
  t.end();
});
