// @shares-process
// What the generated test does not ask of a member that has lost files.
import t from '../../support/tap.ts';
import { Random } from '../../../lib/core/random.ts';
import { SalvagedLog } from '../../../lib/log/directory/salvage-log.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { planRecovery } from '../../../lib/node/4-serve-requests/members/recovery-plan.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { ShopCluster } from './mishap-run.ts';
import { Mishap } from './mishap.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

t.test('a leader that cannot replace its files hands over', async (t) => {
  const cluster = new ShopCluster(1, 3, undefined);
  const { simulation } = cluster;
  await cluster.day(new Random(1));
  const leader = simulation.leader!;
  cluster.victims = [leader];
  cluster.expectDamage();
  leader.storage.disk.onCall = ({ operation, path }) => {
    if (operation === 'open' && path.includes('data/snapshots/')) throw systemError('EACCES', path);
    return undefined;
  };
  await simulation.run(10_000);
  t.match(JSON.stringify(leader.raft!.explain()), 'FILES_MISSING');
  t.not(simulation.leader?.id, leader.id);
  t.ok(await cluster.work(3));
});

t.test('an empty journal of another member does not replace a lost one', async (t) => {
  const cluster = new ShopCluster(1, 3, undefined);
  const { simulation } = cluster;
  const random = new Random(1);
  await cluster.day(random);
  await cluster.stop(true);
  cluster.victims = simulation.nodes;
  const disks = simulation.nodes.map(({ storage }) => storage.disk);
  const [mishap] = disks.map((disk) => new Mishap(disk, 'merged/', 'deleted', new Map(), random));
  // As if the changes had not reached these two yet.
  for (const disk of disks.slice(1)) disk.unlink('data/journal-mark');
  await cluster.start();
  await simulation.run(3000);
  t.match(JSON.stringify(simulation.nodes[0]!.raft!.explain()), 'CRDTs are unavailable');
  await cluster.stop(true);
  mishap!.undo(true);
  await cluster.start();
  await simulation.run(3000);
  t.ok(await cluster.check(true));
});

for (const after of ['a restart', 'a drop', 'it was given up'])
  t.test(
    `changes of a CRDT in a journal that comes back after ${after} are ${after === 'a restart' ? 'merged' : 'reported'}`,
    async (t) => {
      const isGivenUp = after === 'it was given up';
      const cluster = new ShopCluster(1, 3, undefined);
      const { simulation } = cluster;
      const [node, ...others] = simulation.nodes as [SimNode, ...SimNode[]];
      const said = (): string => JSON.stringify(node.raft!.explain());
      const add = (by: number): Promise<unknown> =>
        cluster.use((client) => client.merged.counter('c').add(by), [node]);
      const read = (at: SimNode): Promise<unknown> =>
        cluster.use((client) => client.merged.counter('c').get(), [at]);
      const restart = async (between: () => void): Promise<void> => {
        await cluster.stop(true);
        between();
        await cluster.start();
        await simulation.run(4000);
      };
      await simulation.run(1000);
      await add(1);
      await simulation.run(500);
      for (const other of others) other.crash(false);
      await add(10);
      cluster.victims = [node];
      let mishap!: Mishap;
      const remove = (): void => {
        mishap = new Mishap(node.storage.disk, 'merged/', 'deleted', new Map(), new Random(1));
      };
      await restart(() => {
        remove();
        if (isGivenUp) node.storage.disk.unlink('data/journal-mark');
      });
      t.equal(await read(node), 1);
      if (!isGivenUp) t.match(said(), /that only this node had are lost, unless/);
      await add(100);
      await restart(() => undefined);
      t.strictSame(
        node.raft![INTERNALS].core.config.decisions!.at(-1)!.number,
        isGivenUp ? 2 : 1,
        'the run since the loss is retired, and the one before it only if it was given up',
      );

      if (after === 'a drop') {
        await cluster.use((client) => client.merged.counter('c').drop(), [node]);
        await simulation.run(4000);
      }

      const first = mishap;
      await restart(() => {
        remove();
        first.undo(false);
      });
      if (after === 'a drop') {
        for (const other of others) t.equal(await read(other), 0, 'the counter is not revived');
        t.match(said(), /the other nodes ignore/);
        return;
      }
      if (!isGivenUp) {
        for (const each of simulation.nodes) t.equal(await read(each), 111);
        t.strictSame(cluster.complaints(), []);
        return;
      }
      t.strictSame([await read(node), await read(others[0]!)], [111, 101]);
      t.match(node.raft!.explain(), {
        healthy: false,
        summary: /the other nodes ignore.*move the folder "merged"/,
      });
      await restart(remove);
      t.strictSame([await read(node), node.raft!.explain().healthy], [101, true]);
    },
  );

t.test('nodes that run without their logs are not told to come back', async (t) => {
  const cluster = new ShopCluster(1, 3, undefined);
  const { nodes } = cluster.simulation;
  await cluster.day(new Random(1));
  await cluster.stop(true);
  cluster.victims = nodes;
  cluster.expectDamage();
  for (const { storage } of nodes)
    for (const path of storage.disk.files()) if (/^data\/log\/.*\.log$/.test(path)) storage.disk.unlink(path);
  await cluster.start();
  for (const { raft } of nodes)
    t.match(
      raft!.explain().findings.find(({ code }) => code === 'QUORUM')?.message,
      /2 answers; nodes 1, 2 and 3 run, but cannot vote until repaired$/,
    );
});

t.test('recover takes no directory for a replacement because all have lost their identities', async (t) => {
  const cluster = new ShopCluster(1, 3, undefined);
  await cluster.day(new Random(1));
  await cluster.stop(true);
  const logs = cluster.simulation.nodes.map(({ storage: { disk } }) => {
    for (const path of disk.files()) if (path.startsWith('data/identity')) disk.unlink(path);
    return new SalvagedLog(disk, 'data');
  });
  const { lost, replaced } = planRecovery(logs);
  t.strictSame([lost, replaced], [[], []]);
});
