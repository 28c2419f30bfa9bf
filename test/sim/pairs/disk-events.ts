// What can happen to page files and logs.
import assert from 'node:assert/strict';
import type { Client, JobQueue } from '../../../lib/index.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';
import { skipsLostValues } from '../../../lib/machine/sessions/refusals.ts';
import { describePlace } from '../../../lib/node/7-repair/data/stores.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { crashAndRot } from '../support/damaged-cluster.ts';
import { rotAllLogs } from '../support/log-rot.ts';
import { pageFilesOf } from '../support/paged-cluster.ts';
import { beginFault, type FaultCode } from '../support/passing-fault.ts';
import { isValueOf, recordsOf, rot, rotInnerPages, rotSnapshot } from '../support/rot.ts';
import type { Deployment } from './deployment.ts';
import type { ClusterEvent } from './pair-run.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const MAP = 'rotten';
/** The first is longer than what a node reads ahead, where it would still have a good copy. */
const valueOf = (key: string): Buffer => Buffer.alloc(key.length > 1 ? 140_000 : 2000, key);

export const diskEvents: readonly ClusterEvent[] = [
  {
    // The leader's data is moved to page files, which are then corrupted.
    name: 'pages damaged',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      const leader = await deployment.ready();
      const { disk } = leader.storage;
      await withoutCaches(deployment, [leader], async () => {
        for (const path of disk.files().filter((name) => name.endsWith('.pages')))
          for (let at = 0, { length } = disk.content(path); at < length; at += 64) disk.corrupt(path, at, 1);
        await deployment.sleep(1000);
      });
    },
  },
  {
    // Each map and stack remains intact on only one node, which is not the same for all of them.
    name: 'rot on all nodes',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      await withoutCaches(deployment, nodes, async () => {
        const shift = Math.floor(rng.between(0, nodes.length));
        // Each map and each stack stays whole on one node only.
        for (const [i, node] of nodes.entries())
          rot(node, ({ owner }, { name }) => (owner + name.length + shift) % nodes.length !== i);
        await deployment.sleep(1000);
      });
    },
  },
  {
    // Each node in turn is asked for a snapshot; then all nodes crash, and each map and stack is corrupted on
    // one node.
    name: 'rot on all nodes in a crash',
    snapshotLogBytes: 1 << 30,
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      await withoutCaches(deployment, nodes, async () => {
        const shift = Math.floor(rng.between(0, nodes.length));
        // The replay needs the pages as the snapshots have them, which the programs keep replacing.
        const doomed = nodes.map(() => new Map<string, [path: string, offset: number]>());
        for (const asked of nodes) {
          asked.run(() => asked.raft!.snapshot());
          for (const forMs of [10, 20, 100]) {
            for (const [i, node] of nodes.entries())
              for (const hit of recordsOf(
                node,
                ({ owner }, { name }) => (owner + name.length + shift) % nodes.length === i,
              ))
                doomed[i]!.set(hit.join(), hit);
            await deployment.sleep(forMs);
          }
        }
        for (const [i, node] of nodes.entries()) {
          const { disk } = node.storage;
          node.crash(false);
          node.storage.tainted = true;
          for (const [path, offset] of doomed[i]!.values())
            if (disk.files().includes(path)) disk.corrupt(path, offset + 20, 3);
        }
        for (const node of nodes) node.start();
        await deployment.ready();
      });
    },
  },
  {
    // All nodes crash, and each loses 4 KiB of its snapshot file.
    name: 'rot in all snapshots',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      for (const node of nodes) {
        node.run(() => node.raft!.snapshot());
        await deployment.sleep(deployment.snapshotWaitMs);
      }
      for (const node of nodes) node.crash(false);
      for (const node of nodes) rotSnapshot(node, rng.between(0, 1));
      for (const node of nodes) node.start();
      await deployment.ready();
    },
  },
  {
    // 4 KiB of a value are corrupted on all nodes, and are repaired from parity.
    name: 'the same sector on all nodes',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      const { nodes } = deployment;
      await deployment.ready();
      for (const node of nodes) {
        node.hasPageParity = true;
        node.crash(false);
        node.start();
      }
      await deployment.ready();
      // The others follow it to the disk, so that its block is written.
      const keys = ['the damaged one', 'a', 'b', 'c', 'd'];
      await deployment.administer((client) =>
        Promise.all(keys.map((key) => client.map(MAP).put(key, valueOf(key)))),
      );
      const { lastIndex } = (await deployment.ready()).core;
      await deployment.until('all to have them', () =>
        nodes.every(({ raft }) => raft![INTERNALS].state.appliedIndex >= lastIndex),
      );
      await withoutCaches(deployment, nodes, async () => {
        for (const node of nodes)
          assert.equal(
            rot(node, (place) => isValueOf(place, keys[0]!), 20, 3, 4096),
            1,
          );
        await deployment.administer(async (client) => {
          for (const key of keys) assert.ok(valueOf(key).equals((await client.map(MAP).get(key)) as Buffer));
          for (const key of keys) await client.map(MAP).delete(key);
        });
      });
    },
  },
  {
    // All inner pages in the page files are destroyed, and their second copies are used.
    name: 'inner pages on all nodes',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes } = deployment;
      const keys = Array.from({ length: 12 }, (_, n) => `${n}`.padStart(500, '-'));
      await deployment.administer((client) => Promise.all(keys.map((key, n) => client.map(MAP).put(key, n))));
      await withoutCaches(deployment, nodes, async () => {
        for (const node of nodes) rotInnerPages(node);
        await deployment.administer(async (client) => {
          for (const [n, key] of keys.entries()) assert.equal(await client.map(MAP).get(key), n);
          for (const key of keys) await client.map(MAP).delete(key);
        });
      });
    },
  },
  {
    // All nodes crash; a value is corrupted on one node, and the others keep only the files that contain it.
    name: 'most page files gone',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      const value = valueOf('the last copy');
      const part = value.subarray(0, 2000);
      await deployment.administer(async (client) => {
        await client.stack(MAP).push(value);
        // Otherwise the logs could stand in for the snapshots.
        await client.admin.vacuum();
      });
      await withoutCaches(deployment, nodes, async () => {
        const rotten = pick(rng, nodes);
        crashAndRot(rotten, part);
        for (const node of nodes.filter((each) => each !== rotten)) {
          node.crash(false);
          const { disk } = node.storage;
          node.storage.tainted = true;
          for (const path of pageFilesOf(node))
            if (!Buffer.from(disk.content(path)).includes(part)) disk.unlink(path);
        }
        for (const node of nodes) node.start();
        await deployment.until('the starts', () => nodes.every(({ raft }) => raft !== null));
      });
      await deployment.administer(async (client) => {
        assert.ok(value.equals((await client.stack(MAP).pop()) as Buffer));
        await client.stack(MAP).drop();
      });
    },
  },
  {
    // A value is corrupted on all nodes; only reads of that value fail.
    name: 'one value lost',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const keys = ['the lost one', 'a', 'b', 'c', 'd'];
      await deployment.administer((client) =>
        Promise.all(keys.map((key) => client.map(MAP).put(key, valueOf(key)))),
      );
      await withoutCaches(deployment, deployment.nodes, async () => {
        for (const node of deployment.nodes)
          assert.equal(
            rot(node, (place) => isValueOf(place, keys[0]!)),
            1,
          );
        await deployment.administer(async (client) => {
          const map = client.map(MAP);
          await assert.rejects(map.get(keys[0]!, { timeoutMs: 20_000 }), { code: 'DATA_LOST' });
          for (const key of keys.slice(1)) assert.ok(valueOf(key).equals((await map.get(key)) as Buffer));
          for (const key of keys) await map.delete(key);
        });
      });
    },
  },
  {
    // A pop waits until the member returns, and then receives its value.
    name: 'last copy on a member that is down',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    snapshotLogBytes: 1 << 30,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      const value = valueOf('the last copy');
      await deployment.administer((client) => client.stack(MAP).push(value));
      await withoutCaches(deployment, nodes, async () => {
        const away = pick(rng, nodes);
        deployment.kill(away);
        await deployment.sleep(2200);
        for (const node of nodes.filter((each) => each !== away))
          assert.ok(rot(node, (place, store) => describePlace(store, place).includes(`stack "${MAP}"`)) > 0);
        let popped: unknown;
        const popping = deployment.administer(async (client) => {
          popped = await client.stack(MAP).pop({ timeoutMs: 20_000 }).catch(String);
        });
        await deployment.sleep(300);
        assert.equal(popped, undefined, 'the pop waits for the member');
        deployment.start(away);
        await popping;
        assert.ok(value.equals(popped as never));
      });
      await deployment.administer((client) => client.stack(MAP).drop());
    },
  },
  {
    // A job with a key is corrupted on all nodes; its queue continues, and a discard removes the job.
    name: 'keys discarded',
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const jobs = (client: Client): JobQueue => client.queue(MAP);
      const id = await deployment.administer(async (client) => {
        const lost = await jobs(client).push(valueOf('the lost one'), { key: 'k' });
        await jobs(client).push('next');
        return lost;
      });
      await withoutCaches(deployment, deployment.nodes, async () => {
        for (const node of deployment.nodes)
          assert.equal(
            rot(node, (place, store) => describePlace(store, place) === `job ${id} in the queue "${MAP}"`),
            1,
          );
        await deployment.administer(async (client) => {
          await assert.rejects(jobs(client).job(id, { timeoutMs: 20_000 }), { code: 'DATA_LOST' });
          await deployment.sleep(2000);
          assert.equal((await jobs(client).take())?.value, 'next');
          assert.deepEqual((await client.admin.discardLost()).left, []);
          await jobs(client).drop();
        });
      });
    },
  },
  {
    // A transaction acknowledges a job, then all nodes crash and lose the job's value; the log is replayed
    // without the value, and nothing is undone.
    name: 'finished job lost in a crash',
    snapshotLogBytes: 1 << 30,
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      const value = valueOf('the finished one');
      const id = await deployment.administer((client) => client.queue(MAP).push(value, { key: 'k' }));
      await withoutCaches(deployment, nodes, async () => {
        await deployment.administer(async (client) => {
          const job = (await client.queue(MAP).take())!;
          await client.transaction((tx) => {
            tx.ack(job);
            tx.map(MAP).put('done', job.id);
          });
        });
        // What the programs do meanwhile runs again without lost values, too.
        await deployment.sleep(rng.between(0, 500));
        for (const node of nodes) crashAndRot(node, value.subarray(0, 2000));
        for (const node of nodes) node.start();
        await deployment.ready();
        await deployment.administer(async (client) => {
          assert.equal(await client.map(MAP).get('done', { timeoutMs: 30_000 }), id);
          assert.ok(!(await client.queue(MAP).take()));
          await client.map(MAP).delete('done');
          await client.queue(MAP).drop();
        });
      });
      for (const { raft, storage } of nodes) {
        const { commands } = raft![INTERNALS].state.refusals.recorded;
        assert.ok(commands.length > 0, 'the replay has not met the damage');
        assert.ok(commands.every(skipsLostValues), 'a command was refused');
        assert.ok(!storage.disk.files().some((path) => path.includes('undone-')), 'a command was undone');
      }
    },
  },
  {
    // After a vacuum, no file contains a deleted value.
    name: 'vacuum',
    isBrief: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const secret = valueOf('a secret');
      await deployment.administer((client) => client.map(MAP).put('k', secret));
      await withoutCaches(deployment, deployment.nodes, () =>
        deployment.administer(async (client) => {
          await client.map(MAP).delete('k');
          assert.ok((await client.admin.vacuum()).done);
        }),
      );
      for (const { disk } of deployment.nodes.map(({ storage }) => storage))
        for (const path of disk.files())
          assert.ok(!Buffer.from(disk.content(path)).includes(secret.subarray(0, 32)), path);
    },
  },
  {
    // All nodes crash, and each loses a different part of its log.
    name: 'rot in all logs',
    isBrief: true,
    losesNodes: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng } = deployment;
      const cutsPower = rng.next() < 0.3;
      for (const node of nodes) {
        node.crash(cutsPower);
        deployment.kill(node);
      }
      rotAllLogs(nodes, rng, cutsPower);
      for (const node of nodes) {
        deployment.start(node);
        await deployment.sleep(rng.between(0, 200));
      }
      await deployment.until('the end of all quarantines', () =>
        nodes.every(({ raft }) => raft?.status().quarantine === null),
      );
    },
  },
  // Page file I/O fails on all nodes at once; no node may stop.
  passingFault('EIO for a second', 'EIO'),
  // No node can open a page file; no node may stop.
  passingFault('out of files for a second', 'EMFILE'),
];

/** All nodes have it at once. */
function passingFault(name: string, code: FaultCode): ClusterEvent {
  return {
    name,
    isBrief: true,
    losesNodes: true,
    emptiesCaches: true,
    async happen(deployment) {
      await deployment.ready();
      const { nodes, rng, simulation } = deployment;
      const starts = simulation.counts.get('starts');
      await withoutCaches(deployment, nodes, async () => {
        // One node catches up meanwhile, and the others take snapshots.
        const late = pick(rng, nodes);
        late.pause();
        await deployment.sleep(rng.between(0, 300));
        late.resume();
        await deployment.sleep(rng.between(0, 20));
        const end = beginFault(nodes, code);
        await deployment.sleep(500);
        for (const node of nodes) if (node !== late) node.run(() => node.raft!.snapshot());
        await deployment.sleep(500);
        end();
      });
      assert.equal(simulation.counts.get('starts'), starts, 'a node has stopped');
    },
  };
}

/** Moves the data of these nodes to the page files of a snapshot, lets `harm` happen, and waits until all is repaired. */
async function withoutCaches(
  deployment: Deployment,
  nodes: readonly SimNode[],
  harm: () => Promise<void>,
): Promise<void> {
  const before = nodes.map(({ memory }) => memory.imposedCacheBytes);
  for (const { memory, raft } of nodes) {
    raft![INTERNALS].state.pager.budgetBytes = memory.imposedCacheBytes = 0;
    raft![INTERNALS].turns.loop.notice();
  }
  await deployment.sleep(200);
  for (const node of nodes) node.run(() => node.raft!.snapshot());
  await deployment.sleep(deployment.snapshotWaitMs);
  await harm();
  for (let waitedMs = 0; !nodes.map(isWhole).every(Boolean); waitedMs += 250) {
    assert.ok(waitedMs < 60_000, 'the pages have not been repaired');
    await deployment.sleep(250);
  }
  for (const [i, { memory }] of nodes.entries()) memory.imposedCacheBytes = before[i]!;
}

function isWhole({ id, raft, storage }: SimNode): boolean {
  assert.ok(raft !== null, `node ${id} has stopped`);
  // The programs may need none of the pages, and the scrubber is slow.
  if (raft[INTERNALS].core.installing || attempt(() => raft[INTERNALS].state.hash()) === null) return false;
  const { pager } = raft[INTERNALS].state;
  const isServing = raft.explain().findings.every(({ code }) => code !== 'QUARANTINED');
  return pager.lost === null && pager.bad.isEmpty && isServing && !storage.hasDamagedPages();
}
