// Names and identities that 0.15.0 has stored, and a directory from before there were any.
import t from '../../support/tap.ts';
import { Client, type RaftNode } from '../../../lib/index.ts';
import { identityIn } from '../../../lib/log/directory/data-directory.ts';
import { cordwood } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { unpack } from '../support/packed-files.ts';
import { ADDRESS, startNamed } from '../support/story-0.15.0.ts';

const IDENTITY = '94946b42-2154687eaa305e9113ab04229b42151a';
const WRONG = { code: 'WRONG_CLUSTER' };
const dir = testDir(t, { new: {}, old: {} });
unpack('data-0.15.0', `${dir}/new`);
unpack('data-0.4.0', `${dir}/old`);

async function identityWithData(node: RaftNode): Promise<string> {
  await using client = Client.local(node, { timeoutMs: 60_000 });
  t.strictSame(await client.stack('names').popMany(5), ['production', 'shop']);
  return await until('the identity', () => node.status().clusterIdentity);
}

await t.test('a renamed directory', async (t) => {
  await t.rejects(startNamed(`${dir}/new/renamed`, 'shop'), WRONG);
  await using node = await startNamed(`${dir}/new/renamed`, 'production');
  t.equal(await identityWithData(node), IDENTITY);
});

await t.test('its backups, and a restored directory that has never started', async (t) => {
  const place = ['--cluster', ADDRESS, '--id', '1', '--data'];
  for (const source of ['bucket', 'file.backup'])
    await cordwood(['restore', `${dir}/new/${source}`, ...place, `${dir}/new/from-${source}`]);
  for (const name of ['restored', 'from-bucket', 'from-file.backup']) {
    await t.rejects(startNamed(`${dir}/new/${name}`, 'shop'), WRONG);
    await using node = await startNamed(`${dir}/new/${name}`, 'production');
    t.not(await identityWithData(node), IDENTITY);
  }
  const backupTo = { url: `${dir}/new/bucket`, restoreIfEmpty: true };
  await t.rejects(startNamed(`${dir}/diskless`, 'shop', { backupTo }), WRONG);
  await using node = await startNamed(`${dir}/diskless`, 'production', { backupTo });
  t.equal(await identityWithData(node), IDENTITY);
});

await t.test('an earlier directory records the first name that its ID allows', async (t) => {
  await t.rejects(startNamed(`${dir}/old/killed`, 'production'), { ...WRONG, message: /has no clusterName/ });
  for (const [name, formerClusterName] of [['killed', ''], ['recovered']] as const) {
    const path = `${dir}/old/${name}`;
    t.equal(identityIn(path)!.clusterName, undefined);
    const node = await startNamed(path, 'production', { formerClusterName });
    await node.ready();
    t.equal(node.status().clusterIdentity, undefined);
    await node.activateFeatures();
    await until('the identity', () => node.status().clusterIdentity);
    await node.close();
    await t.rejects(startNamed(path, ''), { ...WRONG, message: /has the clusterName "production"/ });
  }
});
