// @shares-process
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { startOneNode } from '../support/cluster/one-node.ts';

const node = await startOneNode(t);
const client = Client.local(node);
const jobs = client.queue<number>('jobs');
const over = { done: true, value: undefined };

t.test('an iterator can be left while it waits for the next item', async (t) => {
  const election = client.election('scheduler').observe();
  t.strictSame(await election.next(), { done: false, value: null });
  const iterators: Record<string, AsyncGenerator<unknown, void, undefined>> = {
    watch: client.map('stock').watch(),
    'watch from the first entry on': client.map('stock').watch('', { initial: true }),
    'watch with a signal': client.map('stock').watch('', { signal: new AbortController().signal }),
    election,
    jobs: jobs.consume(),
  };
  for (const [name, iterator] of Object.entries(iterators)) {
    const next = iterator.next();
    t.strictSame(await iterator.return(), over, name);
    t.strictSame(await next, over, `${name}: the wait has ended`);
    t.strictSame(await iterator.next(), over, `${name}: nothing follows`);
  }
  await jobs.push(1);
  const job = await jobs.take({ waitMs: 60_000 });
  t.equal(job?.value, 1, 'the queue no longer counts on who has left');
  await job?.ack();
});

t.test('jobs can be left while as many are at hand as the worker may have', async (t) => {
  await jobs.pushMany([1, 2]);
  const iterator = jobs.consume();
  const { value: job } = await iterator.next();
  const next = iterator.next();
  t.strictSame(await iterator.return(), over);
  t.strictSame(await next, over);
  t.equal(job!.isOver, false, 'the job at hand is still to be finished');
  await job!.ack();
  t.equal((await jobs.status())!.waiting, 1);
});

t.test('`await using` leaves an iterator', async (t) => {
  const changes = client.map('stock').watch();
  const next = changes.next();
  await changes[Symbol.asyncDispose]();
  t.strictSame(await next, over);
});
