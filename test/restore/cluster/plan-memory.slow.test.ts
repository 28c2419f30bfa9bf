// The plan of `restore --to` must not take the memory that the restore needs.
import t from '../../support/tap.ts';
import { limitedRewind } from '../support/limited-rewind.ts';
import { mistakes } from '../support/mistakes.ts';

const app = await mistakes(t);
const client = app.clientOf('shop');

await t.test('a plan is left out if the container has no room for it', async (t) => {
  await client.queue('mail').push(1);
  t.match(await limitedRewind(app, 512, 256), { isWritten: true, plan: [{ jobs: { unfinished: 1 } }] });
  t.match(await limitedRewind(app, 128, 256), {
    isWritten: true,
    plan: null,
    stderr: /not available.* 128 MiB/,
  });
});

await t.test('a plan is left out if data other than jobs would fill the heap', async (t) => {
  for (let round = 0; round < 20; round++)
    await Promise.all(
      Array.from({ length: 5000 }, (_, n) => client.stack(`${round}/${n}`.padEnd(200)).push(0)),
    );
  t.match(await limitedRewind(app, 4096, 48), {
    isWritten: true,
    plan: null,
    stderr: /not available.*max-old-space-size/,
  });
});
