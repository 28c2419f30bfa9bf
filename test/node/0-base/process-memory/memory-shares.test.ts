// @shares-process
import t from '../../../support/tap.ts';
import {
  lendMemoryShare,
  processMemory,
  shareMemory,
} from '../../../../lib/node/0-base/process-memory/process-memory.ts';

const GIB = 2 ** 30;

t.test('nodes in other threads, and what they hold, count until their threads have ended', async (t) => {
  t.teardown(shareMemory());
  const memory = processMemory();
  const alone = memory.cacheShare!;
  const { share, release } = lendMemoryShare();
  t.ok(share.table[0]! >= 1 && share.table[1]! > 0, 'the other thread sees this one');
  share.table.set([share.table[0]!, (64 * GIB) / 1024], 2 * share.row);
  t.equal(memory.cacheShare, alone / 2);
  t.ok(memory.held().buffers >= 64 * GIB);
  t.ok(memory.held().heap < 64 * GIB, 'not against the limit of this heap');
  release();
  t.equal(memory.cacheShare, alone);
  t.ok(memory.held().buffers < 64 * GIB);
});
