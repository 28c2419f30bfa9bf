// A merge keeps the outcome that a job reached after the restore point, in whichever history that is recorded.
import assert from 'node:assert/strict';
import { cpSync, readdirSync, truncateSync } from 'node:fs';
import { Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { tryOn } from '../../../lib/operations/data-copy.ts';
import { startServer } from '../../../lib/server.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { mistakes } from '../support/mistakes.ts';

setDefaultBackendFactory(createCordwoodBackend);
const { address, clientOf, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);
const leaseMs = 600_000;

/** Acts as a worker, one step at a time, and records the job ID of every call of the handler and of `onFailed`. */
class Ledger {
  readonly calls: Record<'runs' | 'reports', number[]> = { runs: [], reports: [] };

  async run(client: Client, count = Infinity): Promise<void> {
    for (let job; count-- > 0 && (job = await client.queue('pay').take({ leaseMs }));) {
      this.calls.runs.push(job.id);
      await (job.value === 'fails' ? job.fail('declined') : job.ack());
    }
  }

  async report(client: Client): Promise<void> {
    const fields = { name: 'pay', ofFailed: true };
    const claimed = await tryOn(client, Queues.takeFailed, { ...fields, count: 99, leaseMs });
    for (const { id, token } of (claimed?.['jobs'] ?? []) as Record<'id' | 'token', number>[]) {
      this.calls.reports.push(id);
      await tryOn(client, Queues.ackFailed, { ...fields, values: encodeValue([id, token]) });
    }
  }
}

async function merge(to: number, namespace: string): Promise<string> {
  await deletions(namespace);
  const { code, stderr } = await restore(to, namespace, '--queue', 'pay', '--merge');
  assert.equal(code, 0, stderr);
  return stderr;
}

for (const removal of ['discard', 'drop', 'namespace', 'retention'])
  await t.test(`a job that failed after the restore point is restored as failed: ${removal}`, async (t) => {
    const [client, ledger] = [clientOf(removal), new Ledger()];
    const queue = client.queue('pay');
    const ids: number[] = [];
    for (const value of ['fails', 'fails', 'succeeds', 'waits'])
      ids.push(await queue.push(value, { maxTries: 1, key: `key ${ids.length}`, group: 'shop' }));
    const to = node.status().commitIndex;
    await ledger.run(client, 1);
    await ledger.report(client);
    await ledger.run(client, 2);
    const details = (): Promise<unknown[]> =>
      Promise.all(ids.slice(0, 2).map(async (id) => ({ ...(await queue.inspect(id)), pushedMs: 0 })));
    const before = await details();
    if (removal === 'namespace') await cordwood('namespace', 'drop', removal);
    else if (removal === 'retention') {
      await queue.set({ maxFailed: 1 });
      await until('the removal', async () => (await queue.status())!.failed === 1);
      await queue.set({ maxFailed: 9 });
    } else await (removal === 'drop' ? queue.drop() : queue.discard());
    t.match(await merge(to, removal), /^cordwood: plan: .* 1 finished, .* 0 unknown\n$/);
    t.strictSame(await details(), before);
    await ledger.run(client);
    await ledger.report(client);
    t.strictSame(ledger.calls, { runs: ids, reports: ids.slice(0, 2) });
  });

for (const way of ['undo', 'merge'])
  await t.test(`an ack in a refused transaction does not finish its job: ${way}`, async (t) => {
    const client = clientOf(`refused-${way}`);
    const queue = client.queue('pay');
    const ids = await queue.pushMany(['booked', 'refused', 'caught']);
    const to = node.status().commitIndex;
    const [booked, refused, caught] = await queue.takeMany(3, { leaseMs });
    const book = (job: typeof booked): Promise<unknown> => client.transaction((tx) => tx.ack(job!));
    await book(booked);
    await queue.drop();
    for (const job of [refused, caught]) await t.rejects(book(job));
    // That is what the worker sends if the handler catches the refusal.
    await tryOn(client, Queues.ack, { name: 'pay', id: caught!.id, token: caught!.token });
    await (way === 'undo' ? undo((await deletions('refused-undo'))[0]!) : merge(to, 'refused-merge'));
    t.strictSame(
      (await queue.takeMany(9)).map(({ id }) => id),
      ids.slice(1),
    );
  });

await t.test('a failure that a stale backup records is kept', async (t) => {
  const client = clientOf('stale');
  const queue = client.queue('pay');
  await queue.push('fails', { maxTries: 1 });
  const to = String(node.status().commitIndex);
  await new Ledger().run(client);
  await deletions('stale');
  cpSync(url, `${url}-stale`, { recursive: true });
  await queue.discard();
  await cordwood('restore', `${url}-stale`, '--to', to, '--namespace', 'stale', '--timeout', '2000ms');
  t.match(await queue.status(), { failed: 1, waiting: 0 });
});

await t.test('the last state of a job decides, with or without a command that failed it', async (t) => {
  const [client, ledger] = [clientOf('last'), new Ledger()];
  const queue = client.queue('pay');
  const [expired, twice, retried] = await queue.pushMany(['crashes', 'fails', 'fails'], { maxTries: 1 });
  const to = node.status().commitIndex;
  ledger.calls.runs.push((await queue.take({ leaseMs: 100 }))!.id);
  await until('the end of the lease', async () => (await queue.status())!.failed === 1);
  await ledger.run(client);
  await ledger.report(client);
  for (const id of [twice!, retried!]) await queue.retry(id);
  await ledger.run(client, 1);
  await queue.drop();
  await merge(to, 'last');
  await ledger.run(client);
  await ledger.report(client);
  const calls = [expired, twice, retried, twice, retried];
  t.strictSame(ledger.calls, { runs: calls, reports: calls });
});

await t.test('a merge follows jobs through the histories of restored clusters', async (t) => {
  const namespace = 'disaster';
  const ledger = new Ledger();
  const bullOptions = (at: string) => ({ connection: { addresses: [at], namespace } as never });
  const mail = kept(new Queue('mail', bullOptions(address)));
  for (const name of ['sent', 'drained']) await mail.add(name, 0, { removeOnComplete: true });
  const values = ['old', 'unrecorded', 'first', 'fails', 'second', 'fails', 'dropped'];
  const ids = await clientOf(namespace).queue('pay').pushMany(values, { maxTries: 1 });
  const to = String(node.status().commitIndex);
  await ledger.run(clientOf(namespace), 1);
  const lastIndex = String(node.status().commitIndex);
  await deletions(namespace);
  await mail.close();
  await node.close();
  const histories = (): string[] => readdirSync(`${url}/histories`);
  const nameOf = (folder: string): string => folder.split('.')[0]!;
  const [original] = histories() as [string];

  /** Restores the entry `index` of a history. `early` runs before the new cluster has a backup. */
  async function restored(parent: string, index: string, early?: (client: Client) => Promise<void>) {
    const known = histories();
    const options = { autopilot: true, voters: 1, dataDir: `${url}-${known.length}` } as const;
    const from = ['--history', nameOf(parent), '--to', index];
    const { code, stderr } = await cordwood(
      'restore',
      url,
      ...from,
      '--no-paused',
      '--voters',
      '1',
      '--data',
      options.dataDir,
    );
    assert.equal(code, 0, stderr);
    if (early !== undefined) {
      const unprotected = kept(await RaftNode.start(options));
      await early(kept(Client.local(unprotected, { namespace })));
      await unprotected.takeSnapshot();
      await unprotected.close();
    }
    const heir = kept(await RaftNode.start({ ...options, backupTo: { url, intervalMs: 50 } }));
    const shipped = async (): Promise<string> => {
      const { commitIndex } = heir.status();
      await until('the backup', () => heir.metrics().backup!.shippedIndex >= commitIndex);
      return String(commitIndex);
    };
    await heir.ready();
    await shipped();
    const history = histories().find((name) => !known.includes(name))!;
    return { heir, history, shipped, client: kept(Client.local(heir, { namespace })) };
  }

  const first = await restored(original, lastIndex, (client) => ledger.run(client, 1));
  await ledger.run(first.client, 2);
  await ledger.report(first.client);
  await first.client.queue('pay').discard();
  const fork = await first.shipped();
  await first.heir.close();

  // The jobs that a drill has finished have not run in production.
  const drill = await restored(first.history, fork);
  await new Ledger().run(drill.client);
  await drill.shipped();
  await drill.heir.close();

  const { client, heir, shipped } = await restored(first.history, fork);
  const server = kept(await startServer({ node: heir, listen: { port: 0 } }));
  await ledger.run(client, 2);
  await ledger.report(client);
  await client.queue('pay').drop();
  const worker = kept(new Worker('mail', null, { ...bullOptions(server.address), lockDuration: leaseMs }));
  await (await worker.getNextJob('token')).moveToCompleted(1, 'token', false);
  const inherited = kept(new Queue('mail', bullOptions(server.address)));
  await inherited.obliterate();
  await shipped();
  const flags = [
    '--history',
    nameOf(original),
    '--to',
    to,
    '--namespace',
    namespace,
    '--merge',
    '--addr',
    server.address,
  ];
  const { code, stderr } = await cordwood('restore', url, ...flags);
  t.equal(code, 0, stderr);
  t.strictSame(stderr.match(/\d+ jobs? .*/g), [
    `1 job of the queue pay may have finished since the backup, and will run again (${ids[1]})`,
  ]);
  await ledger.run(client);
  await ledger.report(client);
  t.strictSame(ledger.calls, { runs: [...ids.slice(0, 6), ids[1], ids[6]], reports: [ids[3], ids[5]] });
  t.equal((await client.queue('pay').status())!.failed, 2);
  t.strictSame(
    (await inherited.getWaiting()).map(({ name }) => name),
    ['drained'],
  );

  await client.queue('pay').drop();
  const log = `${url}/histories/${first.history}/log`;
  for (const entry of readdirSync(log, { recursive: true, withFileTypes: true }))
    if (entry.isFile()) truncateSync(`${entry.parentPath}/${entry.name}`, 1);
  t.match(
    await cordwood('restore', url, ...flags, '--queue', 'pay'),
    { code: 0, stderr: /cannot be replayed[^]*may have finished/ },
    'a damaged successor does not prevent the restore',
  );
});
