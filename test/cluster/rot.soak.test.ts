// Real processes with a small cache: rot on all nodes at once in different places, and then in the same one.
// ROT_MIB=10240 measures a repair with more data.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { closeSync, openSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { promisify } from 'node:util';
import t from '../support/tap.ts';
import type { Client } from '../../lib/built-in/client.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import type { TestNode } from '../support/cluster/test-node.ts';
import { until } from '../support/until.ts';
import { PROGRAM } from '../support/run-program.ts';

const BYTES = 32 << 10;
const COUNT = (Number(process.env['ROT_MIB'] ?? 48) * 2 ** 20) / BYTES;
const LIMIT_MS = 900_000 + 5 * COUNT;
const ARGS = ['--max-memory-mb', '200', '--election-timeout-ms', '3000'];
const valueOf = (n: number): Buffer => Buffer.alloc(BYTES, `<${n}>`);
const run = (...args: string[]): Promise<{ stdout: string; stderr: string }> =>
  promisify(execFile)(process.execPath, [PROGRAM, ...args]);

/** Changes more than parity can correct in each of these values, wherever the node's page files have it. */
function rot({ dataDir }: TestNode, numbers: readonly number[]): void {
  const left = new Set(numbers);
  for (const name of readdirSync(`${dataDir}/pages`).sort((a, b) => parseInt(a) - parseInt(b))) {
    const bytes = readFileSync(`${dataDir}/pages/${name}`);
    const fd = openSync(`${dataDir}/pages/${name}`, 'r+');
    for (const n of left) {
      const at = bytes.indexOf(valueOf(n).subarray(0, BYTES / 2));
      if (at >= 0 && left.delete(n)) writeSync(fd, '!'.repeat(10_000), at + 100);
    }
    closeSync(fd);
    if (left.size === 0) return;
  }
  assert.fail(`no page file has the values ${[...left].join()}`);
}

async function metric({ url }: TestNode, name: string): Promise<number> {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(new RegExp(`^cordwood_${name}\\S* (.*)`, 'm').exec(text)![1]);
}

async function forAll(step: (n: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(
    Array.from({ length: 16 }, async () => {
      while (next < COUNT) await step(next++);
    }),
  );
}

/** Resolves to the codes of the values that do not come back. */
async function unread(client: Client): Promise<Record<number, unknown>> {
  const failed: Record<number, unknown> = {};
  await forAll(async (n) => {
    const value = await client
      .map('m')
      .get(`${n}`)
      .catch((error: unknown) => error);
    if (!(value instanceof Uint8Array && valueOf(n).equals(value)))
      failed[n] = (value as { code?: unknown } | undefined)?.code;
  });
  return failed;
}

t.setTimeout(LIMIT_MS);
t.test('rot costs nothing while a copy is left, and one value when none is', async (t) => {
  t.setTimeout(LIMIT_MS);
  const cluster = await TestCluster.start(t, { args: ARGS });
  const { nodes } = cluster;
  const client = await cluster.client({ timeoutMs: 120_000 });
  await forAll((n) => client.map('m').put(`${n}`, valueOf(n)));
  await cluster.converged();
  // A node that stops takes a snapshot, and from then on its log no longer has the values.
  for (const node of nodes) {
    await node.signal('SIGTERM');
    node.start();
    await cluster.converged();
  }

  const stop = new AbortController();
  let added = 0;
  const load = (async () => {
    for (; !stop.signal.aborted; added++) await client.counter('load').add();
  })();
  // Each of three values is left on one node. They are too far from either end to be in a cache.
  const doomed = nodes.map((_, i) => Math.floor(COUNT * (0.4 + 0.05 * i)));
  for (const [i, node] of nodes.entries()) rot(node, doomed.toSpliced(i, 1));
  await Promise.all(
    nodes.map(async (node) => {
      for (const n of doomed) {
        const beganMs = performance.now();
        await until('the value', async () => (await fetch(`${node.url}/v1/maps/m/${n}`)).ok);
        t.comment(
          `node ${node.id} has answered for value ${n} after ${Math.round(performance.now() - beganMs)} ms`,
        );
      }
      await until('the repair', async () => (await metric(node, 'pages_repaired_total')) === 2);
      t.comment(
        `node ${node.id} has written ${await metric(node, 'page_written_bytes_total')} bytes of pages`,
      );
      t.equal(await metric(node, 'page_repaired_bytes_total'), 2 * (BYTES + 3));
    }),
  );
  stop.abort();
  await load;
  t.equal(await client.counter('load').get(), added);
  t.notMatch(cluster.logs(), /installing a snapshot/);

  const lost = Math.floor(COUNT / 4);
  for (const node of nodes) rot(node, [lost]);
  t.strictSame(await unread(client), { [lost]: 'DATA_LOST' });
  if (process.env['ROT_MIB'] !== undefined) return;

  const file = `${cluster.dir}/all.backup`;
  const { stderr } = await run('backup', file, '--addr', cluster.addresses.join());
  t.match(
    stderr,
    new RegExp(
      `complete except for damaged data that no node can read:\\n.*the value of the key ".*${lost}"`,
    ),
  );
  const restored = await TestCluster.open({ nodes: 1, args: ARGS });
  t.teardown(() => restored.close());
  const node = restored.node(1);
  await node.kill();
  rmSync(node.dataDir, { recursive: true, force: true });
  await run('restore', file, '--id', '1', '--cluster', restored.peerAddress(node), '--data', node.dataDir);
  node.start();
  await restored.leader();
  const other = await restored.client({ timeoutMs: 120_000 });
  t.strictSame(await unread(other), { [lost]: 'DATA_LOST' });
  await node.signal('SIGTERM');
  node.start();
  await t.rejects(other.map('m').get(`${lost}`), {
    code: 'DATA_LOST',
    message: /was missing from the backup/,
  });
  await other.map('m').put(`${lost}`, valueOf(lost));
  t.strictSame(await unread(other), {});
});
