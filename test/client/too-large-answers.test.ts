// @shares-process
// Answers that no node gives, or no follower passes on: asked for again they would come to the same end.
import t from '../support/tap.ts';
import { Client, Status } from '../../lib/client.ts';
import { Kind } from '../../protocol/constants.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { FakeCluster } from './support/fake-cluster.ts';

const TOLD = encodeValue({ code: 'TOO_LARGE', message: 'it ran, but its answer is too large' });

t.test('a command whose answer is too large fails at once, with or without a session', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  node.onFrame = (frame, link) => {
    if (frame.kind === Kind.command) link.respond(frame.requestId, Status.unknown, TOLD);
    else link.answer(frame);
  };
  for (const session of [true, false]) {
    await using client = await Client.connect({ addresses: cluster.addresses, session });
    const before = node.seen(Kind.command).length;
    await t.rejects(client.send('all'), { code: 'TOO_LARGE', outcome: 'unknown', message: /it ran/ });
    t.equal(node.seen(Kind.command).length, before + 1);
  }
});

t.test('an answer that is too large for a follower is requested from the leader later', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: [cluster.node(1).address] });
  await client.stack('a').push(1);
  const node = cluster.node(1);
  let answer: (() => void) | undefined;
  node.interceptCommands((frame, link) => {
    cluster.execute(frame);
    answer = () => link.respond(frame.requestId, Status.unknown, TOLD);
  });
  const size = client.stack('a').push(2);
  await node.until(() => answer !== undefined);
  const moved = new Promise<void>((resolve) => client.on('connect', () => resolve()));
  cluster.setLeader(2);
  await moved;
  answer!();
  t.equal(await size, 2);
  t.equal(cluster.applied.length, 2);
});
