// @shares-process
import t from '../../support/tap.ts';
import { Client, CordwoodError } from '../../../lib/client.ts';
import { Kind } from '../../../protocol/constants.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ClockedClient } from '../support/fake-requests.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

t.test('calls that fail together have separate errors', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.leaderId = null;
  await using client = await ClockedClient.of(cluster, { timeoutMs: 80 });
  const calls = Array.from({ length: 5 }, (_, i) => client.stack('s').push(i));
  const [ends] = await Promise.all([Promise.allSettled(calls), client.pass(120)]);
  const errors = new Set(ends.map((end) => (end.status === 'rejected' ? (end.reason as unknown) : null)));
  t.equal(errors.size, 5);
  for (const error of errors) {
    if (!CordwoodError.is(error)) throw new Error('a call did not fail as it should', { cause: error });
    t.strictSame([error.code, error.outcome], ['NO_LEADER', 'not_applied']);
  }
});

t.test('an answered command of a batch has ended, whatever happens to the others', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('s').create();
  const node = cluster.node(1);
  const held: (() => void)[] = [];
  node.onFrame = (frame, link) => {
    if (frame.kind === Kind.command && held.length < 3) held.push(() => link.answer(frame));
    else link.answer(frame);
  };
  const calls = Array.from({ length: 6 }, (_, i) => client.stack('s').push(i));
  t.strictSame(await Promise.all(calls.slice(3)), [1, 2, 3]);
  t.equal(client.outstanding, 3);
  for (const answer of held) answer();
  t.strictSame(await Promise.all(calls.slice(0, 3)), [4, 5, 6]);
  t.equal(client.outstanding, 0);
});

t.test('a call with its own options does not join a batch', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses });
  await client.stack('s').create();
  const node = cluster.node(1);
  let isDeaf = true;
  node.onFrame = (frame, link) => {
    if (!isDeaf) link.answer(frame);
  };
  const controller = new AbortController();
  const [first, second, hurried, watched, last] = [
    client.stack('s').push(1),
    client.stack('s').push(2),
    client.stack('s').push(3, { timeoutMs: 50 }),
    client.stack('s').push(4, { signal: controller.signal }),
    client.stack('s').push(5),
  ];
  await t.rejects(hurried, { code: 'TIMEOUT' });
  const aborted = t.rejects(watched, { code: 'ABORTED' });
  controller.abort();
  await aborted;
  isDeaf = false;
  node.dropAll();
  t.strictSame(await Promise.all([first, second, last]), [1, 2, 3]);
});

t.test('drain ends if its calls fail in one batch with calls that were made after it', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const client = await Client.connect({ addresses: cluster.addresses });
  const calls = [client.stack('s').push(1), client.stack('s').push(2)];
  let isDrained = false;
  void client.drain().then(() => (isDrained = true));
  const ends = Promise.allSettled([...calls, client.stack('s').push(3)]);
  await client.close();
  await ends;
  await client.drain();
  t.ok(isDrained);
  t.equal(client.outstanding, 0);
});
