// @shares-process
import t from '../support/tap.ts';
import { combine, LockPart, QueuePart } from '../../lib/primitives.ts';
import { startServer } from '../../lib/server.ts';
import { startOnFiles } from '../support/cluster/one-node.ts';

t.test('a machine of your own has the routes of its parts, and no others', async (t) => {
  const machine = combine({ name: 'scheduler', parts: [new QueuePart(), new LockPart()] });
  const node = await startOnFiles(t, { machine });
  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  await node.ready();
  const statusOf = async (path: string, body?: string): Promise<number> => {
    const answer = await fetch(
      `http://${server.address}${path}`,
      body === undefined ? {} : { method: 'POST', body },
    );
    await answer.arrayBuffer();
    return answer.status;
  };
  t.equal(await statusOf('/v1/locks/report', '{"owner":"a","ttlMs":60000}'), 200);
  t.equal(await statusOf('/v1/locks'), 200);
  t.equal(await statusOf('/v1/queues'), 200);
  t.equal(await statusOf('/v1/maps'), 400);
});
