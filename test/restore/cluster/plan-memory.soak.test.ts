// The plan of `restore --to` must not take the memory that the restore needs.
import t from '../../support/tap.ts';
import { limitedRewind } from '../support/limited-rewind.ts';
import { mistakes } from '../support/mistakes.ts';

const app = await mistakes(t);
const client = app.clientOf('shop');

await t.test('200 MB of jobs are restored within 512 MiB, and have their plan within 640 MiB', async (t) => {
  for (let i = 0; i < 200; i++)
    await client.queue('mail').pushMany(Array.from({ length: 100 }, () => '.'.repeat(10_000)));
  const { isWritten, peakMiB } = await limitedRewind(app, 512, 256);
  t.ok(isWritten && peakMiB < 512, `the peak is ${peakMiB} MiB`);
  // A command that runs from its sources needs about 100 MiB more than the built one.
  t.match(await limitedRewind(app, 640, 256), { plan: [{ jobs: { unfinished: 20_000 } }] });
});
