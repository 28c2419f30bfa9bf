// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { BackupFile } from '../../../../lib/log/snapshots/backup-file.ts';
import { defineMachine } from '../../../../lib/machine/defined/define-machine.ts';
import { describeState } from '../../../../lib/machine/sessions/state-snapshot.ts';
import { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import type { Backup } from '../../../../lib/node/7-repair/files/backup.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { ask } from '../../../machine/support/run-machine.ts';
import { until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { FULL_DISK_BYTES, setFree } from '../../support/disk-faults.ts';
import { pushValues } from '../../support/stack-values.ts';

const cluster = await NodeCluster.start(t, 3);
// In place on a node that runs to the end; it outlasts whatever change of leaders a busy machine brings.
const client = Client.local(cluster.node(1), { timeoutMs: 60_000 });
t.teardown(() => client.close());
const PATIENT = { timeoutMs: 60_000 };
const numbers = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);
await client.stack('s').pushMany(numbers(0, 500));

/** The backup as a file on a disk of its own. */
async function fileOf(backup: Backup): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  disk.mkdir('d');
  const fd = disk.open('d/b', 'create');
  let at = 0;
  for await (const piece of backup) at += disk.write(fd, [piece], at);
  disk.close(fd);
  return disk;
}

async function* chunksOf(file: BackupFile): AsyncGenerator<Uint8Array> {
  yield* file.content();
}

t.test('any node can make a backup that contains everything acknowledged before', async (t) => {
  for (const node of cluster.nodes) {
    // Whoever did not push it hears of it later: the backup must wait for that.
    await client.stack('mark').push(node.id);
    const backup = await node.backup(PATIENT);
    const file = BackupFile.open(await fileOf(backup), 'd/b');
    t.match(file.origin, { clusterId: 'test', nodeId: node.id, machine: 'stack', machineVersion: 1 });
    t.equal(file.meta.index, backup.index);
    t.strictSame(file.meta.config.voters, [1, 2, 3]);
    t.match(await describeState(chunksOf(file)), { machine: 'stack', appliedIndex: backup.index });
    const state = new ReplicatedState(new StackMachine());
    await state.restore(chunksOf(file));
    t.equal(state.appliedIndex, backup.index);
    t.equal(sizeOf(state, 's'), 500);
    t.equal(sizeOf(state, 'mark'), node.id);
    file.close();
  }
});

t.test('a backup shows one moment while the node continues, even during a snapshot', async (t) => {
  const leader = await cluster.leader();
  const backup = await leader.backup(PATIENT);
  leader.snapshot();
  for (const value of numbers(500, 900)) await client.stack('s').push(value);
  const file = BackupFile.open(await fileOf(backup), 'd/b');
  const state = new ReplicatedState(new StackMachine());
  await state.restore(chunksOf(file));
  file.close();
  t.equal(sizeOf(state, 's'), 500);
  await until('a snapshot', () => leader.status().snapshotIndex > 0);
});

t.test('there is one backup at a time, and an abandoned one makes room for the next', async (t) => {
  const leader = await cluster.leader();
  const first = await leader.backup(PATIENT);
  await t.rejects(leader.backup(PATIENT), { code: 'BUSY' });
  first.close();
  first.close();
  const second = await leader.backup(PATIENT);
  for await (const piece of second) {
    t.ok(piece.length > 0);
    break;
  }
  const third = await leader.backup(PATIENT);
  third.close();
  await t.rejects(fileOf(third), { code: 'CLOSED' }, 'what was closed cannot be read');
  const fourth = await leader.backup(PATIENT);
  // As a stream does that is destroyed before anybody has read of it.
  await fourth[Symbol.asyncIterator]().return?.();
  const fifth = await leader.backup(PATIENT);
  await fileOf(fifth);
  await t.rejects(fileOf(fifth), { code: 'CLOSED' }, 'a second file of it would be empty');
  const stop = new AbortController();
  const sixth = await leader.backup({ ...PATIENT, signal: stop.signal });
  const pieces = sixth[Symbol.asyncIterator]();
  await pieces.next();
  stop.abort();
  (await leader.backup(PATIENT)).close();
  await t.rejects(pieces.next(), { code: 'ABORTED' });
});

t.test('without a leader, no backup can be made', async (t) => {
  const left = cluster.node(1);
  for (const id of [2, 3]) await cluster.stop(id);
  await until('it to lose its leader', () => left.status().leader === null);
  await t.rejects(left.backup({ timeoutMs: 100 }), { code: 'NO_LEADER' });
  const gone = AbortSignal.abort();
  await t.rejects(left.backup({ signal: gone }), { code: 'ABORTED' });
  const waiting = left.backup(PATIENT);
  for (const id of [2, 3]) await cluster.startNode(id);
  (await waiting).close();
});

/** Items on a stack of a state that no node holds. */
function sizeOf(state: ReplicatedState, name: string): unknown {
  return ask(state.machine, [StackOp.size, name]).value;
}

t.test('a state that cannot be saved and invalid options are reported', async (t) => {
  const machine = defineMachine<{ kept?: unknown }>({
    name: 'hoarder',
    version: 1,
    initial: () => ({}),
    apply: (state) => {
      state.kept = new Map();
      return null;
    },
    query: () => null,
  });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const node = await cluster.settled();
  await t.rejects(node.backup({ timeoutMs: 'x' as never }), { code: 'BAD_OPTION', message: /timeoutMs/ });
  await t.rejects(node.backup({ timeOutMs: 1 } as never), {
    code: 'BAD_OPTION',
    message: /did you mean timeoutMs/,
  });
  await new Caller(node).command();
  await t.rejects(node.backup(), {
    code: 'MACHINE_FAILED',
    outcome: 'not_applied',
    message: /machine "hoarder" cannot be saved: .*Map/,
  });
  node.snapshot();
  const failed = await until('a snapshot to fail', () =>
    node.explain().findings.find(({ code }) => code === 'SNAPSHOT_FAILED'),
  );
  t.match(failed, {
    severity: 'warning',
    message:
      /^the last snapshot could not be taken: .*Map.* The log grows until a snapshot succeeds: change the state machine/,
  });
  t.equal(node.status().snapshotTrouble, failed.message);
  await new Caller(node).command();
  node.snapshot();
  await until('it to be a problem', () => !node.explain().healthy);
  t.match(node.explain().summary, /^the last 2 snapshots could not be taken/);
  t.throws(() => node.onFailure(undefined as never), TypeError);
  t.throws(() => node.onLeader('x' as never), TypeError);
});

t.test('a backup ends at its timeout or when it is aborted if the node cannot catch up', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  const full = cluster.nodes.find((node) => node !== leader)!;
  setFree(cluster, full.id, FULL_DISK_BYTES);
  await until('it to see its full disk', () => full.status().diskFull);
  await pushValues(cluster, 10, 12);
  await t.rejects(full.backup({ timeoutMs: 100 }), { code: 'TIMEOUT', outcome: 'not_applied' });
  const stop = new AbortController();
  const waiting = full.backup({ ...PATIENT, signal: stop.signal });
  await t.rejects(full.backup(PATIENT), { code: 'BUSY' });
  stop.abort(new Error('enough'));
  await t.rejects(waiting, { code: 'ABORTED', cause: { message: 'enough' } });
  setFree(cluster, full.id, 1 << 30);
  (await full.backup(PATIENT)).close();
});
