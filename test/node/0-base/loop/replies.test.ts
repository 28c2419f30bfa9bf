// @shares-process
// A program may serve a protocol of its own, and give the node a `Sink` for the answers.
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { MapOp } from '../../../../lib/data/maps/operations.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Kind, ReadLevel, Status } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { until } from '../../../support/until.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';

t.test('mayRead decides about a query that has waited', async (t) => {
  const node = await startOneNode(t);
  const map = Client.local(node).map('config');
  const cases = [
    [() => true, Status.ok],
    [() => false, Status.unauthorized],
  ] as const;
  for (const [mayRead, status] of cases) {
    const revision = await map.put('color', 'red');
    const frame = Buffer.concat([
      Buffer.alloc(12),
      encodeValue([MapOp.changes, 'config', '', revision, 60_000]),
    ]);
    frame.writeUInt32LE(frame.length - 4, 0);
    frame.set([Kind.query, ReadLevel.local], 4);
    const sink = { out: new ByteWriter(), mayRead, flush: () => undefined };
    node.query(frame, 0, frame.length, sink);
    await map.get('color');
    t.equal(sink.out.position, 0, 'it waits');
    await map.put('color', 'blue');
    await until('the answer', () => sink.out.position > 0);
    t.strictSame([sink.out.buffer[5], node.failure], [status, null]);
  }
});
