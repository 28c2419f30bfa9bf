// @shares-process
import fs from 'node:fs';
import path from 'node:path';
import t from '../../../support/tap.ts';
import type { Config } from '../../../../lib/core/types.ts';
import { NodeDisk } from '../../../../lib/log/disk/node-disk.ts';
import { PeerFile } from '../../../../lib/log/directory/peer-file.ts';
import { SalvagedLog } from '../../../../lib/log/directory/salvage-log.ts';
import { combineLogs, planRecovery } from '../../../../lib/node/4-serve-requests/members/recovery-plan.ts';
import { makeDirectory } from '../../../log/support/made-directory.ts';
import type { Made } from '../../../log/support/made-directory.ts';
import fc from '../../../support/fast-check.ts';
import { testDir } from '../../../support/test-dir.ts';

const disk = new NodeDisk();

function surviving(dir: string, name: string, made: Made): SalvagedLog {
  makeDirectory(path.join(dir, name), made);
  return new SalvagedLog(disk, path.join(dir, name));
}

t.test('a later term beats a longer log', async (t) => {
  const dir = testDir(t);
  const long = surviving(dir, 'a', { nodeId: 1, entries: 30, term: 3 });
  const late = surviving(dir, 'b', { nodeId: 2, entries: 5, term: 4 });
  const plan = planRecovery([long, late]);
  t.strictSame(
    plan.ranked.map(({ identity }) => identity.nodeId),
    [2, 1],
  );
  t.equal(plan.term, 5, 'above every term that was seen');
  t.strictSame(plan.lost, [3]);
  t.equal(plan.quorumLeft, true);
  t.equal(plan.ranked[0]!.committedIndex, 10);
});

t.test('one of three directories may lack acknowledged data, but two of four do not', async (t) => {
  const dir = testDir(t);
  const one = surviving(dir, 'a', { nodeId: 1 });
  t.match(planRecovery([one]), { mayLose: true, quorumLeft: false, lost: [2, 3] });
  const two = surviving(dir, 'b', { nodeId: 2 });
  const four: Config = { ...one.config!, voters: [1, 2, 3, 4] };
  const withFour = [one, two].map((log) => Object.create(log, { config: { value: four } })) as SalvagedLog[];
  t.match(planRecovery(withFour), { mayLose: false, quorumLeft: false, lost: [3, 4] });
});

t.test('during a change, a majority of only one set of voters may lack acknowledged data', async (t) => {
  const one = surviving(testDir(t), 'a', { nodeId: 1 });
  const changing: Config = { ...one.config!, voters: [3, 4, 5], outgoing: [1, 2, 3] };
  const survivors = (ids: number[]): SalvagedLog[] =>
    ids.map((nodeId) =>
      Object.create(one, {
        identity: { value: { ...one.identity, nodeId } },
        config: { value: changing },
      }),
    ) as SalvagedLog[];
  t.match(planRecovery(survivors([1, 2])), { mayLose: true, quorumLeft: false }, 'the new three continued');
  t.match(planRecovery(survivors([4, 5])), { mayLose: true, quorumLeft: false }, 'the old three continued');
  t.match(planRecovery(survivors([1, 3, 4])), { mayLose: false, quorumLeft: true });
});

t.test('a damaged directory provides its undamaged data, but does not count for a majority', async (t) => {
  const dir = testDir(t);
  makeDirectory(path.join(dir, 'a'), { nodeId: 1 });
  const log = path.join(dir, 'a', 'log');
  const [segment] = fs.readdirSync(log).filter((name) => name.endsWith('.log'));
  const file = path.join(log, segment!);
  const bytes = fs.readFileSync(file);
  // Somewhere in the middle of the entries behind the snapshot.
  bytes[bytes.indexOf(Buffer.alloc(50, 15))]! ^= 3;
  fs.writeFileSync(file, bytes);
  const hurt = new SalvagedLog(disk, path.join(dir, 'a'));
  t.ok(hurt.report.problems.length > 0);
  t.match(hurt, { lastIndex: 30, lost: { length: 1 } });
  const other = surviving(dir, 'b', { nodeId: 2, entries: 1 });
  t.match(planRecovery([hurt, other]), { quorumLeft: false, mayLose: true, lost: [3] });
  t.equal(planRecovery([hurt, other]).ranked[0], hurt, 'what is whole of it goes further all the same');

  fs.rmSync(path.join(dir, 'a', 'snapshots'), { recursive: true });
  t.throws(() => new SalvagedLog(disk, path.join(dir, 'a')), { code: 'LOG_DAMAGED' });
  fs.rmSync(path.join(dir, 'b', 'log'), { recursive: true });
  t.equal(new SalvagedLog(disk, path.join(dir, 'b')).lastIndex, 10, 'a snapshot alone is something');
});

t.test('a directory with all its pages is preferred if the logs lead from it to the end', async (t) => {
  const cases: [damaged: Made, whole: Made, best: number][] = [
    [{}, { entries: 5 }, 2],
    [{}, { entries: 0 }, 2],
    [{}, { entries: 25, term: 2 }, 2],
    [{ base: 20, entries: 10 }, { entries: 10, term: 2 }, 2],
    [{ base: 20, entries: 10 }, { entries: 5, term: 2 }, 1],
    // These entries were replaced by some that only the other snapshot has.
    [{ base: 20, entries: 10, term: 4 }, { entries: 12 }, 1],
  ];
  const dir = testDir(t);
  for (const [i, [damaged, whole, nodeId]] of cases.entries()) {
    const one = surviving(dir, `a${i}`, damaged);
    const two = surviving(dir, `b${i}`, { ...whole, nodeId: 2 });
    Object.assign(two.report, { peers: [[1, one.identity.incarnation]] });
    one.lostPlaces = 1;
    combineLogs([one, two]);
    const { identity, lastIndex, lastTerm } = planRecovery([one, two]).ranked[0]!;
    t.strictSame(
      [identity.nodeId, lastIndex, lastTerm, two.lost],
      [nodeId, 30, one.lastTerm, []],
      `case ${i}`,
    );
  }
});

t.test('directories of different clusters are refused', async (t) => {
  const dir = testDir(t);
  const one = surviving(dir, 'a', { nodeId: 1 });
  const twin = surviving(dir, 'b', { nodeId: 1 });
  t.throws(() => planRecovery([one, twin]), { code: 'BAD_OPTION', message: /node 1/ });
  const iron = surviving(dir, 'c', { nodeId: 2, clusterId: 'iron' });
  t.throws(() => planRecovery([one, iron]), { code: 'WRONG_CLUSTER' });
  const labelled = (survivor: typeof one, clusterIdentity: string): typeof one =>
    Object.create(survivor, { identity: { value: { ...survivor.identity, clusterIdentity } } }) as typeof one;
  const [two, three] = [2, 3].map((nodeId) => surviving(dir, `${nodeId}`, { nodeId }));
  t.throws(() => planRecovery([one, labelled(two!, 'ours'), labelled(three!, 'theirs')]), {
    code: 'WRONG_CLUSTER',
  });
  t.throws(() => planRecovery([]), { code: 'BAD_OPTION' });
});

t.test('a directory that replaced a lost one does not count for a majority', async (t) => {
  const dir = testDir(t);
  const one = surviving(dir, 'a', { nodeId: 1 });
  makeDirectory(path.join(dir, 'b'), { nodeId: 2 });
  t.match(planRecovery([one, new SalvagedLog(disk, path.join(dir, 'b'))]), {
    quorumLeft: true,
    mayLose: false,
    replaced: [],
  });
  const met = new PeerFile(disk, path.join(dir, 'b'));
  met.remember(1, 'the directory that node 1 lost');
  const two = new SalvagedLog(disk, path.join(dir, 'b'));
  t.match(planRecovery([one, two]), { quorumLeft: false, mayLose: true, replaced: [1], lost: [1, 3] });

  // What the members have agreed on counts more than whom one of them met once.
  const members = one.config!.members.map((member) => ({
    ...member,
    incarnation: (member.id === 2 ? two : one).identity.incarnation,
  }));
  const agreed = Object.create(one, {
    config: { value: { ...one.config!, members } },
  }) as SalvagedLog;
  t.strictSame(planRecovery([agreed, two]).replaced, []);
});

t.test('a node that came back empty is ranked last even if nobody knows its lost directory', async (t) => {
  const dir = testDir(t);
  const empty = surviving(dir, 'a', { nodeId: 1, entries: 1, term: 9 });
  // Added when node 1 had been lost already: all it knows of that directory is its name, by the configuration.
  const newcomer = surviving(dir, 'b', { nodeId: 2 });
  const members = newcomer.config!.members.map((m) => (m.id === 1 ? { ...m, incarnation: 'lost' } : m));
  const informed = Object.create(newcomer, {
    config: { value: { ...newcomer.config!, members } },
  }) as SalvagedLog;
  const plan = planRecovery([empty, informed]);
  t.equal(plan.ranked[0], informed);
  t.match(plan, { quorumLeft: false, mayLose: true, replaced: [1], lost: [1, 3] });
});

t.test('data never counts as complete if the missing nodes could have committed more', async (t) => {
  const base = surviving(testDir(t), 'a', { nodeId: 1 });
  const sets = fc.uniqueArray(fc.integer({ min: 1, max: 7 }), { minLength: 1, maxLength: 7 });
  const joint = fc.oneof(fc.constant<number[]>([]), sets);
  await fc.assert(
    fc.property(sets, joint, sets, (voters, outgoing, here) => {
      const survivors = here.map((nodeId) =>
        Object.create(base, {
          identity: { value: { ...base.identity, nodeId } },
          config: { value: { ...base.config, voters, outgoing } },
        }),
      ) as SalvagedLog[];
      const plan = planRecovery(survivors);
      // By brute force: some way to commit that touches no survivor. A change that they know of may have ended since, or
      // not have begun for the others.
      const all = [...new Set([...voters, ...outgoing])];
      const most = (of: number[], some: number[]): boolean =>
        of.length === 0 || of.filter((id) => some.includes(id)).length * 2 > of.length;
      const subsets = Array.from({ length: 2 ** all.length }, (_, mask) =>
        all.filter((_id, i) => (mask >> i) % 2 === 1),
      );
      const quorums = subsets.filter((some) => most(voters, some) && most(outgoing, some));
      const before = outgoing.length > 0 ? subsets.filter((some) => most(outgoing, some)) : [];
      const after = subsets.filter((some) => most(voters, some));
      const ways = [...before, ...quorums, ...after];
      const loses = ways.some((some) => !some.some((id) => here.includes(id)));
      const left = quorums.some((some) => some.every((id) => here.includes(id)));
      return plan.mayLose === loses && plan.quorumLeft === left;
    }),
    { numRuns: 300 },
  );
});
