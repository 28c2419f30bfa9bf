// @shares-process
// A replica that the cluster has removed joins again as a new node, and brings its changes of CRDTs along.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t, { type Test } from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { until } from '../../../support/until.ts';
import { MergedCaller } from './support/merged-caller.ts';

t.jobs = 2;

/** One voter, and a learner that is down now, after it has added 42 while it was alone. */
async function start(t: Test, addedBefore: number) {
  const root = mkdtempSync(path.join(tmpdir(), 'cordwood-inheritance-'));
  const addresses = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const nodes: RaftNode[] = [];
  t.teardown(async () => {
    await Promise.all(nodes.map((node) => node.close({ transfer: false })));
    rmSync(root, { recursive: true });
  });
  const up = async (i: number): Promise<RaftNode> => {
    const own = { peerAddress: addresses[i]!, dataDir: path.join(root, `disk${i}`) };
    const node = await RaftNode.start({
      autopilot: true,
      cluster: [addresses[0]!],
      electionTimeoutMs: 400,
      ...own,
    });
    nodes.push(node);
    return node;
  };
  const first = await up(0);
  const learner = await up(1);
  await learner.ready({ timeoutMs: 60_000 });
  if (addedBefore > 0) await new MergedCaller(learner).add('likes', addedBefore);
  await untilCount(first, addedBefore);
  await first.close({ transfer: false });
  await new MergedCaller(learner).add('likes', 42);
  await learner.close({ transfer: false });
  const voter = await up(0);
  const remove = async (force: boolean): Promise<void> => {
    const client = Client.local(voter);
    await client.admin.remove(learner.id, { force });
  };
  return { voter, remove, restart: () => up(1) };
}

async function untilCount(node: RaftNode, likes: number): Promise<void> {
  const client = Client.local(node);
  await until(`${likes} likes`, async () => (await client.merged.counter('likes').get()) === likes);
}

t.test('the first change of a cluster survives the removal of the only node that has it', async (t) => {
  const { voter, remove, restart } = await start(t, 0);
  await remove(false);
  const successor = await restart();
  t.equal(successor.id, 3);
  await untilCount(voter, 42);
  await successor.close();
  await new MergedCaller(voter).add('likes', 1);
  await untilCount(await restart(), 43);
  t.equal(await new MergedCaller(voter).count('likes'), 43, 'nothing is counted twice');
});

t.test('what a forced removal has given up stays away, so that the nodes agree', async (t) => {
  const { voter, remove, restart } = await start(t, 1);
  await t.rejects(remove(false), { code: 'UNREACHABLE' });
  await remove(true);
  const successor = await restart();
  await untilCount(successor, 1);
  await new MergedCaller(voter).add('likes', 1);
  await untilCount(successor, 2);
  await until('the nodes to agree', () => voter.merged()!.peers[0]?.standing === 'equal');
  t.equal(await new MergedCaller(successor).count('likes'), 2);
});
