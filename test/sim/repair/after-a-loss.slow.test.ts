// @shares-process
// What users and operators are told about lost data, and what continues beside it.
import t from '../../support/tap.ts';
import { JobStore } from '../../../lib/data/queues/state/job-store.ts';
import { all, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { forgetReadAhead, isLeafOf, isValueOf, recordsOf, rot } from '../support/rot.ts';

const lossesIn = ({ nodes }: DamagedCluster): string[] =>
  nodes
    .flatMap(({ raft }) => raft?.explain().findings ?? [])
    .flatMap(({ code, message }) => (code === 'DATA_LOST' ? message : []));

t.test('a worker warns of a blocked queue, and a discard names the page and ends the findings', async (t) => {
  const cluster = new DamagedCluster(3);
  const queue = cluster.client.queue('q');
  await cluster.one(queue.push(1, { group: 'g' }));
  await cluster.withValues(20);
  const { store, tables } = new JobStore();
  for (const node of cluster.nodes)
    rot(node, (place) => isLeafOf(place, store.maps.indexOf(tables.turns), ''), 20, 0x55, 20);
  const stop = new AbortController();
  const warnings = t.capture(process, 'emitWarning');
  const worker = queue.work(() => undefined, { signal: stop.signal });
  await cluster.simulation.run(3000);
  stop.abort();
  await cluster.one(worker);
  t.match(warnings.args(), [['the queue "q"', { code: 'CORDWOOD_QUEUE_BLOCKED' }]]);
  const discarding = cluster.client.admin
    .discardLost()
    .then(({ discarded }) => [discarded, lossesIn(cluster)]);
  t.strictSame(await cluster.one(discarding), [['the order in which job groups take turns'], []]);
});

t.test('timers continue as soon as their data is back', async (t) => {
  const cluster = new DamagedCluster(3);
  const queue = cluster.client.queue('q');
  await cluster.one(queue.push(valueOf(1), { delayMs: 6000 }));
  await cluster.saveAll();
  const records = cluster.nodes.map((node) => recordsOf(node, ({ span }) => span !== null));
  for (const node of cluster.nodes) rot(node, ({ span }) => span !== null);
  cluster.nodes.forEach(forgetReadAhead);
  await cluster.simulation.run(9000);
  t.match(lossesIn(cluster).join(), 'timers');
  const repaired = cluster.nodes[0]!;
  repaired.crash(false);
  for (const [path, offset] of records[0]!) repaired.storage.disk.corrupt(path, offset + 20, 3);
  repaired.start();
  await cluster.simulation.run(8000);
  t.strictSame(lossesIn(cluster), []);
  t.ok(await cluster.one(queue.take()));
});

t.test('a list in a transaction reads no value beyond its range', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(60);
  for (const n of [7, 8]) rot(cluster.leader, (place) => isValueOf(place, keyOf(n)));
  t.strictSame(await cluster.unread(60), [7, 8]);
  for (const reverse of [false, true]) {
    const keys = cluster.client.transaction(async (tx) => {
      const entries = await all(tx.map('v').list('', { before: keyOf(7), reverse }));
      tx.map('other').put('k', 1);
      return entries.map(({ key }) => key).sort();
    });
    t.strictSame(await cluster.one(keys), upTo(7).map(keyOf));
  }
});
