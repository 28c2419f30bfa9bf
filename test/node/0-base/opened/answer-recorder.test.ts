// @shares-process
import t from '../../../support/tap.ts';
import { AnswerFiles } from '../../../../lib/log/directory/answer-files.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import {
  AnswerRecorder,
  type AnswerRecorderDeps,
} from '../../../../lib/node/0-base/opened/answer-recorder.ts';

await t.test(
  'records that a backup still needs outlast the snapshot, and are read across files',
  async (t) => {
    const files = new AnswerFiles(new MemoryDisk(), '/answers', 1);
    for (let index = 1; index <= 20; index++) {
      files.add({
        index,
        term: 1,
        isWhole: index !== 9,
        isAnswered: true,
        digests: new Uint8Array(4 * index),
      });
      files.flush();
      if (index % 3 === 0) files.close();
    }
    const log = { snapshots: { latest: { meta: { index: 20 } } } };
    const recorder = new AnswerRecorder({ files, log, divergence: null } as unknown as AnswerRecorderDeps);
    const indexes = (first: number, last: number): number[] =>
      recorder.between(first, last).map(({ digests }) => digests.length / 4);
    recorder.keepsAfter = () => 4;
    recorder.flush();
    t.strictSame(indexes(5, 11), [5, 6, 7, 8, 10, 11]);
    t.strictSame(indexes(18, 25), [18, 19, 20]);
    recorder.keepsAfter = () => 20;
    recorder.flush();
    t.strictSame(indexes(5, 13), [13]);
  },
);

for (const next of ['flush', 'close'] as const)
  await t.test(`records that the disk has not let be dropped go with the next ${next}`, async (t) => {
    const disk = new MemoryDisk();
    const files = new AnswerFiles(disk, '/answers', 1);
    for (const index of [1, 2, 3])
      files.add({ index, term: 1, isWhole: true, isAnswered: true, digests: new Uint8Array(4) });
    files.flush();
    const deps = { files, log: { snapshots: {} }, logger: { warn: () => undefined }, divergence: null };
    const recorder = new AnswerRecorder(deps as unknown as AnswerRecorderDeps);
    disk.onCall = () => {
      throw new Error('EIO');
    };
    recorder.dropFrom(2);
    disk.onCall = null;
    t.equal(recorder.between(1, 3).length, 1);
    recorder[next]();
    t.equal([...files.read()].length, 1);
  });
