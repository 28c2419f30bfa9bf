// @shares-process
import t from '../../../support/tap.ts';
import { Client, type Job } from '../../../../lib/client.ts';
import { LocalChannel } from '../../../../lib/client/link/local-channel.ts';
import type { ChannelEvents } from '../../../../lib/client/link/channel.ts';
import { until } from '../../../support/until.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);

t.test('jobs are pushed, taken and settled', async (t) => {
  const mails = client.queue<string | null>('mail');
  t.equal(await mails.take({ waitMs: undefined }), undefined);
  t.equal(await mails.status(), undefined);
  const id = await mails.push('a');
  t.strictSame(await mails.pushMany(['b', null]), [id + 1, id + 2]);
  t.equal(await mails.push('x', { key: 'k', delayMs: 60_000 }), id + 3);
  t.equal(await mails.push('y', { key: 'k' }), id + 3);
  const job = (await mails.take())!;
  t.match(job, { value: 'a', id, tries: 1, token: Number, leaseMs: 30_000 });
  await job.extend(60_000);
  t.equal(job.leaseMs, 60_000);
  t.notOk(job.signal.aborted);
  await job.ack();
  t.notOk(job.signal.aborted, 'what is done is not lost');
  await t.rejects(job.ack(), { code: 'NOT_FOUND', outcome: 'not_applied' });
  const second = (await mails.take())!;
  await second.giveBack();
  await t.rejects(second.extend(), { code: 'CONFLICT' });
  t.strictSame((await mails.take({ leaseMs: 100_000 }))!.value, 'b');
  t.equal((await mails.take())!.value, null);
  t.match(await mails.status(), { name: 'mail', waiting: 0, delayed: 1, taken: 2, failed: 0 });
  const listed = [];
  for await (const info of client.queues()) listed.push(info);
  t.strictSame(listed, [{ name: 'mail', waiting: 0, delayed: 1, taken: 2, failed: 0 }]);
  t.equal(await mails.discard(id + 3), 1);
  t.equal(await mails.drop(), true);
  t.equal(await mails.drop(), false);
  await t.rejects(mails.push('a', { delayMs: NaN }), { code: 'BAD_COMMAND' });
  await t.rejects(client.queue('').push(1), { code: 'BAD_COMMAND' });
});

t.test('failed jobs are retried, and then join the failed jobs of the queue', async (t) => {
  const queue = client.queue('failing');
  await queue.set({ maxTries: 2, backoffMs: 1 });
  t.match(await queue.status(), { settings: { maxTries: 2, backoffMs: 1, leaseMs: 30_000, maxJobs: 0 } });
  const id = await queue.push({ n: 1 });
  t.equal(await (await queue.take())!.fail('first'), 1);
  const again = (await queue.take({ waitMs: 60_000 }))!;
  t.equal(again.tries, 2);
  t.equal(await again.fail(new Error(`why\ud800${'x'.repeat(9000)}`)), null);
  const failed = [];
  for await (const job of queue.failed()) failed.push(job);
  t.match(failed, [{ id, value: { n: 1 }, tries: 2, reason: /^why\ufffdx+$/, failedMs: Number }]);
  t.equal(await queue.retry(), 1);
  t.equal((await queue.take())!.tries, 1);
});

t.test('with maxTaken 1, waiting workers get one job after the other', async (t) => {
  const queue = client.queue<number>('one by one');
  await queue.set({ maxTaken: 1, backoffMs: 0, maxTries: 2 });
  t.match(await queue.status(), { settings: { maxTaken: 1 } });
  await queue.pushMany([0, 1, 2, 3, 4]);
  const got: number[] = [];
  let atHand = 0;
  const stopping = new AbortController();
  const work = async (job: Job<number>): Promise<void> => {
    t.equal(++atHand, 1);
    await new Promise((resolve) => setImmediate(resolve));
    got.push(job.value);
    atHand--;
    if (got.length === 7) stopping.abort();
    if (job.value % 2 === 1) throw new Error('odd');
  };
  const workers = [1, 2, 3].map(() =>
    queue.work(work, { signal: stopping.signal, onError: () => undefined }),
  );
  await Promise.all(workers);
  t.strictSame(got, [0, 1, 1, 2, 3, 3, 4]);
});

t.test('waiting workers get one job each, in the order in which they came', async (t) => {
  const queue = client.queue<number>('waited');
  const got: [number, number][] = [];
  const waiting = Array.from({ length: 10 }, async (_, worker) => {
    const job = (await queue.take({ waitMs: 60_000 }))!;
    got.push([worker, job.value]);
    await job.ack();
  });
  await until('all have asked', () => client.outstanding === 10);
  for (let i = 0; i < 10; i++) await queue.push(i);
  await Promise.all(waiting);
  t.strictSame(
    got.map(([, value]) => value),
    [0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
  );
  t.equal(await queue.take({ waitMs: 20 }), undefined);
});

t.test('an aborted take leaves its job to others', async (t) => {
  const queue = client.queue('aborted');
  const ending = new AbortController();
  const taking = queue.take({ waitMs: 60_000, signal: ending.signal });
  ending.abort();
  await t.rejects(taking, { code: 'ABORTED' });
  await t.rejects(queue.take({ signal: ending.signal }), { code: 'ABORTED' });
  await queue.push(1);
  const job = (await queue.take({ waitMs: 60_000 }))!;
  t.strictSame([job.value, job.tries], [1, 1]);
});

/** Resolves when the lease of a job has been renewed. */
function renewed(job: Job): Promise<void> {
  const extend = job.extend.bind(job);
  return new Promise((resolve) => {
    job.extend = async () => {
      await extend();
      resolve();
    };
  });
}

t.test('work runs a handler for each job, renews leases and ends with its signal', async (t) => {
  const queue = client.queue<number>('worked');
  await queue.set({ backoffMs: 0, maxTries: 2 });
  await queue.pushMany([1, 2, 3, 4, 5]);
  const ending = new AbortController();
  const done: number[] = [];
  const errors: unknown[] = [];
  let running = 0;
  let most = 0;
  const working = queue.work(
    async (job) => {
      most = Math.max(most, ++running);
      if (job.value === 1) await renewed(job);
      running--;
      if (job.value === 3) throw new Error(`no ${job.tries}`);
      if (job.value === 4 && job.tries === 1) await job.fail('by hand');
      else done.push(job.value);
    },
    { concurrency: 3, leaseMs: 3000, signal: ending.signal, onError: (error) => errors.push(error) },
  );
  await until('all are done', async () => {
    const { waiting, delayed, taken } = (await queue.status())!;
    return waiting + delayed + taken === 0;
  });
  ending.abort();
  await working;
  t.strictSame(done.sort(), [1, 2, 4, 5]);
  t.ok(most <= 3);
  t.match(errors, [{ message: 'no 1' }, { message: 'no 2' }]);
  const failed = [];
  for await (const job of queue.failed()) failed.push([job.value, job.reason]);
  t.strictSame(failed, [[3, 'no 2']]);
  await t.rejects(
    queue.work(() => 0, { concurrency: 0 }),
    RangeError,
  );
  await t.rejects(
    queue.work(() => 0, { lease: 5 } as never),
    TypeError,
  );
});

t.test('a loop over jobs takes only as many at a time as allowed', async (t) => {
  const queue = client.queue<number>('looped');
  await queue.pushMany([1, 2, 3, 4]);
  const ending = new AbortController();
  const held: Job<number>[] = [];
  const looping = (async () => {
    for await (const job of queue.consume({ concurrency: 2, signal: ending.signal })) held.push(job);
  })();
  await until('two', () => held.length === 2);
  await held[0]!.ack();
  await until('three', () => held.length === 3);
  t.match(await queue.status(), { waiting: 1, taken: 2 });
  await held[1]!.ack();
  await held[2]!.ack();
  await until('four', () => held.length === 4);
  await held[3]!.ack();
  ending.abort();
  await looping;
  t.strictSame(
    held.map((job) => job.value),
    [1, 2, 3, 4],
  );
});

t.test('the signal of a job aborts before its lease ends', async (t) => {
  const queue = client.queue('lost');
  await queue.push(1);
  const job = (await queue.take({ leaseMs: 50 }))!;
  await until('the signal', () => job.signal.aborted);
  t.match(job.signal.reason, { code: 'CONFLICT' });
  const next = (await queue.take({ waitMs: 60_000 }))!;
  t.equal(next.tries, 2);
  await t.rejects(job.ack(), { code: 'CONFLICT' }, 'the late ack is refused');
  t.ok(next.token > job.token);
  await next.ack();
});

t.test('recurring jobs are added on schedule', async (t) => {
  const queue = client.queue<string>('recurring');
  await queue.schedule('often', { everyMs: 20 }, 'x');
  const nextMs = await queue.schedule('daily', { cron: '@daily' }, 'y');
  t.equal(nextMs % 86_400_000, 0);
  for (let i = 0; i < 2; i++) {
    const job = (await queue.take({ waitMs: 60_000 }))!;
    t.equal(job.value, 'x');
    await job.ack();
  }
  t.match(await queue.schedules(), [
    { name: 'often', everyMs: 20, value: 'x', nextMs: Number },
    { name: 'daily', cron: '@daily', value: 'y', nextMs },
  ]);
  t.equal(await queue.unschedule('often'), true);
  t.equal(await queue.unschedule('often'), false);
  await t.rejects(queue.schedule('bad', { cron: '* *' }, 'z'), {
    code: 'BAD_COMMAND',
    message: /five fields/,
  });
  await t.rejects(queue.schedule('bad', {} as never, 'z'), TypeError);
});

t.test('a lease keeps the length that it was extended to', async (t) => {
  const queue = client.queue('longer');
  const batch = [1, 2];
  const pushed = queue.pushMany(batch, { timeLimitMs: 86_400_000 });
  batch.length = 0;
  t.equal((await pushed).length, 2, 'the numbers are those of the jobs that were sent');
  const job = (await queue.take())!;
  await job.extend(600_000);
  const { untilMs } = (await queue.job(job.id))!;
  await job.extend();
  t.equal(job.leaseMs, 600_000);
  t.ok((await queue.job(job.id))!.untilMs! > untilMs! - 60_000);
  await job.ack();
});

t.test('a lease that was shortened ends, and is renewed, by its new length', async (t) => {
  const queue = client.queue('shorter');
  await queue.set({ leaseMs: 3_600_000 });
  await queue.pushMany([1, 2]);
  const stop = new AbortController();
  const unrenewed = (await queue.take())!;
  const { signal } = unrenewed;
  const handler = async (job: Job): Promise<void> => {
    await job.extend(300);
    let isRenewed = false;
    job.extend = async () => void (isRenewed = true);
    stop.abort();
    await unrenewed.extend(100);
    await until('a renewal', () => isRenewed);
  };
  const errors: unknown[] = [];
  await queue.work(handler, { signal: stop.signal, onError: (error) => errors.push(error) });
  t.strictSame(errors, []);
  await until('the signal of the other job', () => signal.aborted);
  t.match(signal.reason, { code: 'CONFLICT' });
  await queue.drop();
});

t.test('a take that has waited does not count its lease from a late answer', async (t) => {
  let held: Buffer[] | null = null;
  let deliver = (): void => undefined;
  /** Holds back the answer with the job, and all that follow it. */
  class SlowChannel extends LocalChannel {
    override open(events: ChannelEvents): void {
      deliver = () => {
        const chunks = held!;
        held = null;
        for (const chunk of chunks) events.onData(chunk);
      };
      const onData = (chunk: Uint8Array): void => {
        if (Buffer.from(chunk).includes('slow job')) held = [];
        if (held === null) events.onData(chunk);
        else held.push(Buffer.from(chunk));
      };
      super.open({ ...events, onData });
    }
  }
  const options = { addresses: ['local:1'], stallMs: 60_000, timeoutMs: 60_000, preferLeader: false };
  await using slow = await Client.connect(options, () => new SlowChannel(node));
  const queue = client.queue('slow');
  await queue.set({ backoffMs: 0 });
  await queue.push('slow job');
  const taking = slow.queue('slow').take({ waitMs: 60_000, leaseMs: 100 });
  await until('the first take', () => held !== null);
  const second = (await queue.take({ waitMs: 60_000 }))!;
  deliver();
  const first = (await taking)!;
  t.ok(first.isOver, 'it has asked whether it still has the job');
  t.match(first.signal.reason, { code: 'CONFLICT' });
  await second.ack();
});

t.test('with await using, a job fails if its round ends before it is settled', async (t) => {
  const queue = client.queue('left');
  await queue.set({ backoffMs: 0 });
  const id = await queue.push(1);
  await t.rejects(async () => {
    for await (await using job of queue.consume()) if (job.id === id) throw new Error('broken');
  }, /broken/);
  t.match(await queue.job(id), { state: 'waiting', tries: 1, reason: /without settling/ });
  for await (await using job of queue.consume()) {
    await job.ack();
    break;
  }
  t.equal(await queue.job(id), undefined);
});
