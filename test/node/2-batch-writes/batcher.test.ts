// @shares-process
import t from '../../support/tap.ts';
import { BatchSize } from '../../../lib/node/2-batch-writes/batcher.ts';

const KIB = 1 << 10;
const MIB = 1 << 20;

t.test('batches grow to what a millisecond is enough for', (t) => {
  const size = new BatchSize(MIB);
  t.equal(size.bytes, 64 * KIB);
  size.applied(size.bytes, 0.25);
  t.equal(size.bytes, 256 * KIB);
  size.applied(size.bytes, 0.1);
  t.equal(size.bytes, MIB, 'and no further');
  t.end();
});

t.test('batches shrink when all of the last ones took long', (t) => {
  const size = new BatchSize(MIB);
  size.applied(MIB, 0.5);
  for (let i = 0; i < 3; i++) size.applied(MIB, 8);
  t.equal(size.bytes, MIB, 'the thread may have waited for a core');
  size.applied(MIB, 8);
  t.equal(size.bytes, 128 * KIB);
  for (let i = 0; i < 4; i++) size.applied(MIB, 1000);
  t.equal(size.bytes, 32 * KIB, 'but they are never tiny');
  t.end();
});

t.test('a small batch changes nothing, because what it takes says little about its bytes', (t) => {
  const size = new BatchSize(MIB);
  for (let i = 0; i < 10; i++) size.applied(100, 1);
  t.equal(size.bytes, 64 * KIB);
  t.end();
});

t.test('no batch is larger than the node allows', (t) => {
  const size = new BatchSize(1000);
  t.equal(size.bytes, 1000);
  size.applied(1000, 0);
  t.equal(size.bytes, 1000);
  for (let i = 0; i < 4; i++) size.applied(1000, 1000);
  t.equal(size.bytes, 1000);
  t.end();
});
