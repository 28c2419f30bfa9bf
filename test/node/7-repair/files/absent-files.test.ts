// @shares-process
import t from '../../../support/tap.ts';
import { AbsentFiles } from '../../../../lib/node/7-repair/files/absent-files.ts';

t.test('60,000 files are opened a few in each turn, and not for each query', async (t) => {
  const all = Array.from({ length: 60_000 }, (_, i) => ({ number: i + 1, liveBytes: 1, writtenBytes: 1 }));
  let [missing, opened, nowMs] = [59_999, 0, 0];
  const absenceOf = ({ file }: { file: number }): string | null => {
    opened++;
    return file === missing ? 'missing' : null;
  };
  const files = { byNumber: new Map(all.map((file) => [file.number, file])), device: { absenceOf } };
  const absent = new AbsentFiles({
    loop: { stopped: false },
    options: { electionTimeoutMs: 100, runtime: { now: () => nowMs, defer: setImmediate } },
    state: { pager: { files } },
  } as never);
  let most = 0;
  const search = async (): Promise<unknown> => {
    for (opened = 0; absent.find() === 'unknown'; opened = 0) {
      await new Promise(setImmediate);
      most = Math.max(most, opened);
    }
    return absent.find();
  };

  t.equal(await search(), all[59_998]);
  missing = 0;
  t.equal(await search(), 'none');
  t.equal(opened, 0);
  [missing, nowMs] = [5000, 1000];
  t.equal(await search(), all[4999]);
  t.ok(most > 0 && most <= 64, `${most} at once`);
});
