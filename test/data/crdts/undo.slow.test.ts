import { readdirSync } from 'node:fs';
import t from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { mistakes } from '../../restore/support/mistakes.ts';
import { until } from '../../support/until.ts';

const { clientOf, cordwood, deletions, node, url } = await mistakes(t);

await t.test('the drop of a CRDT cannot be undone, and both commands name the way back', async (t) => {
  const likes = clientOf('default').merged.counter('likes');
  await likes.add(7);
  await until('the copy', () =>
    readdirSync(url, { recursive: true }).some((name) => /journals.*-/.test(name as string)),
  );
  await until('the backup', () => node.metrics().backup!.lagMs === 0);
  await likes.drop();
  await deletions('default');
  const { stdout } = await cordwood('inspect', url);
  const [, to] = /CRDT counter likes.*\n +undo cannot .*not in the log.*\(--to (\d+) /.exec(stdout)!;
  t.match(await cordwood('undo', url, String(Number(to) + 1), '--yes'), {
    code: 1,
    stderr: new RegExp(`CRDT counter likes.*not in the log.*--to ${to} `),
  });
  await cordwood('restore', url, '--to', to!, '--voters', '1', '--data', `${url}-spare`);
  await using spare = await RaftNode.start({ autopilot: true, voters: 1, dataDir: `${url}-spare` });
  await using client = Client.local(spare);
  t.equal(await client.merged.counter('likes').get(), 7);
});
