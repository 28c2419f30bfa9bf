import t from '../../../support/tap.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeOpenSession, encodeQuery } from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../../protocol/constants.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';
import type { RaftNode } from '../../../../lib/node/node.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';

async function answerTo(node: RaftNode, method: 'query' | 'submit'): Promise<unknown> {
  const [frame, out] = [new ByteWriter(), new ByteWriter()];
  if (method === 'query') encodeQuery(frame, 1, ReadLevel.local, new Uint8Array(0));
  else encodeOpenSession(frame, 1);
  node[method](frame.buffer, 0, frame.position, { out, flush: () => undefined });
  await until('the answer', () => out.position > 0);
  return decodeValue(out.buffer.subarray(FRAME_HEADER_BYTES, out.position));
}

t.test('registering a hold is all that a new failure mode needs', async (t) => {
  const started: Holds[] = [];
  t.capture(Holds.prototype, 'assertComplete', function (this: Holds) {
    started.push(this);
  });
  const cluster = await NodeCluster.start(t, 3);
  // Nodes start concurrently, so only a restart tells which instance belongs to which node.
  await cluster.stop(1);
  const node = await cluster.startNode(1);
  await until('node 1 to catch up', () => node.isCaughtUp());
  await until('node 1 to lead', async () => {
    await (await cluster.leader()).transferLeadershipTo(1).catch(() => undefined);
    return node.status().role === 'leader';
  });

  let isInForce = true;
  const { appliedIndex } = node.status();
  started.at(-1)!.register({
    name: 'overheated',
    why: () => 'the node is too hot',
    applyLimit: () => (isInForce ? 0 : Infinity),
    readRefusal: () => (isInForce ? { status: Status.busy, message: 'no reads' } : null),
    writeRefusal: () => (isInForce ? { status: Status.busy, message: 'no writes' } : null),
    isOutOfService: () => isInForce,
    stopsLeading: () => isInForce,
  });
  t.equal(await node.isCaughtUp(), false);
  await until('another node to lead', () => (node.status().leader ?? 1) !== 1);
  t.match(await answerTo(node, 'query'), { code: 'BUSY', message: 'no reads' });
  t.match(await answerTo(node, 'submit'), { code: 'BUSY', message: 'no writes' });
  await until('the finding', () =>
    node.explain().findings.some(({ message }) => message.endsWith('too hot')),
  );
  t.equal(node.status().appliedIndex, appliedIndex);

  isInForce = false;
  await until('node 1 to recover', () => node.isCaughtUp());
  await until('the entry of the new leader', () => node.status().appliedIndex > appliedIndex);
});
