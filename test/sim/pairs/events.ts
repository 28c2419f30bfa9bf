import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { beginningOf } from '../../../lib/restore/cluster/restore.ts';
import { Restoration } from '../../../lib/machine/sessions/restoration.ts';
import { describeState } from '../../../lib/machine/sessions/state-snapshot.ts';
import { findRestorePoint } from '../../../lib/backup/restore-point.ts';
import { SERVICES } from '../../../lib/built-in/services.ts';
import type { Disk } from '../../../lib/log/disk/disk.ts';
import { beginningAt } from '../../../lib/node/optional/backup/restored-log.ts';
import { streamBeginning, writeBeginning } from '../../../lib/log/directory/new-directory.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { BackupFile } from '../../../lib/log/snapshots/backup-file.ts';
import { memberOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { DATA_PATH } from '../../../lib/testing/cluster/sim-storage.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { type Deployment, MIN_FREE_BYTES } from './deployment.ts';
import { diskEvents } from './disk-events.ts';
import type { ClusterEvent } from './pair-run.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** Longer than a call may take by default. */
const PAST_CALLS_MS = 8000;
/** Longer than the default leases of locks and jobs, BullMQ's locks, and the longest timeout of a request. */
const PAST_LEASES_MS = 65_000;
/** Longer than the cluster keeps the session of a silent client. */
const PAST_SESSIONS_MS = 11 * 60_000;

const UNAVAILABLE = ['TIMEOUT', 'NO_LEADER', 'CONNECTION_LOST', 'OUTCOME_UNKNOWN'];

/** Every entry meets every workload. */
export const events: readonly ClusterEvent[] = [
  {
    // Three consecutive leaders crash and restart.
    name: 'leader killed',
    isBrief: true,
    losesNodes: true,
    async happen(deployment) {
      for (let i = 0; i < 3; i++) {
        const leader = await deployment.ready();
        deployment.kill(leader);
        await deployment.sleep(deployment.rng.between(100, 1000));
        deployment.start(leader);
      }
    },
  },
  {
    // The leader is suspended for 8 s.
    name: 'leader frozen',
    isBrief: true,
    losesNodes: true,
    async happen(deployment, run) {
      const leader = await deployment.ready();
      leader.pause();
      await run.hold(PAST_CALLS_MS);
      leader.resume();
    },
  },
  // The outage outlasts call timeouts and leases.
  noMajority('no majority for a minute', PAST_LEASES_MS),
  // The outage outlasts client sessions.
  noMajority('no majority for 11 minutes', PAST_SESSIONS_MS),
  {
    // The nodes start one at a time, a minute after the application.
    name: 'program started first',
    errors: UNAVAILABLE,
    startsPrograms: true,
    async happen(deployment, run) {
      const { nodes } = deployment;
      for (const node of nodes) deployment.kill(node);
      run.startPrograms();
      await run.hold(PAST_LEASES_MS);
      for (const node of nodes) {
        deployment.start(node);
        await deployment.sleep(deployment.rng.between(0, PAST_CALLS_MS));
      }
    },
  },
  // An application blocks its event loop for 8 s with a request in flight.
  { ...blockedThread('thread blocked', PAST_CALLS_MS), isBrief: true },
  // An application blocks its event loop for a minute.
  { ...blockedThread('thread blocked until leases end', PAST_LEASES_MS), endsLeases: true },
  {
    // One replica crashes with work in progress, and is replaced.
    name: 'program killed',
    killsPrograms: true,
    endsLeases: true,
    async happen(deployment, run) {
      pick(deployment.rng, run.programs).kill();
      await deployment.sleep(deployment.rng.between(0, 2000));
      run.startPrograms();
    },
  },
  {
    // One replica closes its clients with calls in flight, exits, and is replaced.
    name: 'program closes its clients',
    errors: ['CLOSED'],
    killsPrograms: true,
    endsLeases: true,
    async happen(deployment, run) {
      await pick(deployment.rng, run.programs).closeAndExit();
      await deployment.sleep(deployment.rng.between(0, 2000));
      run.startPrograms();
    },
  },
  {
    // All nodes are at their memory limit for a minute.
    name: 'memory full',
    errors: ['MEMORY_FULL'],
    async happen(deployment, run) {
      for (const { memory } of deployment.nodes) memory.fill();
      await run.hold(PAST_LEASES_MS);
      for (const { memory } of deployment.nodes) memory.empty();
    },
  },
  {
    // Every namespace exceeds its quota for a minute.
    name: 'quota full',
    hasAuth: true,
    errors: ['MEMORY_FULL'],
    async happen(deployment, run) {
      const auth = deployment.auth!;
      auth.quotas = { default: 1, shop: 1, blog: 1 };
      await deployment.reload();
      await run.hold(PAST_LEASES_MS);
      auth.quotas = {};
      await deployment.reload();
    },
  },
  // The nodes accept only a new token, which the applications already have.
  { ...tokenChanged('token changed', 0), isBrief: true },
  // A handler whose own call has failed runs again.
  {
    // The applications receive the new token 8 s after the nodes.
    ...tokenChanged('new token comes late', PAST_CALLS_MS),
    errors: ['UNAUTHENTICATED', 'TIMEOUT'],
    endsLeases: true,
  },
  {
    // All embedded nodes and their workers close at once; only for workloads with `canEmbed`.
    name: 'all replicas stop together',
    isBrief: true,
    embedsPrograms: true,
    errors: ['CLOSED', 'SHUTTING_DOWN', ...UNAVAILABLE],
    async happen(deployment, run) {
      const { nodes, rng } = deployment;
      const stop = async (node: SimNode): Promise<void> => {
        await deployment.sleep(rng.between(0, 100));
        await deployment.stop(node);
      };
      await Promise.all(nodes.map(stop));
      await deployment.sleep(rng.between(0, 2000));
      for (const node of nodes) deployment.start(node);
      await deployment.ready();
      await assertNothingTaken(deployment);
      run.startPrograms();
    },
  },
  // Commands that add data are rejected for a minute.
  fullDisks('disks nearly full', MIN_FREE_BYTES - 1, ['DISK_FULL']),
  {
    // The disks have no free space for a minute.
    ...fullDisks('disks full', 0, ['DISK_FULL', ...UNAVAILABLE]),
    losesNodes: true,
    endsLeases: true,
    stopsExpiry: true,
  },
  ...diskEvents,
  {
    // The cluster grows to five nodes, and then shrinks again, removing the leader.
    name: 'scaling up and down',
    losesNodes: true,
    async happen(deployment) {
      for (let i = 0; i < 2; i++) {
        const { id } = await spareNode(deployment);
        await deployment.administer(({ admin }) => admin.add({ id, address: memberOf(id).peerAddress }));
      }
      for (let i = 0; i < 2; i++) {
        const leader = await deployment.ready();
        const node = i === 0 ? leader : pick(deployment.rng, deployment.nodes);
        await deployment.administer(({ admin }) => admin.remove(node.id));
        await deployment.stop(node);
      }
    },
  },
  {
    // A node and its disk are lost permanently.
    name: 'member replaced',
    isBrief: true,
    losesDisk: true,
    losesNodes: true,
    async happen(deployment) {
      const lost = pick(deployment.rng, deployment.nodes);
      deployment.kill(lost);
      const { id: by } = await spareNode(deployment);
      const { peerAddress: address } = memberOf(by);
      await deployment.administer(({ admin }) => admin.replace(lost.id, { by, address }, { force: true }));
    },
  },
  {
    // The applications crash, and restart on a cluster restored from a continuous backup whose store had
    // transient failures.
    name: 'restore to a point in time',
    hasBackup: true,
    losesDisk: true,
    endsLeases: true,
    async happen(deployment, run) {
      const { simulation } = deployment;
      const store = deployment.backupStore!;
      store.before = () =>
        simulation.random.between(0, 1) < 0.3 ? Promise.reject(new Error('503')) : undefined;
      await deployment.inNode(await deployment.ready(), (raft) => raft.resign());
      await run.hold(3000);
      for (const program of run.programs) program.kill();
      await deployment.sleep(4000);
      const { raft } = await deployment.ready();
      const timeMs = raft![INTERNALS].state.clock!.read();
      // What expires from now on stands for the mistake.
      await deployment.sleep(PAST_CALLS_MS);
      await deployment.until('the backup', () => raft!.metrics().backup!.lagMs === 0);
      const members = deployment.nodes.map(({ id }) => memberOf(id));
      for (const node of deployment.nodes) deployment.kill(node);
      // With the system's runtime, large objects would go to the thread pool, for which virtual time does not wait.
      const repository = store.repository().with({ runtime: deployment.operatorRuntime });
      const point = await findRestorePoint(repository, { timeMs });
      const owner = SERVICES.find(({ journal }) => journal !== undefined)?.journal ?? null;
      const disks: Disk[] = [];
      simulation.replaceCluster((disk) => disks.push(disk));
      for (const disk of disks) {
        disk.mkdir(DATA_PATH);
        await streamBeginning(
          disk,
          DATA_PATH,
          0,
          beginningAt(point, { members, restoration: Restoration.skipsIds }, { owner }),
        );
      }
      for (const node of deployment.nodes) deployment.start(node);
      await deployment.ready();
      run.startPrograms();
    },
  },
  {
    // The applications crash, and restart on a restored cluster.
    name: 'backup and restore',
    killsPrograms: true,
    losesDisk: true,
    endsLeases: true,
    async happen(deployment, run) {
      // The programs die first, with their work in hand. So the backup must have all that they were ever told.
      for (const program of run.programs) program.kill();
      const backup = await takeBackup(deployment, pick(deployment.rng, deployment.nodes));
      const members = deployment.nodes.map(({ id }) => memberOf(id));
      for (const node of deployment.nodes) deployment.kill(node);
      await deployment.sleep(PAST_CALLS_MS);
      const successor = { members, restoration: Restoration.skipsIds };
      const { timeMs } = await describeState(Readable.from(backup.content()));
      deployment.simulation.replaceCluster((disk) => {
        disk.mkdir(DATA_PATH);
        writeBeginning(disk, DATA_PATH, 0, beginningOf(backup, successor, timeMs));
      });
      for (const node of deployment.nodes) deployment.start(node);
      await deployment.ready();
      run.startPrograms();
    },
  },
];

function noMajority(name: string, ms: number): ClusterEvent {
  return {
    name,
    errors: UNAVAILABLE,
    losesNodes: true,
    endsLeases: true,
    async happen(deployment, run) {
      const survivor = pick(deployment.rng, deployment.nodes);
      const others = deployment.nodes.filter((node) => node !== survivor);
      for (const node of others) deployment.kill(node);
      await run.hold(ms);
      for (const node of others) deployment.start(node);
    },
  };
}

/** A program computes for a long time. Answers wait in its sockets, and its timers fire before it reads them. */
function blockedThread(name: string, ms: number): ClusterEvent {
  return {
    name,
    async happen(deployment, run) {
      const { runtime } = pick(deployment.rng, run.programs).endpoint;
      const sentBytes = (): number =>
        deployment.sockets.of(runtime).reduce((sum, { bytesWritten }) => sum + bytesWritten, 0);
      // It blocks with a request in flight, unless it makes none.
      const before = sentBytes();
      for (let waitedMs = 0; sentBytes() === before && waitedMs < 1000; waitedMs++) await deployment.sleep(1);
      runtime.pause();
      await run.hold(ms);
      runtime.resume('timers');
    },
  };
}

/** The nodes stop accepting the token of the programs, which get the next one `lateMs` afterwards. */
function tokenChanged(name: string, lateMs: number): ClusterEvent {
  return {
    name,
    hasAuth: true,
    closesConnections: true,
    async happen(deployment, run) {
      const auth = deployment.auth!;
      auth.accepted++;
      if (lateMs === 0) auth.given++;
      await deployment.reload();
      if (lateMs > 0) await run.hold(lateMs);
      auth.given = auth.accepted;
    },
  };
}

function fullDisks(name: string, freeBytes: number, errors: readonly string[]): ClusterEvent {
  return {
    name,
    errors,
    async happen(deployment, run) {
      for (const { storage } of deployment.nodes) storage.fill(freeBytes);
      await run.hold(PAST_LEASES_MS);
      for (const { storage } of deployment.nodes) storage.empty();
    },
  };
}

/** After an orderly stop, every job was acknowledged or given back. */
async function assertNothingTaken(deployment: Deployment): Promise<void> {
  await deployment.administer(async (client) => {
    for await (const { name, taken } of client.queues())
      assert.equal(taken, 0, `jobs of ${name} are still taken`);
  });
}

/** Starts a node that waits to be added. */
async function spareNode(deployment: Deployment): Promise<SimNode> {
  const node = deployment.simulation.add();
  await deployment.until('the start of a new node', () => node.raft !== null);
  return node;
}

async function takeBackup(deployment: Deployment, node: SimNode): Promise<BackupFile> {
  const pieces: Uint8Array[] = [];
  await deployment.inNode(node, async (raft) => {
    for await (const piece of await raft.backup()) pieces.push(piece);
  });
  const disk = new MemoryDisk();
  disk.mkdir('backups');
  disk.write(disk.open('backups/last', 'create'), pieces, 0);
  return BackupFile.open(disk, 'backups/last');
}
