import { once } from 'node:events';
import { realpathSync } from 'node:fs';
import t from '../../support/tap.ts';
import { readJson } from '../../../lib/server/conversions/json-thread.ts';

t.test('a thread that could not start is started for the next large text', async (t) => {
  const text = Buffer.from(`[${'1,'.repeat(100_000)}1]`);
  const { native } = realpathSync;
  // As if the working directory had been removed.
  realpathSync.native = () => {
    throw new Error('ENOENT');
  };
  const here = await readJson(text, 8).finally(() => (realpathSync.native = native));
  let threads = 0;
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  void once(process, 'worker').then(() => threads++);
  t.ok(Buffer.from((await readJson(text, 8)).bytes).equals(here.bytes));
  t.equal(threads, 1);
});
