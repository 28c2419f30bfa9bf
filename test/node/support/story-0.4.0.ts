// Run directly, this writes test/fixtures/data-0.4.0.json.gz to stdout: what has a new format in version 0.4.0. What is in the
// repository must stay as it is.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Client, RaftNode, type WorkflowRun } from '../../../lib/index.ts';
import { silent } from '../../../lib/util/logger.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { MemoryStore } from '../../backup/support/memory-store.ts';
import { PROGRAM } from '../../support/run-program.ts';
import { until } from '../../support/until.ts';
import { copyAsKilled, saveInPages, wipe } from './damaged-directory.ts';
import { pack } from './packed-files.ts';

/** Everything is there twice: in the snapshot, and in the log after it. */
export const PLACES = ['saved', 'logged'] as const;
const HOUR_MS = 3_600_000;
/** Leases and sessions end by the wall clock. Here it stands still, whenever the tests run. */
const WALL_MS = Date.UTC(2026, 11, 29);
const ADDRESS = '127.0.0.1:1';

export async function withNode(
  dataDir: string,
  { hours, store }: { hours: number; store?: MemoryStore },
  use: (client: Client, node: RaftNode) => Promise<unknown>,
): Promise<void> {
  const node = await RaftNode.start({
    id: 1,
    cluster: [ADDRESS],
    peerListen: '127.0.0.1:0',
    dataDir,
    logger: silent,
    runtime: { ...systemRuntime, wallNow: () => WALL_MS + hours * HOUR_MS },
    backupTo: store && { store, intervalMs: 100 },
  });
  const client = Client.local(node, { timeoutMs: 60_000 });
  try {
    await node.ready();
    await use(client, node);
  } finally {
    await client.close();
    await node.close();
  }
}

export const ORDER = { undoOnCancel: true } as const;

/** `effects` gets the steps that are executed. */
export const orderCode =
  (effects: string[]) =>
  async (run: WorkflowRun): Promise<string> => {
    const effect = (name: string) => (): string => {
      effects.push(`${run.id}: ${name}`);
      return name;
    };
    const receipt = await run.step('bill', effect('bill'), { formerly: 'charge' });
    run.onCancel(async () => {
      await run.step('refund', effect('refund'));
      await run.waitFor('refunded');
    });
    await run.waitFor('packed');
    await run.step('ship', effect('ship'));
    return receipt;
  };

async function live(client: Client, place: string): Promise<void> {
  await client.lock(place).acquire({ ttlMs: HOUR_MS });
  await client.merged.counter(place).add(7);

  const queue = client.queue(place);
  await queue.set({ maxRuns: 2 });
  await queue.push('limited by its queue');
  // oxlint-disable-next-line cordwood/words -- the fixture contains this value
  await queue.push('limited by itself', { maxRuns: 3 });
  for (const job of await queue.takeMany(2)) await job.giveBack(0);
  const postponed = client.queue(`${place} postponed`);
  await postponed.push('comes back');
  await (await postponed.take())!.postpone(new Error('not now'));

  const effects: string[] = [];
  const order = client.workflow('order', ORDER, orderCode(effects));
  const stop = new AbortController();
  const working = order.work({ signal: stop.signal });
  const waitsFor = (id: string, event: string): Promise<unknown> =>
    until(`${id} to wait`, async () => JSON.stringify((await order.inspect(id))!.steps).includes(event));
  for (const id of [place, `${place} undoing`]) {
    await order.start(null, { id });
    await waitsFor(id, 'packed');
  }
  await order.cancel(`${place} undoing`);
  await waitsFor(`${place} undoing`, 'refunded');
  stop.abort();
  await working;
}

async function record(): Promise<Buffer> {
  const work = fs.mkdtempSync(path.join(tmpdir(), 'story-'));
  process.chdir(work);
  const store = new MemoryStore();
  const shipped = (node: RaftNode): Promise<unknown> =>
    until('the backup', () => node.metrics().backup!.shippedIndex >= node.status().appliedIndex);

  await withNode('first', { hours: 0 }, async (client) => {
    await live(client, 'saved');
    copyAsKilled('first', 'second');
  });
  // The lease of the lock does not run between two leaders, although the clock is set past its end.
  await withNode('second', { hours: 2, store }, async (client, node) => {
    await client.counter('kept').add(1);
    await saveInPages(node);
    await live(client, 'logged');
    await shipped(node);
    await until('a reading of the clocks', () => store.namesIn('clocks').length > 0);
    // The check of the files writes the marks.
    const { appliedIndex } = node.status();
    await until('the marks', () => {
      const mark = fs.existsSync('second/pages/owner') ? fs.readFileSync('second/pages/owner', 'utf8') : '{}';
      return ((JSON.parse(mark.split('\n')[0]!) as { index?: number }).index ?? 0) >= appliedIndex;
    });
    copyAsKilled('second', 'out/killed');
  });
  await withNode('empty', { hours: 3, store }, (_, node) => shipped(node));
  fs.writeFileSync(
    'out/store',
    JSON.stringify([...store.objects].map(([name, bytes]) => [name, Buffer.from(bytes).toString('base64')])),
  );

  await withNode('third', { hours: 0 }, async (client) => {
    const queue = client.queue('q');
    for (const value of ['early', '<this entry is lost>', 'late']) await queue.push(value);
    await client.counter('kept').add(1);
    copyAsKilled('third', 'damaged');
  });
  wipe('damaged/log', '<this entry is lost>');
  const flags = ['--cluster', ADDRESS, '--id', '1', '--data', 'recovered', '--paused', '--yes', '--force'];
  execFileSync(process.execPath, [PROGRAM, 'recover', 'damaged', ...flags]);
  copyAsKilled('recovered', 'out/recovered');

  const packed = pack('out');
  fs.rmSync(work, { recursive: true });
  return packed;
}

if (process.argv[1]?.endsWith('story-0.4.0.js') === true) process.stdout.write(await record());
