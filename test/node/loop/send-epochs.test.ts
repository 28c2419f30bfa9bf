// @shares-process
import t from '../../support/tap.ts';
import type { ClusterClock } from '../../../lib/node/clock/cluster-clock.ts';
import { RecordBuffer, SendEpochs } from '../../../lib/node/loop/record-buffer.ts';
import type { Batch } from '../../../lib/node/loop/batcher.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { recordBytes } from '../../../protocol/record.ts';

const members = [1, 2, 3].map((id) => ({ id, peerAddress: `127.0.0.1:${id}` }));

function setUp(): { queued: number[]; total: number[]; epochs: SendEpochs; advance: () => number } {
  const queued = [0, 0, 0, 0];
  const total = [0, 0, 0, 0];
  const epochs = new SendEpochs({
    queuedBytes: (peer) => queued[peer]!,
    totalBytes: (peer) => total[peer]!,
  });
  return { queued, total, epochs, advance: () => epochs.advance(members, 1) };
}

t.test('without queued data, all epochs have passed', (t) => {
  const { epochs, advance } = setUp();
  const { current } = epochs;
  t.equal(advance(), current);
  t.ok(epochs.current > current);
  t.end();
});

t.test('an epoch passes under constant load when each socket has taken its data', (t) => {
  const { queued, total, epochs, advance } = setUp();
  total[2] = total[3] = queued[2] = queued[3] = 100;
  const epoch = epochs.current;
  t.ok(advance() < epoch);
  total[2] = total[3] = 200;
  [queued[2], queued[3]] = [100, 150];
  t.ok(advance() < epoch, 'node 3 has taken only half of it');
  t.ok(advance() < epoch);
  [total[3], queued[3]] = [300, 200];
  t.equal(advance(), epoch);
  t.end();
});

t.test('records keep their bytes while a socket holds them, from the first epoch on', async (t) => {
  const { queued, total, epochs } = setUp();
  const records = new RecordBuffer(1, { stamp: () => 0 } as unknown as ClusterClock);
  const bodyBytes = 1_500_000;
  let index = 0;
  const send = (): Buffer => {
    const slab = records.batchArena.reserve(recordBytes(bodyBytes));
    const offset = slab.used;
    slab.used += recordBytes(bodyBytes);
    const body = slab.bytes
      .subarray(offset + RECORD_HEADER_BYTES)
      .subarray(0, bodyBytes)
      .fill(++index);
    records.seal({ slab, offset, bodyBytes } as Batch, index, 1);
    queued[2]! += bodyBytes;
    total[2]! += bodyBytes;
    records.evict(index);
    records.recycle(epochs, members, 1);
    return body;
  };
  for (const first of [1, 7]) {
    const inSocket = Array.from({ length: 6 }, send);
    t.strictSame(
      inSocket.map((body) => body[0]! - first),
      [0, 1, 2, 3, 4, 5],
    );
    queued[2] = 0;
    records.recycle(epochs, members, 1);
    t.equal(inSocket[0]![0], 0xc1, 'the memory is released once the socket has sent it');
  }
});

t.test('the count of a node that was removed and added again starts anew', (t) => {
  const { queued, total, epochs, advance } = setUp();
  total[2] = queued[2] = 1_000;
  advance();
  const epoch = epochs.current;
  total[2] = queued[2] = 10;
  advance();
  t.ok(advance() < epoch, 'nothing of the new connection has been taken');
  queued[2] = 0;
  t.ok(advance() >= epoch);
  t.end();
});
