// What a client does while its node refuses a pop as `busy`.
import t, { type Test } from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { opOf } from '../../lib/bytes/msgpack-in-place.ts';
import { encodeErrorResponse, frameRequestId } from '../../protocol/client/client-codec.ts';
import { frameEnd, nonEmptyCommandStart } from '../../protocol/client/write-frame.ts';
import { Status } from '../../protocol/constants.ts';
import { serveOneNode } from '../server/support/serve-one-node.ts';
import { until } from '../support/until.ts';

/** Returns a client whose pops are refused until `node.isShort` is cleared. */
async function connectToShortNode(t: Test) {
  const { node: real, server } = await serveOneNode(t);
  const node = { isShort: true, refusals: 0 };
  const submit = real.submit.bind(real);
  real.submit = (bytes, start, end, sink) => {
    for (let at = start, next; at < end; at = next) {
      next = frameEnd(bytes, at);
      const command = nonEmptyCommandStart(bytes, at, next);
      if (node.isShort && command >= 0 && opOf(bytes, command, next) === StackOp.pop) {
        node.refusals++;
        encodeErrorResponse(sink.out, frameRequestId(bytes, at), Status.busy, 'BUSY', 'retry later');
        setImmediate(() => sink.flush());
      } else submit(bytes, at, next, sink);
    }
  };
  const client = await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
  t.teardown(() => client.close());
  return { node, client };
}

t.test('a pop of the library that finds no memory does not run, and keeps the order of writes', async (t) => {
  const { node, client } = await connectToShortNode(t);
  await client.stack('s').pushMany([0, 1]);
  await t.rejects(client.stack('s').pop({ timeoutMs: 2000 }), { code: 'BUSY', outcome: 'not_applied' });
  const pipeline = Promise.all([
    client.stack('s').push(3),
    client.stack('s').pop(),
    client.stack('s').pop(),
    client.stack('s').push(4),
  ]);
  await until('the push', async () => (await client.stack('s').size({ level: 'local' })) === 3);
  node.isShort = false;
  t.strictSame(await pipeline, [3, 3, 1, 2]);
});

t.test('a client renews its leases while its pop is refused', async (t) => {
  const { node, client } = await connectToShortNode(t);
  await client.stack('s').push('value');
  await client.queue('q').push('job');
  const job = (await client.queue('q').take())!;
  const popped = client.stack('s').pop();
  await until('the refusal', () => node.refusals > 0);
  await client.stack('s').size({ level: 'local' });
  await job.extend();
  t.equal(await client.stack('s').size({ level: 'local' }), 1, 'the pop is still waiting');
  node.isShort = false;
  t.equal(await popped, 'value');
});
