// @shares-process
// A pop that asks its node about slow transfers, as those of Redis clients do.
import t from '../../support/tap.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { runOperation } from '../../../lib/operations/run-operation.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { LinkRun } from './link-run.ts';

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
  const call = { timeoutMs: TIMEOUT_MS, isAnswerDelayed: () => node.raft!.isAwaitingTransfer };
  return (operation, fields) => runOperation(client, { operation, fields: { name: 's', ...fields } }, call);
}

t.test('a follower waits for popped values while they arrive', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const follower = run.followers[0]!;
  const call = await callerAt(run, follower);
  await run.finish(run.clientOf(run.leader).stack('s').pushMany(['moved', 'small', LARGE]));
  await run.simulation.run(1000);
  t.notOk(follower.raft!.isAwaitingTransfer);
  run.impair([run.leader], [follower], NARROW);
  const results = await run.finish(
    Promise.all([call(Stacks.pop), call(Stacks.pop), call(Stacks.move, { to: 'other' })]),
  );
  const values = [LARGE, 'small', 'moved'].map(encodeValue);
  t.ok(results.every((result, i) => Buffer.compare(result!['value'] as Uint8Array, values[i]!) === 0));
  await run.simulation.run(3000);
  t.notOk(follower.raft!.isAwaitingTransfer);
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
