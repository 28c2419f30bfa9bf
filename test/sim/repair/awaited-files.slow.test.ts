// @shares-process
// After a crash of all nodes, acknowledged commands in their logs need a job that none can read.
import t from '../../support/tap.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { DamagedCluster } from '../support/damaged-cluster.ts';
import { pageFilesOf } from '../support/paged-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const LOST = Buffer.alloc(3000, 'lost ');

for (const [size, end] of [
  [1, 'allowed'],
  [3, 'moved back'],
] as const)
  t.test(`an acknowledged take waits until its file is ${end}, nodes: ${size}`, async (t) => {
    // A cluster at rest does not test its readiness with a read.
    const cluster = new DamagedCluster(size, { options: { snapshotLogBytes: 1 << 30, restMs: 300 } });
    const { client, nodes } = cluster;
    await cluster.one(client.queue('q').push(LOST));
    await cluster.withValues(60);
    const job = (await cluster.one(client.queue('q').take()))!;
    await cluster.one(
      client.transaction((tx) => {
        tx.ack(job);
        tx.map('done').put('k', 'acknowledged');
      }),
    );
    for (const node of nodes) node.crash(false);
    const files = nodes.flatMap((node) => {
      const { disk } = node.storage;
      node.storage.tainted = true;
      return pageFilesOf(node)
        .filter((path) => Buffer.from(disk.content(path)).includes(LOST))
        .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
        .slice(0, 1)
        .map((path) => ({ disk, path }));
    });
    for (const { disk, path } of files)
      if (end !== 'allowed') disk.rename(path, `${path}.away`);
      else
        disk.onCall = (call) => {
          if (call.path === path && call.operation === 'open') throw systemError('EACCES', 'EACCES');
          return undefined;
        };
    for (const node of nodes) node.start();
    await cluster.halted();
    t.match(
      JSON.stringify(nodes[0]!.raft!.explain().findings),
      end === 'allowed' ? /read and write access to pages/ : /is missing.*pages back/,
    );
    for (const { raft } of nodes) t.equal(await cluster.one(raft!.isCaughtUp()), false);
    for (const { disk, path } of files)
      if (end === 'allowed') disk.onCall = () => undefined;
      else disk.rename(`${path}.away`, path);
    t.equal(await cluster.one(client.map('done').get('k')), 'acknowledged');
    await cluster.one(client.stack('s').push(1));
    t.equal(cluster.leader.raft![INTERNALS].state.refusals.recorded.commands.length, 0);
  });
