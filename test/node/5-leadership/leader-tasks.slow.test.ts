// @shares-process
import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { Client, type LeaderTaskContext, RaftNode } from '../../../lib/index.ts';
import { LeaderTasks } from '../../../lib/node/5-leadership/leader-tasks.ts';
import { RELEASE_0_3 } from '../../sim/pairs/releases.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { encodeCommand, frameFlags } from '../../../protocol/client/client-codec.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const PATIENT = { timeoutMs: PATIENCE_MS };

t.test('a task runs once in each term that its node leads, when the log is applied', async (t) => {
  const cluster = await SimulatedCluster.start();
  await cluster.run(100);
  const runs: (LeaderTaskContext & { readonly id: number })[] = [];
  const stops = cluster.nodes.map(({ raft }) =>
    raft!.whileLeader((context) => {
      t.equal(raft![INTERNALS].core.termAt(raft![INTERNALS].state.appliedIndex), context.term);
      runs.push({ ...context, id: raft!.id });
    }),
  );
  const first = cluster.leader!.raft!.id;
  const other = (first % 3) + 1;
  for (const next of [other, first]) {
    await cluster.run(100);
    await cluster.settle(cluster.leader!.raft!.transferLeadershipTo(next));
  }
  await cluster.run(1000);
  t.strictSame(
    runs.map(({ id, term, signal }) => [id, term - runs[0]!.term, signal.aborted]),
    [
      [first, 0, true],
      [other, 1, true],
      [first, 2, false],
    ],
  );
  for (const stop of stops) stop();
  t.ok(runs[2]!.signal.aborted);
  await cluster.settle(cluster.leader!.raft!.transferLeadershipTo(other));
  await cluster.run(1000);
  t.equal(runs.length, 3);
});

/** Submits a push as the local client of a task does. Returns the statuses of its answers so far. */
function submitFenced(node: Pick<RaftNode, 'submit'>, ifTerm: number | undefined, value: string): number[] {
  const [frame, out, statuses] = [new ByteWriter(), new ByteWriter(), [] as number[]];
  encodeCommand(frame, 1, 0, 0, 0, encodeValue([StackOp.push, 'log', value]));
  const flush = (): void => {
    statuses.push(frameFlags(out.buffer, 0));
    out.clear();
  };
  node.submit(frame.buffer, 0, frame.position, { out, flush, ifTerm });
  return statuses;
}

for (const hasOldMembers of [false, true])
  t.test(
    `commands that wait at a leader when it is deposed are refused${hasOldMembers ? ', among old members' : ''}`,
    async (t) => {
      const features = (): readonly string[] | undefined =>
        hasOldMembers ? RELEASE_0_3.features : undefined;
      const cluster = await SimulatedCluster.start({ features });
      await cluster.run(1000);
      const old = cluster.leader!.raft!;
      const { term } = old[INTERNALS].core;
      const early = submitFenced(old, term, 'early');
      await cluster.run(100);
      // During a transfer, the leader accepts commands, but proposes none.
      const transfer = old.transferLeadershipTo();
      while (!old[INTERNALS].core.transferring) await cluster.run(0.01);
      const answers = [submitFenced(old, term, 'fenced'), submitFenced(old, undefined, 'unfenced')];
      await cluster.settle(transfer);
      await cluster.run(1000);
      t.strictSame([early, ...answers], [[Status.ok], [Status.refused], [Status.ok]]);
      await cluster.settle(cluster.leader!.raft!.transferLeadershipTo(old.id));
      await cluster.run(100);
      const late = [submitFenced(old, undefined, 'unfenced'), submitFenced(old, term, 'late')];
      await cluster.run(100);
      t.strictSame(late, [[Status.ok], [Status.refused]], 'also when the node leads again');
      t.equal(await cluster.settle(cluster.defaultClient.stack('log').size()), 3);
    },
  );

for (const thread of [false, true])
  t.test(`with thread: ${thread}, a fenced client cannot write after its term`, async (t) => {
    const directory = testDir(t);
    const cluster = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const nodes = await Promise.all(
      [1, 2].map((id) =>
        RaftNode.start({ id, cluster, dataDir: `${directory}/${id}`, electionTimeoutMs: 3000, thread }),
      ),
    );
    t.teardown(() => Promise.all(nodes.map((node) => node.close({ transfer: false }))));
    const runs: (LeaderTaskContext & { readonly node: RaftNode })[] = [];
    for (const node of nodes) node.whileLeader((context) => runs.push({ ...context, node }));
    const { node, term, signal } = await until('a task', () => runs[0]);
    await using client = Client.local(node, { ifTerm: term, namespace: 'shop', ...PATIENT });
    await client.map('owners').put('door', 'first');
    await node.transferLeadershipTo(3 - node.id, PATIENT);
    const next = await until('the next task', () => signal.aborted && runs[1]);
    await using successor = Client.local(next.node, { ifTerm: next.term, namespace: 'shop', ...PATIENT });
    await successor.map('owners').put('door', 'second');
    await using fresh = Client.local(node, { ifTerm: term, ...PATIENT });
    for (const write of [
      () => client.map('owners').put('door', 'stale'),
      () => client.map('owners').put('door', 'stale', { idempotencyKey: 'key' }),
      () => client.queue('jobs').push('stale'),
      () => client.transaction((tx) => tx.map('owners').put('door', 'stale')),
      () => fresh.counter('visits').add(1),
    ])
      await write().then(
        () => t.fail('a stale command was applied'),
        (error: unknown) => t.match(error, { code: 'TERM_ENDED', outcome: 'not_applied' }),
      );
    t.equal(await client.map('owners').get('door'), 'second');
    t.throws(() => Client.local(node, { ifTerm: 0 }), { code: 'BAD_OPTION' });
    await t.rejects(Client.connect({ addresses: cluster, ifTerm: term } as never), { code: 'BAD_OPTION' });
    await next.node.close({ transfer: false });
    t.ok(next.signal.aborted, 'closing ends the task');
  });

t.test('a task that fails is restarted after a growing pause, until the term ends', async (t) => {
  const timers = new Map<() => void, number>();
  const tasks = new LeaderTasks({
    now: () => 0,
    timer: (delayMs, callback) => (timers.set(callback, delayMs), () => void timers.delete(callback)),
  });
  const [errors, signals, pauses]: [unknown[], AbortSignal[], number[]] = [[], [], []];
  const fail = ({ signal }: LeaderTaskContext): never => {
    throw new Error(`run ${signals.push(signal)}`);
  };
  tasks.add(fail, { onError: (error) => errors.push(error) });
  tasks.follow(7);
  for (let i = 0; i < 12; i++) {
    const [[run, pauseMs]] = [...timers] as [[() => void, number]];
    timers.delete(run);
    pauses.push(pauseMs);
    run();
    await setImmediate();
  }
  t.strictSame(pauses, [0, 100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000]);
  t.equal(errors.length, 12);
  t.ok(signals.every(({ aborted }) => aborted));
  tasks.follow(0);
  t.equal(timers.size, 0);
});
