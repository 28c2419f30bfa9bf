// A folder that the host of a virtual machine shares with it: nothing is synced unless asked for, and directories never.
import path from 'node:path';
import t from '../../support/tap.ts';
import { mountFuse, noFuse } from '../../support/fuse/mount-fuse.ts';
import { freePorts } from '../../support/free-ports.ts';
import { http } from '../../support/cluster/http-stacks.ts';
import { TestNode } from '../../support/cluster/test-node.ts';
import { until } from '../../support/until.ts';
import { testDir } from '../../support/test-dir.ts';

t.test('a node on a shared folder', { skip: noFuse }, async (t) => {
  const mount = await mountFuse(t);
  if (mount === null) {
    t.comment('this machine does not let a file system be mounted');
    return;
  }
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const data = path.join(mount.path, 'data');
  const cluster = `127.0.0.1:${peerPort}`;
  const node = new TestNode({
    id: 1,
    clientPort,
    peerPort,
    cluster,
    dir: testDir(t),
    args: ['--data', data],
  });
  const isReady = async (): Promise<boolean> =>
    (await http(`${node.url}/readyz`, '', { method: 'GET' })).status === 200;
  node.start();
  t.teardown(() => node.kill());
  await until('the node to serve', isReady);
  await until('its warning', () => node.logTail().includes('cannot make file names durable'));
  t.match(
    node.logTail(),
    /^.* WARN {2}this file system cannot make file names durable.* directory=.*EINVAL: invalid argument, fsync '.*$/m,
  );
  const explained = await http(`${node.url}/v1/explain`, '', { method: 'GET' });
  t.match(explained.body.toString(), /"SETUP".*cannot make file names durable/);
  for (const value of ['a', 'b', 'c']) {
    t.equal((await http(`${node.url}/sPush`, `jobs,${value}`)).status, 200);
  }
  const { diskFreeBytes } = (await node.status())!;
  t.ok(diskFreeBytes > 0 && diskFreeBytes <= 256 << 20, 'as much as there is');
  await node.kill();
  mount.cutPower();
  node.start();
  await until('the node to serve again', isReady);
  t.equal(
    (await http(`${node.url}/sSize`, 'jobs')).body.toString().trim(),
    '3',
    'what was answered is there',
  );
});
