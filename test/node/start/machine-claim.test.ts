// @shares-process
import t from '../../support/tap.ts';
import { defineMachine } from '../../../lib/machine/defined/define-machine.ts';
import { RaftNode } from '../../../lib/built-in/node.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { memoryEnvironment } from '../../support/cluster/memory-environment.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

const counter = (name = 'counter'): ReturnType<typeof defineMachine> =>
  defineMachine({
    name,
    version: 1,
    initial: () => ({ total: 0 }),
    apply: (state, by: number) => (state.total += by),
    query: (state) => state.total,
  });

t.test('a machine can be used for one start of one node', async (t) => {
  const [port] = await freePorts(1);
  const machine = counter();
  const start = (given = machine): Promise<RaftNode> => {
    const options = { id: 1, cluster: [`127.0.0.1:${port}`], dataDir: 'in memory', machine: given };
    return RaftNode.start(options, memoryEnvironment(new MemoryDisk()));
  };
  const node = await start();
  const refused = {
    code: 'BAD_OPTION',
    outcome: 'not_applied',
    message: /^machine holds the state of another/,
  };
  await t.rejects(start(), refused, 'a second node beside the first');
  await node.close();
  await t.rejects(start(), refused, 'its commands would be applied on top of what is there');
  await (await start(counter())).close();
});

t.test('a machine does not run the log of another machine', async (t) => {
  const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: testDir(t) };
  await (await RaftNode.start({ ...options, machine: counter() })).close();
  const machine = counter('another');
  const refused = { code: 'INCOMPATIBLE_VERSION', message: /machine "counter", not of "another"/ };
  for (let i = 0; i < 2; i++) await t.rejects(RaftNode.start({ ...options, machine }), refused);
  await (await RaftNode.start({ ...options, machine: counter() })).close();
});

t.test('a machine can be used again if the start failed before it got any data', async (t) => {
  const [port] = await freePorts(1);
  const options = { id: 1, cluster: [`127.0.0.1:${port}`], dataDir: 'in memory', machine: counter() };
  const failing = (): Promise<never> => Promise.reject(new Error('no such disk'));
  await t.rejects(RaftNode.start(options, failing), /no such disk/);
  await (await RaftNode.start(options, memoryEnvironment(new MemoryDisk()))).close();
});
