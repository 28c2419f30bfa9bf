import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from '../../../support/tap.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { PROGRAM, run } from '../../../bin/support/run-command.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { testDir } from '../../../support/test-dir.ts';
import { PATIENCE_MS, until } from '../../../support/until.ts';
import { cpSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { startServer } from '../../../../lib/server.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import type { Logger } from '../../../../lib/util/logger.ts';

const dir = testDir(t);
const [port, ...peers] = await freePorts(4);
const cluster = peers.map((each) => `127.0.0.1:${each}`);
const backupTo = { url: `${dir}/backup` };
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

await t.test('restore does not choose between the data and a cluster that began without it', async (t) => {
  const url = `${dir}/forked`;
  cpSync(backupTo.url, url, { recursive: true });
  const runtime = { ...systemRuntime, wallNow: () => Date.now() + 3 * 86_400_000 };
  const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/fresh`, runtime };
  const node = await RaftNode.start({ ...options, backupTo: { url, waitForRestore: false } });
  await until('the first base', () => node.metrics().backup!.shippedIndex > 0);
  await node.close();
  t.match(await run(['restore', url, '--cluster', cluster[0]!, '--data', `${dir}/chosen`]), {
    code: 1,
    stderr: /Choose with --history/,
  });
});

await t.test('a server with the settings of the manifests starts when it has been restored', async (t) => {
  const place = ['--cluster', cluster[0]!, '--data', `${dir}/new`];
  const env = {
    ...process.env,
    CORDWOOD_ID: 'auto',
    CORDWOOD_BACKUP_TO: backupTo.url,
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
  await using client = await Client.connect({
    addresses: [`127.0.0.1:${port}`],
    timeoutMs: PATIENCE_MS,
    connectTimeoutMs: PATIENCE_MS,
  });
  t.equal(await client.map('orders').get('a'), 1);
});

function recorder(): { logger: Logger; lines: string[] } {
  const lines: string[] = [];
  const quiet = (): void => undefined;
  return {
    lines,
    logger: { debug: quiet, info: quiet, error: quiet, warn: (_, text) => void lines.push(text) },
  };
}

const suggestedIn = (text: string): string[] | undefined =>
  /cordwood (restore .*? --data \S+?)\.?(?: |$)/.exec(text)?.[1]!.split(' ');

/** Runs a single node in `folder`, which ships one more value to the backup beside it. */
async function ship(folder: string, value: number): Promise<typeof backupTo> {
  const own = { url: `${folder}-backup` };
  await using node = await RaftNode.start({
    id: 1,
    cluster: ['127.0.0.1:0'],
    dataDir: folder,
    backupTo: own,
    logger: recorder().logger,
  });
  await using client = Client.local(node);
  await until('the base', () => node.metrics().backup!.shippedIndex > 0);
  await client.map('orders').put('a', value);
  return own;
}

for (const layout of ['own-volumes', 'shared-volume', 'one-host'])
  await t.test(
    `replicas with a list are restored with the commands that they suggest: ${layout}`,
    async (t) => {
      const own = await ship(`${dir}/${layout}`, 7);
      const list = (await freePorts(3)).map((each) => `127.0.0.1:${each}`);
      const logs = list.map(recorder);
      const starts = list.map((peerAddress, i) =>
        RaftNode.start({
          autopilot: true,
          cluster: list,
          backupTo: own,
          logger: logs[i]!.logger,
          dataDir: `${dir}/${layout}-${layout === 'own-volumes' ? i : 'all'}`,
          ...(layout !== 'one-host' && { peerAddress }),
        }),
      );
      t.teardown(() => Promise.all(starts.map(async (node) => (await node).close())));
      const commands = await Promise.all(
        logs.map(({ lines }) => until('the warning', () => suggestedIn(lines.join()))),
      );
      // The third replica joins the restored majority automatically, under a new ID.
      for (const command of commands.slice(0, layout === 'one-host' ? 1 : 2))
        t.match(await run(command), { code: 0 });
      const nodes = await Promise.all(starts);
      t.strictSame(
        nodes.map(({ id }) => id).sort((a, b) => a - b),
        [1, 2, layout === 'one-host' ? 3 : 4],
      );
      await using client = Client.local(nodes[2]!, { timeoutMs: 60_000 });
      t.equal(await client.map('orders').get('a'), 7);
    },
  );

for (const way of ['restore', 'member remove'])
  await t.test(`the third server waits beside a restored majority until: ${way}`, async (t) => {
    const folder = `${dir}/third-${way.replace(' ', '-')}`;
    const { url } = await ship(folder, 7);
    const [ownPort, ...ports] = await freePorts(6);
    const addresses = ports.map((each) => `127.0.0.1:${each}`);
    const list = addresses.slice(2);
    const place = (id: number): string[] => ['--cluster', list.join(), '--data', `${folder}-${id}`];
    const restore = async (id: number): Promise<void> =>
      void t.match(await run(['restore', url, ...place(id), '--id', String(id)]), { code: 0 });
    await Promise.all(
      [1, 2].map(async (id) => {
        await restore(id);
        const node = await RaftNode.start({
          id,
          cluster: list,
          dataDir: `${folder}-${id}`,
          clientAddress: addresses[id - 1]!,
          logger: recorder().logger,
        });
        const server = await startServer({ node, listen: { port: ports[id - 1]! } });
        t.teardown(() => server.close().then(() => node.close()));
      }),
    );
    const flags = ['--id', 'auto', '--peer-address', list[2]!, '--backup-to', url, '--wait-for-restore'];
    const third = spawn(process.execPath, [
      PROGRAM,
      'start',
      ...place(3),
      '--port',
      String(ownPort),
      ...flags,
    ]);
    t.teardown(() => third.kill('SIGKILL') && once(third, 'close'));
    let log = '';
    for (const stream of [third.stdout, third.stderr]) stream.on('data', (text) => (log += String(text)));
    const suggested = (verb: string): Promise<string[]> =>
      until(
        () => `member ${verb} in: ${log}`,
        () => new RegExp(` (member ${verb} .*?--addr [\\d.:,]+\\d)`).exec(log)?.[1]!.split(' '),
      );
    const removal = await suggested('remove');
    if (way === 'restore') await restore(3);
    else {
      t.match(await run(removal), { code: 0 });
      await until(
        () => `the third to be up: ${log}`,
        () => log.includes('node is up'),
      );
      t.match(await run(await suggested('add')), { code: 0 });
    }
    await until('the third to be ready', () =>
      fetch(`http://127.0.0.1:${ownPort}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      ),
    );
  });

await t.test(
  'a directory that cannot be read, or lacks only its identity, is not called empty',
  async (t) => {
    mkdirSync(`${dir}/loop`);
    // Unlike missing permissions, this also fails for root.
    symlinkSync('1', `${dir}/loop/1`);
    await t.rejects(start(1, 'loop'), /ELOOP/);

    const dataDir = `${dir}/old/1`;
    rmSync(`${dataDir}/identity`);
    const [stop, { logger, lines }] = [new AbortController(), recorder()];
    const starting = RaftNode.start({ id: 1, cluster, dataDir, backupTo, logger, joinSignal: stop.signal });
    t.match(await until('the warning', () => lines[0]), /has data, .* but no identity file/);
    stop.abort();
    await t.rejects(starting, { code: 'ABORTED' });
  },
);

await t.test('an older directory beside a newer backup is reported as that', async (t) => {
  const [folder, dataDir] = [`${dir}/newer`, `${dir}/older`];
  await ship(folder, 1);
  cpSync(folder, dataDir, { recursive: true });
  const own = await ship(folder, 2);
  await using node = await RaftNode.start({
    id: 1,
    cluster: ['127.0.0.1:0'],
    dataDir,
    backupTo: own,
    logger: recorder().logger,
  });
  const { message } = await until('the finding', () =>
    node.explain().findings.find(({ code }) => code === 'BACKUP_SHARED'),
  );
  t.match(message, /^this cluster was started from an older copy/);
  t.strictSame(suggestedIn(message)!.slice(-4), ['--id', '1', '--data', dataDir]);
});
