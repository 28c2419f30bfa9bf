// Random sequences of deletions, undos, rewinds and merges with handlers in flight, on native and BullMQ queues. The ledger is
// kept here: no job is lost, a transaction takes effect exactly once, and a plan has listed every repeated call of a handler.
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { type Job, Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { tryOn } from '../../../lib/operations/data-copy.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { unless } from '../../sim/pairs/program.ts';
import { Random } from '../../support/random.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { sampleSize } from '../../support/sampled-seeds.ts';

setDefaultBackendFactory(createCordwoodBackend);
const FIRST_SEED = Number(process.env['PROPERTY_SEED'] ?? 1) * 1000;
const RUNS = Number(process.env['RESTORE_RUNS'] ?? sampleSize(4));
const STEPS = 36;
const [namespace, leaseMs] = ['shop', 600_000];
const host = new CommandHost();
t.teardown(() => host.close());

/** A call of a handler. Its methods send what a worker would, and reject if the cluster refuses that. */
interface Call {
  readonly value: string;
  succeed(): Promise<unknown>;
  fail(): Promise<unknown>;
  /** Books the job and acknowledges it in one transaction. */
  commit?(): Promise<unknown>;
}

interface TestQueue {
  /** Resolves to the job ID. */
  push(value: string): Promise<unknown>;
  take(): Promise<Call | undefined>;
  drop(): Promise<unknown>;
  discard(): Promise<unknown>;
  retry(): Promise<unknown>;
  close(): Promise<unknown>;
}

function nativeQueue(client: Client): TestQueue {
  const queue = client.queue<string>('pay');
  return {
    push: (value) => queue.push(value, { maxTries: 1 }),
    async take() {
      const job = await unless('NOT_FOUND', queue.take({ leaseMs }));
      if (job === undefined) return undefined;
      const { id, token, value } = job;
      return {
        value,
        succeed: () => tryOn(client, Queues.ack, { name: 'pay', id, token }),
        fail: () => job.fail('declined'),
        commit: () =>
          client.transaction((tx) => {
            tx.counter(value).add(1);
            tx.ack(job);
          }),
      };
    },
    drop: () => unless('NOT_FOUND', queue.drop()),
    discard: () => unless('NOT_FOUND', queue.discard()),
    retry: () => unless('NOT_FOUND', queue.retry()),
    close: () => Promise.resolve(),
  };
}

function bullQueue(address: string, random: Random): TestQueue {
  const options = { connection: { addresses: [address], namespace } as never };
  const [queue, worker] = [
    new Queue('pay', options),
    new Worker('pay', null, { ...options, lockDuration: leaseMs }),
  ];
  return {
    push: async (value) =>
      (await queue.add(value, 0, { jobId: value, removeOnComplete: random.below(2) === 0 })).id,
    async take() {
      const token = String(random.next());
      const job = (await worker.getNextJob(token, { block: false })) as Job | undefined;
      return (
        job && {
          value: job.name,
          succeed: () => job.moveToCompleted(1, token, false),
          fail: () => job.moveToFailed(new Error('declined'), token, false),
        }
      );
    },
    drop: () => queue.obliterate({ force: true }),
    discard: () => (random.below(2) === 0 ? queue.drain() : queue.clean(0, 0, 'failed')),
    retry: () => queue.retryJobs(),
    close: () => Promise.all([queue.close(), worker.close(true)]),
  };
}

type Point = Readonly<{ history: string; index: number }>;
type Plan = readonly { jobs?: { repeatedIds: unknown[] } }[];

async function runSequence(dir: string, seed: number, isBull: boolean, log: string[]): Promise<void> {
  const random = new Random(seed);
  const url = `${dir}/backup`;
  const values = new Map<unknown, string>();
  const [called, succeeded, transactional] = [new Set<string>(), new Set<string>(), new Set<string>()];
  /** The jobs whose next call is no surprise: a plan has listed them, or their last call has failed. */
  const announced = new Set<string>();
  const pushPoints: Point[] = [];
  let [calls, quietPoints, deletions] = [[] as Call[], [] as number[], [] as string[]];
  const histories: string[] = [];

  async function start() {
    const dataDir = `${dir}/${histories.length}`;
    const node = await RaftNode.start({
      autopilot: true,
      voters: 1,
      dataDir,
      backupTo: { url, intervalMs: 10 },
    });
    await node.ready();
    const server = await startServer({ node, listen: { port: 0 } });
    const client = Client.local(node, { namespace });
    const queue = isBull ? bullQueue(server.address, random) : nativeQueue(client);
    await shipped(node);
    const names = readdirSync(`${url}/histories`).map((folder) => folder.split('.')[0]!);
    histories.push(names.find((name) => !histories.includes(name))!);
    const close = async (): Promise<void> => {
      for (const one of [queue, client, server, node]) await one.close();
    };
    return { address: server.address, client, close, node, queue };
  }
  async function shipped(node: RaftNode): Promise<Point> {
    const { commitIndex: index } = node.status();
    await until('the backup', () => node.metrics().backup!.shippedIndex >= index);
    return { history: histories.at(-1)!, index };
  }
  let app = await start();

  async function cordwood<Result>(...args: string[]): Promise<Result & { plan?: Plan }> {
    const { code, stderr, stdout } = await host.run([...args, '--json'], { CORDWOOD_ADDR: app.address });
    log.push(`${args.join(' ').replace(url, '')}\n${stderr}`);
    assert.equal(code, 0, stderr);
    const result = JSON.parse(stdout) as Result & { plan?: Plan };
    for (const id of result.plan?.flatMap(({ jobs }) => jobs?.repeatedIds ?? []) ?? [])
      announced.add(values.get(id)!);
    return result;
  }
  const undo = (entry: string): Promise<unknown> =>
    cordwood('undo', url, entry, '--history', histories.at(-1)!, '--yes');
  const merge = ({ history, index }: Point): Promise<unknown> =>
    cordwood(
      ...['restore', url, '--history', history, '--to', String(index), '--namespace', namespace],
      ...[isBull ? '--bullmq' : '--queue', 'pay', random.pick(['--merge', '--only-missing'])],
    );

  async function push(): Promise<void> {
    for (let left = 5; left > 0; left--) {
      const value = `${random.pick(isBull ? ['short', 'long'] : ['short', 'long', 'tx', 'tx'])}-${values.size}`;
      values.set(await app.queue.push(value), value);
      if (value.startsWith('tx')) transactional.add(value);
    }
    pushPoints.push(await shipped(app.node));
    if (calls.length === 0) quietPoints.push(pushPoints.at(-1)!.index);
  }
  async function take(): Promise<boolean> {
    const call = await app.queue.take();
    if (call === undefined) return false;
    log.push(`call ${call.value}`);
    const isAnnounced = announced.delete(call.value);
    assert(isAnnounced || !called.has(call.value), `${call.value} runs again, and no plan has listed it`);
    called.add(call.value);
    calls.push(call);
    return true;
  }
  /** The calls whose jobs were deleted under them. */
  const orphans = new WeakSet<Call>();
  async function end(mayFail = true): Promise<void> {
    const [call] = calls.splice(random.below(calls.length), 1);
    if (call === undefined) return;
    const isApplied = (sent: Promise<unknown>): Promise<boolean> =>
      sent.then(
        () => true,
        () => false,
      );
    const fails = mayFail && random.below(5) === 0;
    log.push(`${fails ? 'fail' : 'end'} ${call.value}`);
    if (fails) {
      if (await isApplied(call.fail())) announced.add(call.value);
    } else if (transactional.has(call.value)) {
      if (await isApplied(call.commit!())) succeeded.add(call.value);
      // The handler catches the refusal, and returns.
      else if (random.below(2) === 0) await isApplied(call.succeed());
    } else {
      succeeded.add(call.value);
      // The worker of a long handler has noticed that the job is gone, and reports no success.
      if (!orphans.has(call) || call.value.startsWith('short')) await isApplied(call.succeed());
    }
  }
  /** Resolves to the entries of the deletions that `remove` has caused. */
  async function deleteBy(what: string, remove: () => Promise<unknown>): Promise<string[]> {
    for (let left = random.below(4); left > 0; left--) await take();
    log.push(what);
    const before = app.node.status().commitIndex;
    await remove();
    if (what !== 'discard') for (const call of calls) orphans.add(call);
    // The other handlers end later, some of them after their jobs are back.
    for (let left = random.below(calls.length + 1); left > 0; left--) await end();
    await shipped(app.node);
    type Listed = { histories: { destructive: { undo: string; repeats?: string[] }[] }[] };
    const listed = await cordwood<Listed>('inspect', url, '--history', histories.at(-1)!);
    return listed.histories[0]!.destructive.flatMap(({ repeats = [], undo: entry }) => [entry, ...repeats])
      .filter((entry) => parseInt(entry) > before)
      .slice(0, 1);
  }
  async function dropNamespace(): Promise<void> {
    const [entry] = await deleteBy('namespace drop', () =>
      host.run(['namespace', 'drop', namespace, '--addr', app.address]),
    );
    await undo(entry!);
  }
  async function rewind(): Promise<void> {
    if (quietPoints.length === 0) return;
    const [{ history }, to] = [await shipped(app.node), String(random.pick(quietPoints))];
    await app.close();
    await cordwood(
      'restore',
      url,
      '--history',
      history,
      '--to',
      to,
      '--voters',
      '1',
      '--data',
      `${dir}/${histories.length}`,
    );
    [calls, quietPoints, deletions] = [[], [], []];
    app = await start();
    await cordwood('resume');
    quietPoints.push((await shipped(app.node)).index);
  }

  const steps: [weight: number, step: () => Promise<unknown>][] = [
    [1, push],
    [9, take],
    [6, end],
    [1, () => app.queue.retry()],
    [2, async () => deletions.push(...(await deleteBy('drop', () => app.queue.drop())))],
    [1, async () => deletions.push(...(await deleteBy('discard', () => app.queue.discard())))],
    [1, dropNamespace],
    [3, async () => deletions.length > 0 && undo(deletions.splice(random.below(deletions.length), 1)[0]!)],
    [2, () => merge(random.pick(pushPoints))],
    [1, rewind],
  ];
  const choices = steps.flatMap(([weight, step]) => Array.from({ length: weight }, () => step));
  try {
    for (const step of [push, take, take, push]) await step();
    for (let left = STEPS; left > 0; left--) await random.pick(choices)();
    for (const entry of deletions) await undo(entry);
    for (const point of pushPoints) await merge(point);
    while (calls.length > 0) await end(false);
    await app.queue.retry();
    while (await take()) await end(false);
    assert.deepEqual(
      [...values.values()].filter((value) => !succeeded.has(value)),
      [],
      'jobs are lost',
    );
    for (const value of transactional)
      assert.equal(await app.client.counter(value).get(), 1, `the effects of ${value}`);
  } finally {
    await app.close();
  }
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed++) {
  const isBull = seed % 2 === 1;
  await t.test(`${isBull ? 'BullMQ' : 'native'} queue, seed ${seed}`, async (t) => {
    const log: string[] = [];
    if (!(await t.resolves(runSequence(testDir(t), seed, isBull, log)))) t.comment(log.join('\n'));
  });
}
