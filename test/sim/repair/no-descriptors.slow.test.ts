// @shares-process
// A lack of file descriptors says nothing about a file, however long it lasts.
import t, { type Test } from '../../support/tap.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { codeOf, DamagedCluster, keyOf } from '../support/damaged-cluster.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const VALUES = 20;
/** Several times as long as a read may fail before its page counts as lost. */
const SHORTAGE_MS = 8000;

/** Reads fail too, as if the page thread had to open their files first. Returns a function that counts the failures. */
function failPageFiles(node: SimNode, code: string, operations = ['open', 'read']): () => number {
  let failures = 0;
  node.storage.disk.onCall = ({ operation, path }) => {
    if (!path.endsWith('.pages') || !operations.includes(operation)) return undefined;
    failures++;
    throw systemError(code, `${code}: injected, ${operation} '${path}'`);
  };
  return () => failures;
}

/** Calls `begin` during a long shortage on the leader, and resolves to its result. */
async function outlast<T>(t: Test, cluster: DamagedCluster, begin: () => Promise<T>): Promise<T> {
  const { leader, nodes, simulation } = cluster;
  const damaged: number[] = [];
  leader.raft![INTERNALS].state.pager.onDamage = (file) => void damaged.push(file);
  const failures = failPageFiles(leader, 'EMFILE');
  const call = begin();
  void codeOf(call);
  await simulation.run(SHORTAGE_MS);
  leader.storage.disk.onCall = null;
  t.ok(failures() > 0, 'the node needed a descriptor');
  t.strictSame(damaged, [], 'no damage during the shortage');
  const result = await cluster.one(call);
  t.strictSame(await cluster.unread(VALUES), []);
  await cluster.verify();
  t.strictSame([damaged, cluster.count('starts')], [[], nodes.length], 'no damage or restart afterwards');
  return result;
}

const withValues = (nodes: number): Promise<DamagedCluster> => new DamagedCluster(nodes).withValues(VALUES);

t.test('a query waits, and its value is not called lost', async (t) => {
  const cluster = await withValues(1);
  t.strictSame(await outlast(t, cluster, () => cluster.unread(VALUES)), []);
});

t.test('a command waits', async (t) => {
  const cluster = await withValues(1);
  await outlast(t, cluster, () => cluster.client.map('v').put(keyOf(2), valueOf(2)));
});

t.test('the cleaner waits', async (t) => {
  const cluster = await withValues(1);
  t.match(await outlast(t, cluster, () => cluster.client.admin.vacuum()), { done: true });
});

for (const kind of ['query', 'command'])
  t.test(`another node serves a ${kind} meanwhile`, async (t) => {
    const cluster = await withValues(3);
    const { client, simulation } = cluster;
    const endMs = simulation.nowMs + SHORTAGE_MS;
    const answeredMs = await outlast(t, cluster, async () => {
      await (kind === 'query' ? client.map('v').get(keyOf(2)) : client.map('v').put(keyOf(2), valueOf(2)));
      return simulation.nowMs;
    });
    t.ok(answeredMs < endMs);
  });

for (const [code, operation, isDamaged] of [
  ['EMFILE', 'open', false],
  ['ENFILE', 'open', false],
  ['EIO', 'datasync', true],
] as const)
  t.test(`a snapshot's ${operation} fails with ${code}`, async (t) => {
    const cluster = await withValues(1);
    const { leader, simulation } = cluster;
    await cluster.put(5);
    let isMarked = false;
    leader.raft![INTERNALS].state.pager.onDamage = () => void (isMarked = true);
    const failures = failPageFiles(leader, code, [operation]);
    const fail = leader.storage.disk.onCall!;
    leader.storage.disk.onCall = (call) => (leader.storage.step === 'snapshot' ? fail(call) : undefined);
    leader.run(() => leader.raft!.snapshot());
    await simulation.run(1000);
    t.strictSame([failures() > 0, isMarked], [true, isDamaged]);
  });

t.test('a bad sector behind the shortage still counts as damage, after the usual time', async (t) => {
  const { client, leader, simulation } = await withValues(1);
  let isMarked = false;
  leader.raft![INTERNALS].state.pager.onDamage = () => void (isMarked = true);
  failPageFiles(leader, 'EMFILE');
  void codeOf(client.map('v').get(keyOf(2)));
  await simulation.run(SHORTAGE_MS);
  failPageFiles(leader, 'EIO', ['read']);
  await simulation.run(200);
  t.notOk(isMarked);
  await simulation.run(1000);
  t.ok(isMarked);
});
