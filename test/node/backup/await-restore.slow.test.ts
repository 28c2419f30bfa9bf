import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from '../../support/tap.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { PROGRAM, run } from '../../bin/support/run-command.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const dir = testDir(t);
const [port, ...peers] = await freePorts(4);
const cluster = peers.map((each) => `127.0.0.1:${each}`);
const backupTo = { url: `${dir}/backup`, waitForRestore: true };
const start = (id: number, folder: string, joinSignal?: AbortSignal): Promise<RaftNode> =>
  RaftNode.start({
    id,
    cluster,
    dataDir: `${dir}/${folder}/${id}`,
    backupTo,
    ...(joinSignal && { joinSignal }),
  });

await t.test('a late member of a new cluster does not wait, and one that is alone does', async (t) => {
  const nodes = await Promise.all([1, 2].map((id) => start(id, 'old')));
  const client = Client.local(nodes[0]!, { timeoutMs: 60_000 });
  await client.map('orders').put('a', 1);
  const { commitIndex } = nodes[0]!.status();
  await until('the backup', () => nodes.some((node) => node.metrics().backup!.shippedIndex >= commitIndex));
  nodes.push(await start(3, 'old'));
  await client.close();
  await Promise.all(nodes.map((node) => node.close()));

  const stop = new AbortController();
  process.on('warning', ({ message }) => message.includes('this node waits') && stop.abort());
  await t.rejects(start(1, 'empty', stop.signal), { code: 'ABORTED' });
});

await t.test('a server with the settings of the manifests starts when it has been restored', async (t) => {
  const place = ['--cluster', cluster[0]!, '--data', `${dir}/new`];
  const env = {
    ...process.env,
    CORDWOOD_ID: 'auto',
    CORDWOOD_BACKUP_TO: backupTo.url,
    CORDWOOD_WAIT_FOR_RESTORE: 'true',
  };
  const server = spawn(process.execPath, [PROGRAM, 'start', ...place, '--port', String(port)], { env });
  t.teardown(() => server.kill('SIGKILL') && once(server, 'close'));
  let log = '';
  for (const stream of [server.stdout, server.stderr]) stream.on('data', (text) => (log += String(text)));
  await until(
    () => `the warning: ${log}`,
    () => /this node waits.*cordwood restore/.test(log),
  );
  t.match(await run(['restore', backupTo.url, ...place, '--id', '1']), { code: 0 });
  await using client = await Client.connect({ addresses: [`127.0.0.1:${port}`], connectTimeoutMs: 60_000 });
  t.equal(await client.map('orders').get('a'), 1);
});
