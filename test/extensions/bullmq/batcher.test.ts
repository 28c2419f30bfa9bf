// @shares-process
import t from '../../support/tap.ts';
import { Batcher } from '../../../lib/extensions/bullmq/client/batcher.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

/** Returns the commands that leave if the batch of these calls is refused with `BUSY`. */
async function sentFor(...calls: [name: string, ...inputs: unknown[]][]): Promise<string[]> {
  const [sent, options] = [[] as string[], {}];
  const batcher = new Batcher(async (name) => {
    sent.push(name);
    if (name === 'batch') throw new CordwoodError('BUSY', 'refused until the time limit');
  });
  const send = (name: string, ...inputs: unknown[]): Promise<unknown> =>
    batcher.send(name, 'q', inputs, options);
  await Promise.allSettled([send('take'), ...calls.map((call) => send(...call))]);
  return sent.slice(1);
}

t.test('after BUSY, a batch is split only if it takes a job', async (t) => {
  t.strictSame(await sentFor(['add', []], ['complete', '1', null]), ['batch']);
  t.strictSame(await sentFor(['add', []], ['complete', '1', ['token']]), ['batch', 'add', 'complete']);
});
