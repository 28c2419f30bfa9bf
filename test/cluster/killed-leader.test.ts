// @shares-process
// Three real processes, of which one dies. leader-loss.slow.test.ts has the other ways to lose a leader.
import t from '../support/tap.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';

t.test('kill -9 of the leader in the middle of a thousand pipelined pushes', async (t) => {
  const cluster = await TestCluster.start(t);
  const client = await cluster.client({ timeoutMs: 30_000 });
  const leader = await cluster.settled();
  const { term } = (await leader.status())!;
  const sizes: number[] = [];
  let killed: Promise<unknown> | undefined;
  const pushes = Array.from({ length: 1000 }, (_, i) =>
    client
      .stack('pipelined')
      .push(i)
      .then((size) => {
        if (sizes.push(size) === 100) killed = leader.kill();
      }),
  );
  await Promise.all(pushes);
  t.equal(await client.stack('pipelined').size(), 1000, 'each ran once');
  t.equal(new Set(sizes).size, 1000, 'each was told a size of its own');
  await killed;
  leader.start();
  const next = await cluster.settled();
  t.ok((await next.status())!.term > term, 'there was an election');
});
