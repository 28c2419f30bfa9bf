// @shares-process
import t from '../../support/tap.ts';
import type { NodeId, Role } from '../../../lib/core/types.ts';
import { Health, type HealthDeps } from '../../../lib/node/1-sensors/health/health.ts';
import { HandOver, type HandOverDeps } from '../../../lib/node/5-leadership/hand-over.ts';
import { Successors, type SuccessorsDeps } from '../../../lib/node/5-leadership/successors.ts';

/** Node 1 of three with a clock of its own; an election timeout is 1,000 ms. */
class LoneNode {
  nowMs = 0;
  role: Role = 'leader';
  readonly handedTo: NodeId[] = [];
  readonly live = new Set<NodeId>([2, 3]);
  readonly reports = new Map<NodeId, { unwell: boolean; low?: boolean; freeBytes?: number }>();
  readonly priorities = new Map<NodeId, number>();
  readonly failedLinks = new Set<NodeId>();
  readonly withoutState = new Set<NodeId>();
  readonly holds = {
    stopsLeading: false,
    betterLeaders: [] as NodeId[],
    isPeerBlocked: (id: NodeId): boolean => (this.heldUp.get(id)?.index ?? 0) !== 0,
  };
  readonly backlogs = new Map<NodeId, number>();
  readonly space = { low: false };
  readonly heldUp = new Map<NodeId, { index: number }>();
  readonly handOver: HandOver;
  readonly health: Health;

  constructor() {
    // Getters read what the test has set meanwhile.
    const roleOf = (): Role => this.role;
    const parts = {
      core: {
        get role() {
          return roleOf();
        },
        transferring: false,
        commitIndex: 1,
        config: { voters: [1, 2, 3], outgoing: [] },
        progressOf: (id: NodeId) => ({
          match: id,
          state: 'replicate',
          inflightBytes: 0,
          lastActiveMs: this.nowMs,
        }),
        transfer: (id: NodeId) => this.handedTo.push(id),
      },
      options: {
        id: 1,
        priority: 0,
        electionTimeoutMs: 1_000,
        runtime: { now: () => this.nowMs },
        logger: { warn: () => undefined, info: () => undefined },
      },
      registry: { factsOf: (id: NodeId) => ({ priority: this.priorities.get(id) }) },
      reports: {
        hasState: (id: NodeId) => !this.withoutState.has(id),
        of: (id: NodeId) => (this.reports.has(id) ? { low: false, ...this.reports.get(id) } : undefined),
      },
      liveness: {
        isLive: (id: NodeId) => this.live.has(id),
        canVote: (id: NodeId) => id === 1 || this.live.has(id),
      },
      laggards: { isLate: () => false },
      quiescence: { knowsIfLive: () => true },
      space: this.space,
      backlog: { ms: 0, usualMsFor: () => 0 },
      peerBacklogs: { of: (id: NodeId) => this.backlogs.get(id) ?? 0 },
      holds: this.holds,
      reachProbe: { startedMs: -Infinity, start: () => undefined, hasReached: () => true },
      links: {
        hasFailed: (id: NodeId) => this.failedLinks.has(id),
        isUnreliable: () => false,
        isSurveying: () => false,
        isTransferringTo: () => false,
        surveyedPeersOf: () => [],
      },
    };
    this.health = new Health(parts as unknown as HealthDeps);
    this.handOver = new HandOver({
      ...parts,
      successors: new Successors(parts as unknown as SuccessorsDeps),
      health: this.health,
    } as unknown as HandOverDeps);
  }

  /** Seconds go by; in a slow one the process stands still for half of it. */
  pass(seconds: number, slow: boolean): void {
    for (let i = 0; i < 4 * seconds; i++) {
      this.nowMs += 250;
      if (slow && i % 4 === 0) this.health.stalled(500);
      this.health.check(this.nowMs);
      this.handOver.turn(this.nowMs);
    }
  }
}

t.test('a leader that keeps stalling transfers leadership to a node that has long been well', async (t) => {
  const node = new LoneNode();
  node.reports.set(2, { unwell: false }).set(3, { unwell: true });
  node.pass(60, false);
  t.strictSame(node.handedTo, []);
  node.pass(5, true);
  t.strictSame(node.handedTo, [2]);
});

t.test('a new leader does not transfer leadership at once, or to a node that has just started', async (t) => {
  const node = new LoneNode();
  node.role = 'follower';
  node.reports.set(2, { unwell: false });
  node.pass(60, true);
  node.role = 'leader';
  node.pass(9, true);
  t.strictSame(node.handedTo, [], 'it has led for less than ten election timeouts');
  node.live.delete(2);
  node.pass(1, true);
  node.live.add(2);
  node.pass(9, true);
  t.strictSame(node.handedTo, [], 'node 2 was away, and node 3 has said nothing of itself');
  node.pass(3, true);
  t.strictSame(node.handedTo, [2]);
});

t.test('if all nodes are slow, leadership soon stays where it is', async (t) => {
  const node = new LoneNode();
  // Followers notice less: they seem to be well.
  node.reports.set(2, { unwell: false }).set(3, { unwell: false });
  node.pass(30, false);
  for (let i = 0; i < 60; i++) {
    node.role = 'leader';
    node.pass(15, true);
    node.role = 'follower';
    node.pass(15, true);
  }
  t.ok(node.handedTo.length < 5, `${node.handedTo.length} times in half an hour`);
});

t.test('a node with a nearly full disk does not get the leadership that it would give back', async (t) => {
  const node = new LoneNode();
  node.priorities.set(2, 10);
  node.reports.set(2, { unwell: false, low: true });
  node.pass(60, false);
  t.strictSame(node.handedTo, [], 'not for its priority');
  node.pass(60, true);
  t.strictSame(node.handedTo, [], 'nor from a leader that stalls');
  node.pass(20, false);
  node.reports.set(2, { unwell: false, low: false });
  node.pass(1, false);
  t.strictSame(node.handedTo, [2]);
});

t.test('a voter that is behind is the last choice, and gets nothing for its priority', async (t) => {
  const node = new LoneNode();
  node.reports.set(2, { unwell: false, freeBytes: 1e9 }).set(3, { unwell: false, freeBytes: 2e9 });
  node.priorities.set(3, 10);
  node.backlogs.set(3, 5000);
  node.pass(60, false);
  t.strictSame(node.handedTo, []);
  node.space.low = true;
  node.pass(1, false);
  t.strictSame(node.handedTo, [2]);
  node.live.delete(2);
  node.pass(2, false);
  t.strictSame(node.handedTo, [2, 3]);
});

t.test('a leader without space chooses the node with most of it that can take over', async (t) => {
  const node = new LoneNode();
  node.reports.set(2, { unwell: false, freeBytes: 1e9 }).set(3, { unwell: false, freeBytes: 2e9 });
  node.space.low = true;
  node.pass(1, false);
  t.strictSame(node.handedTo, [3]);
  node.failedLinks.add(3);
  node.pass(2, false);
  t.strictSame(node.handedTo, [3, 2]);
  node.heldUp.set(2, { index: 7 });
  node.pass(4, false);
  t.strictSame(node.handedTo, [3, 2], 'not one that a repair holds up');
});

t.test(
  'a hold names the successors, unless the leader must hand over to any voter with a state',
  async (t) => {
    const node = new LoneNode();
    node.holds.betterLeaders = [2];
    node.pass(1, false);
    node.holds.stopsLeading = true;
    node.pass(1, false);
    t.strictSame(node.handedTo, [2, 3]);
    node.withoutState.add(2).add(3);
    node.pass(5, false);
    t.strictSame(node.handedTo, [2, 3]);
  },
);
