// Many answered commands of a user's machine need a page that a crash has cost all nodes.
import t from 'tap';
import { collection, defineMachine } from '../../../lib/index.ts';
import { crashAndRot, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';

const MARK = 'the account that rots';

const machine = () =>
  defineMachine({
    name: 'bank',
    collections: { lost: collection<number>(), passes: collection<number>(), done: collection<number>() },
    commands: {
      allow: ({ passes }, key: string) => void passes.set(key, 1),
      // Whether it needs the page depends on the commands before it.
      pay({ lost, passes, done }, key: string) {
        done.set(key, done.size);
        const [pass] = passes.first() ?? [];
        try {
          if (pass === undefined) lost.set(MARK, 1);
          else passes.delete(pass);
        } catch {
          // This does not save it.
        }
      },
      allowSoon: ({ done }) => void done.set('timer', 0),
    },
    queries: { done: ({ done }) => [...done] },
    dueMs: ({ done }) => (done.has('timer') ? 1 : null),
    tick({ done, passes }) {
      if (done.delete('timer')) passes.set('of the timer', 1);
    },
  });

t.test('they are undone together, and all others are kept', async (t) => {
  const cluster = new DamagedCluster(3, { machine });
  const bank = cluster.client.for(machine);
  await cluster.one(bank.send('pay', ''));
  await cluster.saveAll();
  for (const n of upTo(30)) {
    await cluster.one(bank.send('pay', `doomed ${n}`));
    await cluster.one(n % 2 === 0 ? bank.send('allow', keyOf(n)) : bank.send('allowSoon'));
    await cluster.done([bank.send('pay', keyOf(n)), bank.send('pay', `doomed, too ${n}`)], false);
  }
  await cluster.simulation.run(300);
  for (const node of cluster.nodes) crashAndRot(node, Buffer.from(MARK));
  for (const node of cluster.nodes) node.start();
  await cluster.simulation.run(10_000);
  t.strictSame(await cluster.one(bank.ask('done')), [['', 0], ...upTo(30).map((n) => [keyOf(n), n + 1])]);
  t.ok(cluster.count('rewinds') <= 18, `${cluster.count('rewinds')} rewinds`);
  await cluster.one(cluster.client.admin.discardLost());
  await cluster.healed();
  t.equal(new Set(cluster.nodes.map(({ raft }) => raft!.state.hash())).size, 1);
});

t.test('each is listed once, also if the machine has no revisions', async (t) => {
  const plain = () =>
    defineMachine({
      name: 'plain',
      collections: { lost: collection<number>() },
      commands: { set: ({ lost }, n: number) => void lost.set(MARK, n) },
    });
  const cluster = new DamagedCluster(1, { machine: plain });
  const set = (n: number) => cluster.client.for(plain).send('set', n);
  await cluster.one(set(0));
  await cluster.saveAll();
  for (const n of upTo(10)) await cluster.done([set(2 * n), set(2 * n + 1)], false);
  const { leader } = cluster;
  crashAndRot(leader, Buffer.from(MARK));
  leader.start();
  await cluster.simulation.run(5000);
  await cluster.one(cluster.client.admin.explain());
  const { disk } = leader.storage;
  const texts = disk
    .files()
    .filter((path) => path.includes('undone-'))
    .map((path) => Buffer.from(disk.content(path)).toString());
  t.equal(texts.join().match(/In base64/g)?.length, 20);
});
