// @shares-process
// Pops behind slow transfers: those of a server, which reads its node's state, and those of the library, which asks with pings.
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { runOperation } from '../../../lib/operations/run-operation.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { Deployment } from '../pairs/deployment.ts';
import { LinkRun } from './link-run.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const LARGE = new Uint8Array(1_800_000).fill(7);
/** One copy of the large value takes 12 s, which is more than twice the timeout. */
const NARROW = { bytesPerMs: 150 };
const TIMEOUT_MS = 5000;

/** Returns a function that runs an operation on the stack `s` at `node`. */
async function callerAt(
  run: LinkRun,
  node: SimNode,
): Promise<(operation: Operation, fields?: Fields) => ReturnType<typeof runOperation>> {
  const client = run.clientOf(node, TIMEOUT_MS);
  await run.finish(client.stack('session').push(1));
  const call = { timeoutMs: TIMEOUT_MS, isAnswerDelayed: () => node.raft![INTERNALS].isAwaitingTransfer };
  return (operation, fields) => runOperation(client, { operation, fields: { name: 's', ...fields } }, call);
}

t.test('a follower waits for popped values while they arrive', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const follower = run.followers[0]!;
  const call = await callerAt(run, follower);
  await run.finish(run.clientOf(run.leader).stack('s').pushMany(['moved', 'small', LARGE]));
  await run.simulation.run(1000);
  t.notOk(follower.raft![INTERNALS].isAwaitingTransfer);
  run.impair([run.leader], [follower], NARROW);
  const results = await run.finish(
    Promise.all([call(Stacks.pop), call(Stacks.pop), call(Stacks.move, { to: 'other' })]),
  );
  const values = [LARGE, 'small', 'moved'].map(encodeValue);
  t.ok(results.every((result, i) => Buffer.compare(result!['value'] as Uint8Array, values[i]!) === 0));
  await run.simulation.run(3000);
  t.notOk(follower.raft![INTERNALS].isAwaitingTransfer);
});

t.test('a leader waits for the commit of a pop while the entries before it leave', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const call = await callerAt(run, run.leader);
  await run.finish(call(Stacks.push, { value: encodeValue('small') }));
  run.impair([run.leader], run.followers, NARROW);
  run.pushLarge(run.leader, LARGE.length);
  await run.simulation.run(100);
  const result = await run.finish(call(Stacks.pop));
  t.strictSame([...(result!['value'] as Uint8Array)], [...encodeValue('small')]);
});

t.test(
  'a leader waits for a slow follower if the other one is connected, but acknowledges nothing',
  async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes: 3 });
    const call = await callerAt(run, run.leader);
    await run.finish(call(Stacks.push, { value: encodeValue('small') }));
    run.impair([run.leader], [run.followers[0]!], NARROW);
    run.simulation.slowDisks.set(run.followers[1]!.id, 600_000);
    run.pushLarge(run.leader, LARGE.length);
    await run.simulation.run(100);
    const result = await run.finish(call(Stacks.pop));
    t.strictSame([...(result!['value'] as Uint8Array)], [...encodeValue('small')]);
  },
);

for (const role of ['follower', 'leader'])
  t.test(`at a ${role}, a pop times out when the transfer stops`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes: 3 });
    const { simulation, leader, followers } = run;
    const call = await callerAt(run, role === 'leader' ? leader : followers[0]!);
    run.impair([leader], followers, NARROW);
    run.pushLarge(leader, LARGE.length);
    await simulation.run(100);
    let failure: unknown;
    call(Stacks.pop).catch((error: unknown) => (failure = error));
    await simulation.run(TIMEOUT_MS + 2000);
    t.equal(failure, undefined);
    run.impair(simulation.nodes, simulation.nodes, { lossRate: 1 });
    // A pop that is sent again gets its timeout once more.
    await simulation.run(TIMEOUT_MS + 3000);
    t.match(failure, { code: 'TIMEOUT', outcome: 'unknown' });
  });

/** Puts 'small' on the stack `s`, and lets a follower fall 12 s behind. */
async function slowFollower(): Promise<{ run: LinkRun; remote: Client }> {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const follower = run.followers[0]!;
  const remote = run.clientOf(follower);
  await run.finish(remote.stack('s').push('small'));
  await run.simulation.run(1000);
  run.impair([run.leader], [follower], NARROW);
  run.pushLarge(run.leader, LARGE.length);
  await run.simulation.run(100);
  return { run, remote };
}

t.test("the library's pop waits at a follower that is behind, also beside other answers", async (t) => {
  const { run, remote } = await slowFollower();
  const popped = remote.stack('s').pop();
  const sinceMs = run.simulation.nowMs;
  // These keep the connection from falling silent.
  while (run.simulation.nowMs < sinceMs + TIMEOUT_MS + 1000) {
    await run.finish(remote.status());
    await run.simulation.run(100);
  }
  t.equal(await run.finish(popped), 'small');
});

t.test('there, a push and a pop with its own timeout end in time', async (t) => {
  const { run, remote } = await slowFollower();
  const failures: unknown[] = [];
  for (const call of [remote.stack('s').pop({ timeoutMs: TIMEOUT_MS }), remote.stack('other').push(1)])
    call.catch((error: unknown) => failures.push(error));
  await run.simulation.run(TIMEOUT_MS + 500);
  t.match(failures, [{ code: 'TIMEOUT' }, { code: 'TIMEOUT' }]);
});

t.test("the library's pop times out when the transfer stops", async (t) => {
  const { run, remote } = await slowFollower();
  const failures: unknown[] = [];
  remote
    .stack('s')
    .pop()
    .catch((error: unknown) => failures.push(error));
  await run.simulation.run(TIMEOUT_MS + 2000);
  t.strictSame(failures, []);
  run.impair(run.simulation.nodes, run.simulation.nodes, { lossRate: 1 });
  await run.simulation.run(TIMEOUT_MS + 3000);
  t.match(failures, [{ code: 'TIMEOUT', outcome: 'unknown' }]);
});

t.test('a client in the process of a follower that is behind waits for its popped value', async (t) => {
  const deployment = new Deployment({ seed: 1 });
  await deployment.run(async () => {
    const leader = await deployment.ready();
    const follower = deployment.nodes.find((node) => node !== leader)!;
    const value = await deployment.inNode(follower, async (node) => {
      const stack = Client.local(node).stack('s');
      await stack.push('small');
      const affects = (from: number, to: number): boolean => from === leader.id && to === follower.id;
      deployment.simulation.network.faults.add({ ...NARROW, affects });
      await deployment.inNode(leader, (other) => Client.local(other).stack('ballast').push(LARGE));
      await sleep(100);
      return stack.pop();
    });
    t.equal(value, 'small');
  });
});
