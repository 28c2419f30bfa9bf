// @shares-process
// The rule for attempts, where the program settles its jobs itself.
import t, { type Test } from '../../../support/tap.ts';
import { Client, type Job, JobQueue } from '../../../../lib/client.ts';
import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { until } from '../../../support/until.ts';

const { node, client, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const ONCE = { maxTries: 1 };
const QUIET = { onError: (): void => undefined, closeGraceMs: 0 };
const FREE = { done: 1, failedTries: 0, failed: 0 };

/** Returns a client whose next `outage.commands` time out. If `outage.areApplied`, only their answers are lost. */
function flakyClient(t: Test): {
  own: { queue<Value>(name: string): JobQueue<Value> };
  outage: { commands: number; areApplied: boolean };
} {
  const local = Client.local(node);
  t.teardown(() => local.close());
  const outage = { commands: 0, areApplied: false };
  const { write } = local.partCalls;
  const flakyWrite: PartCalls['write'] = async (...inputs) => {
    if (outage.commands === 0) return write(...inputs);
    outage.commands--;
    if (outage.areApplied) await write(...inputs);
    throw new CordwoodError('TIMEOUT', 'no answer', {
      outcome: outage.areApplied ? 'unknown' : 'not_applied',
    });
  };
  const calls = { ...local.partCalls, write: flakyWrite };
  return { own: { queue: (name) => new JobQueue(calls, name) }, outage };
}

async function totalsOf(queue: Pick<JobQueue, 'stats'>): Promise<object> {
  await until('the queue to be idle', async () => {
    const { waiting, delayed, taken } = (await queue.stats())!;
    return waiting + delayed + taken === 0;
  });
  const { done, failedTries, failed } = (await queue.stats())!.totals;
  return { done, failedTries, failed };
}

for (const areApplied of [false, true])
  t.test(`the ack of a consumer outlasts lost ${areApplied ? 'answers' : 'commands'}`, async (t) => {
    const { own, outage } = flakyClient(t);
    const queue = own.queue(`consumed ${areApplied}`);
    await queue.push(0, ONCE);
    for await (const job of queue.consume()) {
      Object.assign(outage, { commands: 1, areApplied });
      await job.ack();
      break;
    }
    t.strictSame(await totalsOf(queue), FREE);
  });

t.test('a handler that finishes its job during an outage runs once', async (t) => {
  const { own, outage } = flakyClient(t);
  const queue = own.queue('finished');
  let runs = 0;
  const handler = (job: Job): Promise<void> => {
    if (++runs === 1) outage.commands = 2;
    return job.finish(runs);
  };
  void queue.work(handler, QUIET);
  t.equal(await queue.run(0, ONCE), 1);
});

t.test('a report with a timeout of its own, or on a job of take, is sent once', async (t) => {
  const { own, outage } = flakyClient(t);
  const queue = own.queue('sent once');
  await queue.pushMany([1, 2]);
  const taken = (await queue.take())!;
  for await (const job of queue.consume({ closeGraceMs: 0 })) {
    outage.commands = 2;
    await t.rejects(taken.ack(), { code: 'TIMEOUT' });
    await t.rejects(job.ack({ timeoutMs: 1000 }), { code: 'TIMEOUT' });
    break;
  }
});

t.test('a consumer renews its job again after an outage that outlasts the lease', async (t) => {
  const { own, outage } = flakyClient(t);
  const queue = own.queue('renewed');
  await queue.push(0, ONCE);
  for await (const job of queue.consume({ leaseMs: 300 })) {
    outage.commands = 5;
    await t.resolves(until('renewals after the end of the lease', () => outage.commands === 0));
    t.ok(job.isOver, 'whoever looks is still told');
    await job.ack();
    break;
  }
});

t.test('a time limit that passes during an outage costs no attempt', async (t) => {
  const { own, outage } = flakyClient(t);
  const queue = own.queue('limit');
  await queue.push(0, { ...ONCE, timeLimitMs: 200 });
  let runs = 0;
  const handler = ({ signal }: Job): unknown => {
    if (++runs > 1) return undefined;
    signal.addEventListener('abort', () => (outage.commands = 1));
    return new Promise(() => undefined);
  };
  void queue.work(handler, QUIET);
  t.strictSame([await totalsOf(queue), runs], [FREE, 2]);
});

t.test('an error of Cordwood that is passed to fail costs no attempt, unless it is final', async (t) => {
  const queue = client.queue('passed on');
  await queue.push(0, ONCE);
  const full = new CordwoodError('MEMORY_FULL', 'the quota is full');
  const jobs = queue.consume();
  await clock.advance((await (await jobs.next()).value!.fail(full))!);
  const again = (await jobs.next()).value!;
  t.equal(again.tries, 1);
  t.equal(await again.fail(full, { final: true }), null);
  await jobs.return();
  t.strictSame(await totalsOf(queue), { done: 0, failedTries: 1, failed: 1 });
});

t.test('a batch that fails its guilty job and then throws costs the other job nothing', async (t) => {
  const queue = flakyClient(t).own.queue<string>('rethrown');
  await queue.pushMany(['bad', 'good'], { ...ONCE, backoffMs: 0 });
  const handler = async ([job]: Job<string>[]): Promise<void> => {
    if (job!.value === 'good') return;
    await job!.fail('bad row');
    throw new Error('bad row');
  };
  void queue.workInBatches(handler, QUIET);
  t.strictSame(await totalsOf(queue), { done: 1, failedTries: 1, failed: 1 });
});
