import t from 'tap';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../protocol/machines/stacks.ts';
import type { NodeId, Role } from '../../../lib/core/types.ts';
import { Health, type HealthParts } from '../../../lib/node/guards/health.ts';
import { Caller } from '../support/caller.ts';
import { NodeCluster } from '../support/node-cluster.ts';

t.test('a leader with a blocked disk transfers leadership, and does not campaign again', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.leader();
  await cluster.meet();
  cluster.gate(leader.id).stall();
  // Its followers' disks still commit this, so nothing else would depose it.
  const pushed = await new Caller(leader).command(StackOp.push, 's', 1);
  t.equal(pushed.status, Status.ok);
  await cluster.until('another leads', () =>
    cluster.nodes.some((n) => n.id !== leader.id && n.status().role === 'leader'),
  );
  t.ok(
    cluster.logs.some((l) => l.id === leader.id && /its disk does not answer/.test(l.message)),
    'and says why',
  );
  t.ok(leader.explain().findings.some((f) => f.code === 'DISK_STALLED' && f.severity === 'problem'));
  const next = cluster.nodes.find((n) => n.status().role === 'leader')!;
  t.same(await new Caller(next).command(StackOp.push, 's', 2), { status: Status.ok, value: 2 });

  const { term } = next.status();
  for (const node of cluster.nodes) if (node.id !== leader.id) await cluster.stop(node.id);
  await cluster.elapse(4);
  t.equal(leader.status().term, term, 'alone it does not campaign either');
  cluster.gate(leader.id).goOn();
  await cluster.until('its disk is well', () => leader.explain().findings.every((f) => f.topic !== 'disk'));
});

t.test('the last node of a cluster closes without a transfer and without waiting', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  const leader = await cluster.leader();
  await cluster.meet();
  for (const node of cluster.nodes) if (node.id !== leader.id) await cluster.stop(node.id);
  await cluster.until('the loss is seen', () => leader.status().peers.every((p) => !p.connected));
  // It leads on for a moment: whoever is gone may come back.
  if (leader.status().role === 'leader')
    await t.rejects(leader.transferLeadershipTo(), { code: 'UNREACHABLE' });
});

t.test('a leader with a slow disk keeps to its memory limit, even if others commit', async (t) => {
  const maxUncommittedBytes = 4 << 20;
  // Nobody is asked to take over meanwhile.
  const cluster = await NodeCluster.start(t, 3, { maxUncommittedBytes, electionTimeoutMs: 60_000 });
  const leader = await cluster.leader();
  await cluster.meet();
  cluster.gate(leader.id).stall();
  const caller = new Caller(leader);
  const value = new Uint8Array(1 << 20);
  let pushed = 0;
  while (!leader.saturated && pushed < 40) {
    const { status } = await caller.command(StackOp.push, 's', value);
    t.equal(status, Status.ok);
    pushed++;
  }
  t.ok(leader.saturated && pushed < 12, `${pushed} MiB`);
  // Who leads no more has taken nothing in that waits for its disk.
  Object.defineProperty(leader.core, 'role', { configurable: true, value: 'follower' });
  t.notOk(leader.saturated);
  Reflect.deleteProperty(leader.core, 'role');
  const room = new Promise<void>((resolve) => {
    leader.onRoom(resolve);
  });
  cluster.gate(leader.id).goOn();
  await room;
  t.notOk(leader.saturated);
});

/** Node 1 of three with a clock of its own; an election timeout is 1,000 ms. */
class LoneHealth {
  nowMs = 0;
  role: Role = 'leader';
  readonly handedTo: NodeId[] = [];
  readonly live = new Set<NodeId>([2, 3]);
  readonly reports = new Map<NodeId, { unwell: boolean }>();
  readonly health: Health;

  constructor() {
    // Getters read what the test has set meanwhile.
    const roleOf = (): Role => this.role;
    this.health = new Health({
      core: {
        get role() {
          return roleOf();
        },
        transferring: false,
        commitIndex: 1,
        config: { voters: [1, 2, 3] },
        progressOf: (id: NodeId) => ({ match: id }),
        transfer: (id: NodeId) => this.handedTo.push(id),
      },
      options: {
        id: 1,
        priority: 0,
        electionTimeoutMs: 1_000,
        runtime: { now: () => this.nowMs },
        logger: { warn: () => undefined, info: () => undefined },
      },
      registry: { factsOf: () => undefined },
      reports: { of: (id: NodeId) => this.reports.get(id) },
      liveness: { canVote: (id: NodeId) => this.live.has(id) },
      hibernation: { knowsIfLive: () => true },
    } as unknown as HealthParts);
  }

  /** Seconds go by; in a slow one the process stands still for half of it. */
  pass(seconds: number, slow: boolean): void {
    for (let i = 0; i < 4 * seconds; i++) {
      this.nowMs += 250;
      if (slow && i % 4 === 0) this.health.stalled(500);
      this.health.check(this.nowMs);
    }
  }
}

t.test('a leader that keeps stalling transfers leadership to a node that has long been well', async (t) => {
  const node = new LoneHealth();
  node.reports.set(2, { unwell: false }).set(3, { unwell: true });
  node.pass(60, false);
  t.strictSame(node.handedTo, []);
  node.pass(5, true);
  t.strictSame(node.handedTo, [2]);
});

t.test('a new leader does not transfer leadership at once, or to a node that has just started', async (t) => {
  const node = new LoneHealth();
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
  const node = new LoneHealth();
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
