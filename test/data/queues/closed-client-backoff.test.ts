// @shares-process
import t from '../../support/tap.ts';
import { ClosedClientBackoff } from '../../../lib/data/queues/client/worker/closed-client-backoff.ts';
import { Client, CordwoodError } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';

t.test('the rest doubles up to a limit, and only a series of successes ends it', async (t) => {
  const backoff = new ClosedClientBackoff();
  const closed = new Error('wrapped', { cause: new CordwoodError('CLOSED', 'the client is closed') });
  const rests = Array.from({ length: 8 }, () => (backoff.noteSuccess(), backoff.restMsAfter(closed)));
  t.strictSame(rests, [0, 500, 1000, 2000, 4000, 8000, 10_000, 10_000]);
  t.equal(backoff.restMsAfter(new Error('another failure')), 0);
  for (let i = 0; i < 20; i++) backoff.noteSuccess();
  t.equal(backoff.restMsAfter(closed), 0);
});

t.test('a worker whose handlers use a closed client does not fail its whole queue', async (t) => {
  const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
  const closed = Client.local(node);
  await closed.close();
  const queue = client.queue('mail');
  await queue.pushMany(Array<number>(40).fill(0), { maxTries: 1 });
  const stop = new AbortController();
  let errors = 0;
  const working = queue.work(() => closed.counter('n').add(), {
    signal: stop.signal,
    onError: () => errors++,
  });
  await until('two jobs fail', () => errors >= 2);
  // Without a backoff, the worker would fail all jobs within these round trips.
  for (let i = 0; i < 100; i++) await client.counter('n').add();
  stop.abort();
  await working;
  t.ok((await queue.stats())!.waiting >= 20);
});
