// @shares-process
import t from '../../../support/tap.ts';
import { Topics } from '../../../../lib/machine/topics.ts';
import { defineMachine } from '../../../../lib/machine/index.ts';
import type { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import { ClockGuard } from '../../../../lib/node/4-serve-requests/reads/clock-guard.ts';
import { Replies } from '../../../../lib/node/0-base/loop/replies.ts';
import {
  PendingReads,
  type PendingReadsDeps,
} from '../../../../lib/node/4-serve-requests/reads/pending-reads.ts';
import { ReadLevels, type ReadLevelsDeps } from '../../../../lib/node/4-serve-requests/reads/read-levels.ts';
import {
  type WaitingDeps,
  WaitingQueries,
} from '../../../../lib/node/4-serve-requests/reads/waiting-queries.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../../protocol/client/client-codec.ts';
import { encodeBoundedQuery } from '../../../protocol/support/request-frames.ts';
import { ReadLevel, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { type Answer, Caller } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { ManualRuntime } from '../../support/snapshot-rig.ts';

/** A node drops its lease and its bound when its monotonic clock falls behind the wall clock. */
const REAL_TIME = { runtime: systemRuntime };

function bounded(caller: Caller, maxStalenessMs: number): Promise<Answer> {
  return caller.send((out, id) => {
    encodeBoundedQuery(out, id, maxStalenessMs, encodeValue([StackOp.size, 's']));
  });
}

t.test('lease reads are answered without a round trip while the lease holds', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...REAL_TIME, leaseReads: true });
  const leader = await cluster.settled();
  await cluster.meet();
  const caller = new Caller(leader);
  await caller.command(StackOp.push, 's', 1);
  let answered = false;
  // Asked again and again: within a heartbeat or two of the leader's beginning it holds a lease.
  await cluster.until('a read is answered at once', () => {
    let now = false;
    void caller.queryAt(ReadLevel.lease, StackOp.size, 's').then((a) => {
      t.strictSame(a, { status: Status.ok, value: 1 });
    });
    caller.flush();
    now = caller.out.position === 0 && caller.waiting === 0;
    answered ||= now;
    return now;
  });
  t.ok(answered);
  const follower = cluster.nodes.find((n) => n.id !== leader.id)!;
  t.strictSame(
    await new Caller(follower).queryAt(ReadLevel.lease, StackOp.size, 's'),
    { status: Status.ok, value: 1 },
    'a follower asks the leader',
  );
});

t.test('without `leaseReads`, a lease read asks a quorum', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...REAL_TIME });
  const leader = await cluster.settled();
  const caller = new Caller(leader);
  await caller.command(StackOp.push, 's', 1);
  await cluster.elapse(1);
  const answer = caller.queryAt(ReadLevel.lease, StackOp.size, 's');
  caller.flush();
  t.equal(caller.waiting, 1, 'not answered at once');
  t.strictSame(await answer, { status: Status.ok, value: 1 });
});

t.test('a leader without contact to its followers answers no lease reads', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...REAL_TIME, leaseReads: true });
  const leader = await cluster.settled();
  const caller = new Caller(leader);
  await caller.command(StackOp.push, 's', 1);
  for (const node of cluster.nodes)
    if (node.id !== leader.id) await cluster.stop(node.id, { transfer: false });
  await cluster.elapse(1);
  const { status } = await caller.queryAt(ReadLevel.lease, StackOp.size, 's');
  t.equal(status, Status.noLeader);
});

t.test('bounded reads are never older than allowed', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...REAL_TIME });
  const leader = await cluster.settled();
  const follower = cluster.nodes.find((n) => n.id !== leader.id)!;
  const caller = new Caller(follower);
  t.strictSame(await new Caller(leader).command(StackOp.push, 's', 1), { status: Status.ok, value: 1 });
  t.strictSame(await bounded(caller, 60_000), { status: Status.ok, value: 1 }, 'the first one asks');
  const again = bounded(caller, 60_000);
  caller.flush();
  t.equal(caller.waiting, 0, 'the next ones need not');
  t.strictSame(await again, { status: Status.ok, value: 1 });

  for (const node of cluster.nodes)
    if (node.id !== follower.id) await cluster.stop(node.id, { transfer: false });
  await cluster.until('the leader is gone', () => follower.status().leader === null);
  t.strictSame(await bounded(caller, 60_000), { status: Status.ok, value: 1 }, 'old enough for that');
  await cluster.elapse(1);
  t.equal((await bounded(caller, 50)).status, Status.noLeader, 'not fresh enough for this');
  t.strictSame(await caller.queryAt(ReadLevel.local, StackOp.size, 's'), { status: Status.ok, value: 1 });
});

/** A leader whose lease ends at 100 ms, and whose state takes `readMs` to be read. */
function leaderWithLease(commitIndex: number, readMs: number) {
  const runtime = new ManualRuntime();
  const parts = {
    options: { runtime, electionTimeoutMs: 1000, leaseReads: true },
    core: {
      role: 'leader',
      installing: false,
      commitIndex,
      termCommitted: true,
      leaseUntil: () => 100,
      clock() {},
      dropLease() {},
    },
    replies: new Replies(1),
    runtime,
    state: {
      appliedIndex: 5,
      pager: { reads: 0, files: null },
      views: { provisional: { term: 0, isTaken: false } },
      query: (_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter) => {
        runtime.advance(readMs);
        out.u32(0);
      },
    },
    holds: { stopsReads: false },
    registry: { factsOf: () => undefined },
  } as unknown as ReadLevelsDeps & PendingReadsDeps;
  const reads = new PendingReads(parts);
  const levels = new ReadLevels({ ...parts, reads });
  const serve = (encode: (frame: ByteWriter) => void): boolean => {
    const frame = new ByteWriter();
    encode(frame);
    const out = new ByteWriter();
    const isServed = levels.tryServe(frame.buffer, 0, frame.position, { out, flush: () => undefined });
    t.equal(out.position > 0, isServed);
    return isServed;
  };
  const nothing = new Uint8Array(0);
  return {
    runtime,
    /** Begins a linearizable read. The returned function lets the leader confirm it. */
    ask: (): (() => void) => {
      const frame = new ByteWriter();
      encodeQuery(frame, 1, ReadLevel.linearizable, nothing);
      const sink = { out: new ByteWriter(), flush: () => undefined };
      reads.add(frame.buffer, 0, frame.position, sink, { now: runtime.now() });
      const token = reads.ask();
      return () => reads.confirmed(token, 5);
    },
    apply: () => reads.serve(parts.state, 5),
    lease: () =>
      serve((frame) => {
        encodeQuery(frame, 1, ReadLevel.lease, nothing);
      }),
    bounded: (maxStalenessMs: number) =>
      serve((frame) => {
        encodeBoundedQuery(frame, 1, maxStalenessMs, nothing);
      }),
  };
}

t.test('a lease must last until the state is read, with all committed entries', async (t) => {
  t.ok(leaderWithLease(5, 0).lease());
  t.notOk(leaderWithLease(5, 200).lease(), 'the process stood still meanwhile');
  t.notOk(
    leaderWithLease(6, 0).lease(),
    'a new leader has not applied what was acknowledged by the last one',
  );
});

t.test('the age of a bounded read counts from the request to the leader', async (t) => {
  const { runtime, ask, apply, bounded } = leaderWithLease(5, 0);
  const confirm = ask();
  runtime.advance(500);
  confirm();
  t.notOk(bounded(1000), 'not applied yet');
  apply();
  t.notOk(bounded(499));
  t.ok(bounded(500));
});

t.test('a read index from before the machine slept makes no bounded read fresh', async (t) => {
  const { runtime, ask, apply, bounded } = leaderWithLease(5, 0);
  const confirm = ask();
  runtime.wallNow = () => runtime.now() + 3_600_000;
  t.notOk(bounded(1000));
  confirm();
  apply();
  t.notOk(bounded(1000));
  runtime.advance(1);
  ask()();
  apply();
  t.ok(bounded(1000));
});

t.test('clocks that drift apart are noticed, however small the steps', async (t) => {
  let now = 0;
  let skew = 1_000_000;
  const runtime = { ...systemRuntime, now: () => now, wallNow: () => now + skew };
  const guard = new ClockGuard(runtime, 25, 1000);
  for (let i = 0; i < 50; i++) t.ok(guard.check((now += 40)), 'the same speed');
  skew += 26;
  t.notOk(guard.check((now += 1)), 'a suspension');
  t.ok(guard.check((now += 1)));
  skew -= 26;
  t.notOk(guard.check((now += 1)), 'a step back');
  now += 1000;
  t.ok(guard.check(now));
  let sound = true;
  for (let i = 0; i < 10 && sound; i++) {
    skew += 5;
    sound = guard.check((now += 10));
  }
  t.notOk(sound, 'many small ones');
});

t.test('a waiting query asks for no turn while a snapshot is installed', async (t) => {
  const core = { leader: 1, installing: false };
  const state = {
    waitMs: () => 100,
    revision: 1,
    topics: new Topics(),
    topicOf: () => null,
  } as unknown as ReplicatedState;
  const waiting = new WaitingQueries({ core, state } as unknown as WaitingDeps);
  const frame = new ByteWriter(64);
  encodeQuery(frame, 1, ReadLevel.local, encodeValue([StackOp.size, 's']));
  const sink = { out: new ByteWriter(64), flush: () => undefined };
  t.ok(waiting.park(frame.buffer, 0, frame.position, sink, { now: 1000 }));
  core.installing = true;
  t.equal(waiting.nextTurnMs(), Infinity);
  core.installing = false;
  t.equal(waiting.nextTurnMs(), 1100);
});

t.test('a query is answered at once if the machine does not know how long it should wait', async (t) => {
  const machineOf = () =>
    defineMachine({
      name: 'news',
      collections: {},
      commands: {},
      queries: { next: (_state, _waitMs: number) => 'nothing' },
      waits: { next: (_state, waitMs) => waitMs },
    });
  const cluster = await NodeCluster.start(t, 1, { machineOf });
  const caller = new Caller(await cluster.leader());
  const notANumber = { valueOf: 1, toString: 1 };
  t.strictSame(await caller.queryAt(ReadLevel.local, 'next', notANumber), {
    status: Status.ok,
    value: 'nothing',
  });
});
