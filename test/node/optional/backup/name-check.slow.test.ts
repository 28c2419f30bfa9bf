// A node neither restores from nor writes to the backup of a cluster with another name.
import { cpSync } from 'node:fs';
import t from '../../../support/tap.ts';
import { Client, type NodeOptions, RaftNode } from '../../../../lib/index.ts';
import { startServer } from '../../../../lib/server.ts';
import { silent } from '../../../../lib/util/logger.ts';
import { KEY, MemoryStore } from '../../../backup/support/memory-store.ts';
import { run } from '../../../bin/support/run-command.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';
import { until } from '../../../support/until.ts';

const REFUSAL = {
  code: 'WRONG_CLUSTER',
  message: /the clusterName "production", but this node has the clusterName "staging"/,
};
const cluster = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);

type Given = Pick<NodeOptions, 'backupTo' | 'formerClusterName'>;
const start = (dataDir: string, clusterName: string, given: Given = {}): Promise<RaftNode> =>
  RaftNode.start({
    id: 1,
    cluster,
    peerListen: '127.0.0.1:0',
    dataDir,
    clusterName,
    logger: silent,
    ...given,
  });

/** Resolves to the new size, once the value is in the backup. */
async function ship(node: RaftNode): Promise<number> {
  await using client = Client.local(node, { timeoutMs: 60_000 });
  const size = await client.stack('s').push('oak');
  const { commitIndex } = node.status();
  await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);
  return size;
}

const failureOf = (node: RaftNode): Promise<string> =>
  until('the finding', () => node.explain().findings.find(({ code }) => code === 'BACKUP_FAILING')?.message);

t.test('staging has the backup path of production', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  await using production = await start(`${dir}/production`, 'production', {
    backupTo: { store, restoreIfEmpty: true },
  });
  await ship(production);
  const ofStaging = new MemoryStore(store.objects);
  const writes: string[] = [];
  ofStaging.before = (method, name) => {
    if (!['list', 'get'].includes(method)) writes.push(name);
  };

  for (const more of [{ restoreIfEmpty: true }, {}])
    await t.rejects(start(`${dir}/staging`, 'staging', { backupTo: { store: ofStaging, ...more } }), REFUSAL);
  const staging = await start(`${dir}/staging`, 'staging', {
    backupTo: { store: ofStaging, waitForRestore: false },
  });
  t.match(await failureOf(staging), REFUSAL.message);
  await staging.close();
  await t.rejects(
    start(`${dir}/staging`, 'staging', { backupTo: { store: ofStaging, restoreIfEmpty: true } }),
    REFUSAL,
  );
  t.strictSame(writes, []);
  t.equal(await ship(production), 2);
});

t.test('the name is compared without the key', async (t) => {
  const dir = testDir(t);
  const store = new MemoryStore();
  await using production = await start(`${dir}/production`, 'production', { backupTo: { store, key: KEY } });
  await ship(production);
  await t.rejects(start(`${dir}/staging`, 'staging', { backupTo: { store } }), {
    code: 'WRONG_CLUSTER',
    message: /another clusterName/,
  });
});

t.test('a renamed cluster takes its backup along, but a renamed copy does not', async (t) => {
  const dir = testDir(t);
  const backupTo = { store: new MemoryStore() };
  const shipOnce = async (name: string, formerClusterName?: string): Promise<number> => {
    await using node = await start(`${dir}/data`, name, { backupTo, formerClusterName });
    return await ship(node);
  };
  await shipOnce('');
  await t.rejects(shipOnce('production'), { code: 'WRONG_CLUSTER', message: /has no clusterName, but/ });
  await shipOnce('production', '');
  t.equal(await shipOnce('production'), 3);
  await t.rejects(shipOnce(''), { code: 'WRONG_CLUSTER' });
  t.equal(new Set(backupTo.store.namesIn('names').map((name) => name.split('/')[1])).size, 1, 'one history');

  cpSync(`${dir}/data`, `${dir}/copy`, { recursive: true });
  // First the copy has all that the backup has, and then the original is ahead.
  for (const size of [4, 5]) {
    const copy = await start(`${dir}/copy`, 'staging', { backupTo, formerClusterName: 'production' });
    t.match(await failureOf(copy), /"production", but .* "staging", and its directory was copied/);
    await copy.close();
    t.equal(await shipOnce('production'), size);
  }
});

t.test('a node without a disk keeps its identity and its clients, also when it is renamed', async (t) => {
  const dir = testDir(t);
  const [port] = (await freePorts(1)) as [number];
  const backupTo = { store: new MemoryStore(), restoreIfEmpty: true };
  let client: Client | undefined;
  const identities = new Set<string | undefined>();
  for (const [i, [name, formerClusterName]] of [['a'], ['a'], ['b', 'a'], ['b']].entries()) {
    await using node = await start(`${dir}/disk-${i}`, name!, { backupTo, formerClusterName });
    const server = await startServer({ node, listen: { port } });
    client ??= await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
    t.equal(await client.stack('s').push('elm'), 2 * i + 1);
    await ship(node);
    identities.add(node.status().clusterIdentity);
    await server.close();
  }
  await client!.close();
  t.match([...identities], [String]);
  t.equal(identities.size, 1);
  await t.rejects(start(`${dir}/late`, 'a', { backupTo }), { code: 'WRONG_CLUSTER' });
});

t.test('restore and recover keep the name, unless they are given another', async (t) => {
  const dir = testDir(t);
  const production = await start(`${dir}/production`, 'production', { backupTo: `${dir}/bucket` });
  const server = await startServer({ node: production, listen: { port: 0 } });
  await ship(production);
  await run(['backup', `${dir}/file`, '--addr', server.address]);
  await server.close();
  await production.close();
  const sources = [
    ['restore', `${dir}/bucket`],
    ['restore', `${dir}/file`],
    ['recover', `${dir}/production`, '--yes', '--force'],
  ];
  for (const [i, source] of sources.entries()) {
    const make = (data: string, ...more: string[]) =>
      run([...source, '--cluster', cluster[0]!, '--id', '1', '--data', data, ...more]);
    t.match(await make(`${dir}/same-${i}`), { code: 0, stdout: /start .* --cluster-name production/ });
    await t.rejects(start(`${dir}/same-${i}`, 'staging'), REFUSAL);
    await (await start(`${dir}/same-${i}`, 'production')).close();
    await make(`${dir}/copy-${i}`, '--cluster-name', 'staging');
    await t.rejects(start(`${dir}/copy-${i}`, 'production'), { code: 'WRONG_CLUSTER' });
    await using copy = await start(`${dir}/copy-${i}`, 'staging', { backupTo: `${dir}/bucket` });
    t.equal(await Client.local(copy, { timeoutMs: 60_000 }).stack('s').top(), 'oak');
    t.match(await failureOf(copy), REFUSAL.message);
  }
});
