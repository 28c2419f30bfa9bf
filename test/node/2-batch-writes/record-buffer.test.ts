// @shares-process
import t from '../../support/tap.ts';
import type { ClusterClock } from '../../../lib/node/0-base/clock/cluster-clock.ts';
import type { Batch } from '../../../lib/node/2-batch-writes/batcher.ts';
import { RecordBuffer } from '../../../lib/node/2-batch-writes/record-buffer.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { recordBytes } from '../../../protocol/record.ts';

/** Each record fills a slab, and the cache keeps two. */
const BODY_BYTES = 1_500_000;
const OVERWRITTEN = 0xc1;

/** The records of a leader, and the byte counts of its data lanes. */
class Leader {
  readonly queued = [0, 0, 0, 0];
  readonly total = [0, 0, 0, 0];
  readonly slabs = new Set<unknown>();
  readonly #records = new RecordBuffer(1, { stamp: () => 0 } as unknown as ClusterClock);
  #index = 0;

  /** Adds a record that is filled with its index, queues it for `peers`, and returns its body. */
  write(...peers: number[]): Buffer {
    const index = ++this.#index;
    const slab = this.#records.batchArena.reserve(recordBytes(BODY_BYTES));
    const offset = slab.used;
    slab.used += recordBytes(BODY_BYTES);
    this.slabs.add(slab);
    const body = slab.bytes.subarray(offset + RECORD_HEADER_BYTES).subarray(0, BODY_BYTES);
    body.fill(index);
    this.#records.seal({ slab, offset, bodyBytes: BODY_BYTES } as Batch, index, 1);
    for (const peer of peers)
      this.#records.cache.send(peer, index, index, () => {
        this.queued[peer]! += BODY_BYTES;
        return (this.total[peer]! += BODY_BYTES);
      });
    this.#records.evict(index);
    this.recycle();
    return body;
  }

  /** Adds records that no socket holds. */
  pass(count: number): void {
    for (let n = 0; n < count; n++) this.write();
  }

  recycle(): void {
    this.#records.recycle({
      queuedBytes: (peer) => this.queued[peer]!,
      totalBytes: (peer) => this.total[peer]!,
    });
  }
}

t.test('records keep their bytes while a socket holds them', async (t) => {
  const leader = new Leader();
  for (const first of [1, 7]) {
    const inSocket = Array.from({ length: 6 }, () => leader.write(2));
    t.strictSame(
      inSocket.map((body) => body[0]! - first),
      [0, 1, 2, 3, 4, 5],
    );
    // The counts are the same whether the socket has sent the bytes, or was lost and replaced.
    leader.queued[2] = 0;
    leader.recycle();
    t.equal(inSocket[0]![0], OVERWRITTEN, 'the memory is released once the socket has sent it');
  }
});

t.test('a record waits for each of its sockets, but not for what they were given later', async (t) => {
  const leader = new Leader();
  const [first, second] = [leader.write(2, 3), leader.write(2, 3)];
  leader.pass(3);
  [leader.queued[2], leader.queued[3]] = [BODY_BYTES, BODY_BYTES + 1];
  leader.recycle();
  t.strictSame([first[0], second[0]], [1, 2], 'node 3 has not taken the last byte');
  leader.queued[3] = BODY_BYTES;
  leader.recycle();
  t.strictSame([first[0], second[0]], [OVERWRITTEN, 2]);
});

t.test('a slow socket holds only the slabs that were sent to it', async (t) => {
  const leader = new Leader();
  const held = leader.write(3);
  for (let n = 0; n < 100; n++) {
    leader.write(2);
    leader.queued[2] = 0;
  }
  t.equal(held[0], 1);
  t.ok(leader.slabs.size <= 5, `${leader.slabs.size} slabs`);
});

t.test('a reused slab does not wait for the sockets of its former records', async (t) => {
  const leader = new Leader();
  leader.write(2);
  leader.queued[2] = 0;
  leader.pass(10);
  const { size } = leader.slabs;
  leader.total[2] = 0;
  leader.pass(10);
  t.equal(leader.slabs.size, size);
});

t.test('the socket of a removed node keeps its records, also if the node is added again', async (t) => {
  const leader = new Leader();
  const closing = [leader.write(2), leader.write(2)];
  leader.total[2] = leader.queued[2] = 0;
  leader.pass(10);
  const added = leader.write(2);
  leader.pass(10);
  t.strictSame([closing[0]![0], closing[1]![0], added[0]], [1, 2, 13]);
  leader.queued[2] = 0;
  leader.recycle();
  t.equal(added[0], OVERWRITTEN);
});
