// @shares-process
// The advice of `LAST_COPY` restores a value that was only in the log of a member.
import { readFileSync, writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { all, DamagedCluster, keyOf, withoutRounds } from '../../sim/support/damaged-cluster.ts';
import { adviceOf, caughtUp, holdUp, leaveBehind, VALUE } from '../../sim/support/left-behind.ts';
import { pageFilesOf } from '../../sim/support/paged-cluster.ts';
import { unpack } from '../../node/support/packed-files.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { CommandHost } from '../../bin/support/run-command.ts';

const JOB = Buffer.alloc(3000, 'job');
const host = new CommandHost();
t.teardown(() => host.close());

for (const base of ['no snapshot', 'a snapshot with a gap'])
  await t.test(`of a member with ${base}`, async (t) => {
    const dir = testDir(t);
    const cluster = new DamagedCluster(3);
    if (base !== 'no snapshot') {
      const queue = cluster.client.queue('q');
      await cluster.one(queue.push(JOB));
      await cluster.withValues(20);
      // More than one chunk of the file holds.
      await cluster.churn(40);
      await cluster.one(queue.take());
    }
    const away = await leaveBehind(cluster);
    for (const path of pageFilesOf(away)) {
      const at = Buffer.from(away.storage.disk.content(path)).indexOf(JOB);
      if (at >= 0) away.storage.disk.corrupt(path, at, 3);
    }
    away.storage.tainted = true;
    away.storage.damages++;
    away.start();
    await caughtUp(cluster, away);
    const file = `${dir}/last.backup`;
    writeFileSync(file, away.storage.disk.content(adviceOf(away)!.split(' ')[0]!));
    const [, last] = /log +up to entry (\d+)/.exec((await host.run(['inspect', file])).stdout)!;

    const peer = `127.0.0.1:${(await freePorts(1))[0]!}`;
    t.match(await host.run(['restore', file, '--cluster', peer, '--data', `${dir}/new`, '--id', '1']), {
      code: 0,
    });
    const node = await RaftNode.start({ id: 1, cluster: [peer], dataDir: `${dir}/new` });
    const server = await startServer({ node, listen: { port: 0 } });
    try {
      const run = async (...args: string[]): Promise<string> => {
        const { stdout, stderr } = await host.run([...args, '--addr', server.address]);
        return stdout + stderr;
      };
      t.match(await run('map', 'get', 'v', keyOf(7)), VALUE);
      const restore = (...more: string[]): Promise<string> =>
        run('restore', file, '--map', 'v', '--as', 'old', ...more);
      t.match(await restore('--to', `${Number(last) + 1}`), 'must be the index of an entry from');
      if (base === 'no snapshot') {
        t.match(await restore(), `at entry ${last!}`);
        t.match(await run('map', 'get', 'old', keyOf(7)), VALUE);
      } else {
        const advice = await restore();
        t.match(advice, 'needs data that the backup lacks');
        const [, before] = /--to (\d+)/.exec(advice)!;
        t.match(await restore('--to', before!), `at entry ${before!}`);
      }
    } finally {
      await server.close();
      await node.close();
    }
  });

await t.test('a command that an amendment has refused does not run', async (t) => {
  const dir = testDir(t);
  unpack('losses-0.3.0', dir);
  const [file, index] = [`${dir}/replaced.backup`, Number(readFileSync(`${dir}/amended-index`, 'utf8'))];
  const peer = `127.0.0.1:${(await freePorts(1))[0]!}`;
  await host.run(['restore', file, '--cluster', peer, '--data', `${dir}/new`, '--id', '1']);
  const node = await RaftNode.start({ id: 1, cluster: [peer], dataDir: `${dir}/new` });
  const server = await startServer({ node, listen: { port: 0 } });
  try {
    const run = async (...args: string[]): Promise<string> =>
      (await host.run([...args, '--addr', server.address])).stdout.trim();
    await run('restore', file, '--stack', 'a', '--as', 'all');
    await run('restore', file, '--stack', 'a', '--as', 'early', '--to', `${index}`);
    for (const name of ['a', 'all', 'early']) t.equal(await run('size', name), '3', name);
  } finally {
    await server.close();
    await node.close();
  }
});

await t.test('of a member that was held up by damage of its own', async (t) => {
  withoutRounds(t);
  const dir = testDir(t);
  const cluster = new DamagedCluster(3);
  const behind = await holdUp(cluster);
  await caughtUp(cluster, behind);
  writeFileSync(`${dir}/last`, behind.storage.disk.content(adviceOf(behind)!.split(' ')[0]!));
  const backup = await cluster.one(cluster.leader.raft!.backup());
  writeFileSync(`${dir}/live`, Buffer.concat(await cluster.one(all(backup))));
  const startFrom = async (file: string, needsGap = false) => {
    const peer = `127.0.0.1:${(await freePorts(1))[0]!}`;
    const into = (dataDir: string): string[] => ['--cluster', peer, '--data', dataDir, '--id', '1'];
    const start = (dataDir: string): Promise<RaftNode> =>
      RaftNode.start({ id: 1, cluster: [peer], electionTimeoutMs: 200, dataDir });
    await host.run(['restore', file, ...into(`${file}-data`)]);
    let node = await start(`${file}-data`);
    if (needsGap) {
      const waits = (): boolean => JSON.stringify(node.explain()).includes('may have been acknowledged');
      await until('the node waits', waits).finally(() => node.close());
      t.match(await host.run(['recover', `${file}-data`, ...into(`${file}-recovered`), '--yes']), {
        code: 0,
        stdout: /DROPPED: entry [^]*In all, 1 command /,
      });
      node = await start(`${file}-recovered`);
    }
    const server = await startServer({ node, listen: { port: 0 } });
    t.teardown(() => server.close().then(() => node.close()));
    return (...args: string[]) => host.run([...args, '--addr', server.address]);
  };

  const live = await startFrom(`${dir}/live`);
  t.match(await live('restore', `${dir}/last`, '--lost'), { stderr: /new cluster.*cordwood backup FILE/ });
  const spare = await startFrom(`${dir}/last`, true);
  t.match(await spare('backup', `${dir}/replayed`), { code: 0 });
  t.match(await live('restore', `${dir}/replayed`, '--lost'), { code: 0, stdout: 'exactly' });
  t.match(await live('map', 'get', 'v', keyOf(7)), { stdout: VALUE });
});
