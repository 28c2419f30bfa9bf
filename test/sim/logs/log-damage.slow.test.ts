// @shares-process
// Damage to logs costs what is damaged, and nothing more.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import type { RecordReport } from '../../../lib/log/directory/inspect-directory.ts';
import { SalvagedLog } from '../../../lib/log/directory/salvage-log.ts';
import { BLOCK_HEADER_BYTES } from '../../../lib/log/segments/segment-format.ts';
import { combineLogs, planRecovery } from '../../../lib/node/4-serve-requests/members/recovery-plan.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, keyOf, upTo, withoutRounds } from '../support/damaged-cluster.ts';
import {
  changeBytes,
  clearSector,
  entriesOnDisk,
  flipBit,
  spoilBody,
  wipeEntry,
} from '../support/log-rot.ts';
import { valueOf } from '../support/paged-cluster.ts';

const VALUES = 12;

/** A cluster that has an entry for each value. */
async function filled(nodes: number): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(nodes);
  for (const n of upTo(VALUES)) await cluster.one(cluster.client.map('v').put(keyOf(n), valueOf(n)));
  await cluster.simulation.run(100);
  return cluster;
}

function valuesOf(node: SimNode): RecordReport[] {
  return [...entriesOnDisk(node).values()].filter(({ bodyBytes }) => bodyBytes > 3000);
}

/** Kills all nodes, and damages each. */
function harm(cluster: DamagedCluster, damage: (node: SimNode, values: RecordReport[]) => void): void {
  for (const node of cluster.nodes) node.crash(false);
  for (const node of cluster.nodes) damage(node, valuesOf(node));
}

async function start(cluster: DamagedCluster, nodes = cluster.nodes): Promise<void> {
  for (const node of nodes) node.start();
  await cluster.simulation.run(2000);
}

/** Checks that nothing is lost, also after another crash. Resolves to how many entries each node has fetched. */
async function healed(cluster: DamagedCluster): Promise<number[]> {
  await start(cluster);
  assert.deepEqual(await cluster.unread(VALUES), []);
  await cluster.put(1, false);
  await cluster.verify();
  const fetched = cluster.nodes.map(({ raft }) => raft!.metrics().integrity!.repairedEntries);
  const quarantines = cluster.count('quarantines');
  for (const node of cluster.nodes) node.crash(true);
  await cluster.verify();
  assert.equal(cluster.count('quarantines'), quarantines);
  return fetched;
}

for (const nodes of [1, 3]) {
  t.test(`flipped bits in all of ${nodes} logs are repaired`, async (t) => {
    const cluster = await filled(nodes);
    harm(cluster, (node, values) => {
      const [body, header, block, last] = [values[node.id]!, values[5]!, values[7]!, values.at(-1)!];
      // A node corrects a bit in a long body only from another copy.
      if (nodes > 1) flipBit(node, body.file, body.offset + 1000);
      flipBit(node, header.file, header.offset + 1);
      flipBit(node, block.file, block.offset - 16);
      if (nodes > 1) flipBit(node, last.file, last.offset + 100 * node.id);
      flipBit(node, last.file, 8 + node.id);
      for (const copy of [0, 4096]) flipBit(node, 'data/vote', copy + 24);
    });
    await start(cluster);
    await cluster.simulation.until(
      'the starts',
      () => cluster.nodes.every(({ raft }) => raft !== null),
      10_000,
    );
    for (const { raft } of cluster.nodes) t.ok(raft!.metrics().integrity!.logCorrections >= 4);
    t.strictSame(
      await healed(cluster),
      nodes === 1 ? [0] : [2, 2, 2],
      'bodies are not guessed while there are peers',
    );
  });

  t.test(`entries that a snapshot covers are not missed on ${nodes}`, async (t) => {
    const cluster = await filled(nodes);
    await cluster.saveAll();
    await cluster.put(1);
    harm(cluster, (node, values) => wipeEntry(node, values.at(-2)!));
    await healed(cluster);
    t.equal(cluster.count('quarantines'), 0);
  });
}

t.test('each entry has one good copy, and only what is lost is fetched', async (t) => {
  const cluster = await filled(3);
  harm(cluster, (node, values) => {
    wipeEntry(node, values[2 + 2 * (node.id % 3)]!);
    spoilBody(node, values[2 + 2 * ((node.id + 1) % 3)]!);
  });
  const fetched = await healed(cluster);
  t.ok(
    fetched.every((entries) => entries === 2),
    fetched.join(),
  );
  t.equal(cluster.count('snapshots installed'), 0);
});

t.test('a node that has lost the entry with its members gets them back', async (t) => {
  const cluster = await filled(3);
  await cluster.one(cluster.client.admin.set({ voters: [1, 2], learners: [3] }));
  await cluster.put(1);
  await cluster.simulation.run(100);
  const { config, configIndex } = cluster.leader.core;
  t.strictSame(config.voters, [1, 2]);
  // The only good copy is that of the learner, which the others take for a voter.
  harm(cluster, (node) => node.id !== 3 && wipeEntry(node, entriesOnDisk(node).get(configIndex)!));
  t.strictSame(await healed(cluster), [1, 1, 0]);
  for (const { core } of cluster.nodes) t.strictSame([core.config, core.configIndex], [config, configIndex]);
});

t.test('an entry is put together from copies that are all damaged', async (t) => {
  const cluster = await filled(3);
  harm(cluster, (node, values) => spoilBody(node, values[4]!, node.id / 4));
  t.strictSame(await healed(cluster), [1, 1, 1]);
});

t.test('the first sector of one segment, all of another, and the end of the log', async (t) => {
  const cluster = await filled(3);
  harm(cluster, (node, values) => {
    const { file } = values[node.id === 1 ? 3 : 0]!;
    if (node.id === 1) clearSector(node, file, 0);
    else if (node.id === 2) changeBytes(node, file, 0, Infinity, () => 0xff);
    else wipeEntry(node, values.at(-1)!);
  });
  await t.resolves(healed(cluster));
});

t.test('the last entry, which only two nodes have, does not pass for a torn write', async (t) => {
  const cluster = await filled(3);
  const [away, hurt] = cluster.nodes.filter((node) => node !== cluster.leader) as [SimNode, SimNode];
  const { leader } = cluster;
  away.crash(false);
  await cluster.one(cluster.client.map('v').put(keyOf(VALUES), valueOf(VALUES)));
  for (const node of [leader, hurt]) node.crash(false);
  wipeEntry(hurt, valuesOf(hurt).at(-1)!);
  wipeEntry(leader, valuesOf(leader)[3]!);
  await start(cluster, [away, hurt]);
  t.equal(cluster.simulation.leader, undefined);
  t.match(
    hurt.raft!.status().quarantine,
    `The end of the log is lost. This node is waiting for node ${leader.id}`,
  );
  await healed(cluster);
  t.strictSame(await cluster.unread(VALUES + 1), []);
});

t.test(
  'nodes that know where their logs ended elect one that is behind, and has only a snapshot of the entry',
  async (t) => {
    withoutRounds(t);
    const cluster = await filled(3);
    const [whole, ...others] = cluster.nodes;
    for (let i = 0; i < 2; i++) {
      await cluster.churn(2);
      await cluster.save(whole!);
    }
    whole!.crash(false);
    for (let i = 0; i < 3; i++) await cluster.put(1, false);
    harm(cluster, (node, values) => {
      if (others.includes(node)) wipeEntry(node, values[1]!);
      else for (const record of values) wipeEntry(node, record);
    });
    await healed(cluster);
    t.equal(cluster.count('snapshots installed'), 2);
  },
);

t.test('an entry without a good copy is not skipped in silence', async (t) => {
  const cluster = await filled(3);
  let index = 0;
  harm(cluster, (node, values) => {
    ({ index } = values[4]!);
    spoilBody(node, values[4]!);
  });
  await start(cluster);
  t.equal(cluster.simulation.leader, undefined);
  for (const { raft } of cluster.nodes)
    t.match(
      raft!.status().quarantine,
      new RegExp(`Entry ${index} is missing, and no other log.*cordwood recover`),
    );
});

t.test(
  'a leader whose log rots while it runs gets the entries for a follower from the third node',
  async (t) => {
    const cluster = await filled(3);
    const { leader } = cluster;
    const away = cluster.nodes.find((node) => node !== leader)!;
    away.crash(false);
    for (let i = 0; i < 3; i++) await cluster.put(1, false);
    // Only a node that has restarted has no entries in memory.
    const others = cluster.nodes.filter((node) => node !== away);
    for (const node of others) node.crash(false);
    await start(cluster, others);
    const [flipped, wiped] = valuesOf(cluster.leader).slice(-3) as [RecordReport, RecordReport];
    flipBit(cluster.leader, flipped.file, flipped.offset + 99);
    wipeEntry(cluster.leader, wiped);
    away.start();
    await cluster.verify();
    t.ok(cluster.leader.raft!.metrics().integrity!.repairedEntries > 0);
    t.strictSame([cluster.count('snapshots installed'), cluster.count('starts')], [0, 6]);
  },
);

const eraseVotes = (node: SimNode): void => changeBytes(node, 'data/vote', 0, Infinity, () => 0);

/** Commits one more value on two of three nodes. Resolves to those two, and to the third, which is down. */
async function onTwo(cluster: DamagedCluster): Promise<{ holders: [SimNode, SimNode]; away: SimNode }> {
  const away = cluster.nodes.find((node) => node !== cluster.leader)!;
  away.crash(false);
  await cluster.one(cluster.client.map('v').put(keyOf(VALUES), valueOf(VALUES)));
  return { holders: cluster.nodes.filter((node) => node !== away) as [SimNode, SimNode], away };
}

/** Erases the block of a record and all later blocks, as if they had never been written. */
function eraseFrom(node: SimNode, { file, offset }: RecordReport): void {
  changeBytes(node, file, offset - BLOCK_HEADER_BYTES, Infinity, () => 0);
}

/** Returns a function that puts back what the vote file has now. */
function keepVotes(node: SimNode): () => void {
  const content = Uint8Array.from(node.storage.disk.content('data/vote'));
  return () => {
    let at = 0;
    changeBytes(node, 'data/vote', 0, Infinity, () => content[at++]!);
  };
}

t.test('a node that has lost its vote file and the last entry waits for the other copy', async (t) => {
  const cluster = await filled(3);
  const { holders, away } = await onTwo(cluster);
  const [hurt, other] = holders;
  harm(cluster, (node, values) => {
    if (node === hurt) eraseFrom(node, values.at(-1)!);
    if (node === hurt) eraseVotes(node);
    // This node has the entry, but cannot be elected before it has fetched another.
    if (node === other) wipeEntry(node, values[3]!);
  });
  await start(cluster, [away, hurt]);
  t.equal(cluster.simulation.leader, undefined);
  t.match(hurt.raft!.status().quarantine, `This node is waiting for node ${other.id}`);
  await healed(cluster);
  t.strictSame(await cluster.unread(VALUES + 1), []);
});

t.test('one of two voters that has lost its vote file continues with the other', async (t) => {
  const cluster = await filled(2);
  harm(cluster, (node) => node.id === 1 && eraseVotes(node));
  await t.resolves(healed(cluster));
});

for (const loses of ['their vote files', 'the notes of it in a power cut'])
  t.test(`the cluster waits if both holders of the last entry lose it, and ${loses}`, async (t) => {
    const cluster = await filled(3);
    const staleVotes = new Map(cluster.nodes.map((node) => [node, keepVotes(node)]));
    const { holders } = await onTwo(cluster);
    harm(cluster, (node, values) => {
      if (!holders.includes(node)) return;
      eraseFrom(node, values.at(loses === 'their vote files' ? -1 : -2)!);
      if (loses === 'their vote files') eraseVotes(node);
      else staleVotes.get(node)!();
    });
    await start(cluster);
    await cluster.simulation.run(20_000);
    t.equal(cluster.simulation.leader, undefined);
    for (const [i, { raft }] of holders.entries()) {
      const advice = new RegExp(`and node ${holders[1 - i]!.id} cannot tell.*run cordwood recover`);
      t.match(raft!.status().quarantine, advice);
      t.match(JSON.stringify(raft!.explain()), advice);
    }
    for (const node of cluster.nodes) node.crash(false);
    const logs = cluster.nodes.map(({ storage }) => new SalvagedLog(storage.disk, 'data'));
    combineLogs(logs);
    t.match(
      planRecovery(logs),
      { quorumLeft: false, healsItself: false, mayLose: true },
      'recover accepts the loss',
    );
  });

t.test('nodes that have all lost their vote files continue once the files are back', async (t) => {
  const cluster = await filled(3);
  for (const node of cluster.nodes) node.crash(false);
  const putBack = cluster.nodes.map(keepVotes);
  harm(cluster, eraseVotes);
  await start(cluster);
  await cluster.simulation.run(5000);
  t.equal(cluster.simulation.leader, undefined);
  harm(cluster, (node) => putBack[node.id - 1]!());
  await t.resolves(healed(cluster));
});

t.test('after a power cut that leaves old notes, damaged logs need no operator', async (t) => {
  const cluster = await filled(3);
  const staleVotes = cluster.nodes.map(keepVotes);
  // With this number, all three logs are repaired before the election. A slower node would get its entries from the leader.
  for (let i = 0; i < 3; i++) await cluster.put(1, false);
  harm(cluster, (node, values) => {
    staleVotes[node.id - 1]!();
    wipeEntry(node, values[2 * node.id]!);
  });
  t.strictSame(await healed(cluster), [1, 1, 1]);
});

t.test('no node guesses a bit in a long entry that no other has', async (t) => {
  const cluster = await filled(3);
  harm(cluster, (node, values) => {
    if (node.id === 1) flipBit(node, values[4]!.file, values[4]!.offset + 99);
    else wipeEntry(node, values[4]!);
  });
  await start(cluster);
  await cluster.simulation.run(5000);
  t.ok(cluster.nodes.every(({ core }) => core.quarantined));
  t.match(JSON.stringify(cluster.nodes[0]!.raft!.explain()), 'cordwood recover');
});

t.test('a single node does not take the note of its last block for the end of its log', async (t) => {
  const cluster = await filled(1);
  const [node] = cluster.nodes as [SimNode];
  const stale = node.storage.disk.content('data/vote');
  await cluster.churn(2);
  await cluster.saveAll();
  await cluster.put(1);
  harm(cluster, (_, values) => {
    let at = 0;
    changeBytes(node, 'data/vote', 0, Infinity, () => stale[at++]!);
    clearSector(node, values.at(-1)!.file, 0);
  });
  await start(cluster);
  t.match(node.refused, { code: 'LOG_DAMAGED' });
});
