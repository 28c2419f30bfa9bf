// @shares-process
import t from '../../../support/tap.ts';
import type { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { randomFrom } from '../../../support/random.ts';
import { until } from '../../../support/until.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { ask, pushValues } from '../../support/stack-values.ts';
import { putBack, tryStart } from '../../support/disk-faults.ts';
import type { Ending } from '../../../support/ending.ts';

const COUNT = 80;

/** Replaces what a file holds; null removes it. */
function put(disk: MemoryDisk, path: string, content: Uint8Array | null): void {
  if (disk.exists(path)) disk.unlink(path);
  if (content !== null) {
    const fd = disk.open(path, 'create');
    disk.write(fd, [content], 0);
    disk.datasync(fd);
    disk.close(fd);
  }
  disk.syncDirectory(path.slice(0, path.lastIndexOf('/')));
}

/** What happens to a file: its new content, null if it is gone, undefined if this cannot happen to it. */
type Fault = (path: string, own: Uint8Array) => Uint8Array | null | undefined;

interface Setting {
  readonly cluster: NodeCluster;
  readonly victim: number;
  /** The victim's files as they were when it stopped, and some time before. */
  readonly good: MemoryDisk;
  readonly old: MemoryDisk;
  /** Another node's. */
  readonly other: MemoryDisk;
}

/** A cluster with something on its stack, some of it in snapshots, of which one node has stopped or died. */
async function setUp(t: Ending, stop: 'stopped' | 'died'): Promise<Setting> {
  // Many nodes start here, one after the other, and some wait for an election timeout.
  const cluster = await NodeCluster.start(t, 3, { snapshotLogBytes: 3000, electionTimeoutMs: 150 });
  await pushValues(cluster, 0, COUNT / 2);
  const leader = await cluster.leader();
  const victim = leader.id === 1 ? 2 : 1;
  const disk = cluster.disk(victim);
  const old = disk.clone();
  await pushValues(cluster, COUNT / 2, COUNT);
  const node = cluster.node(victim);
  await until('all entries on its disk', () => node.status().durableIndex === leader.status().lastIndex);
  // Nothing is under way any more: what is on the disk is what was acknowledged, and noted.
  await until('all entries applied', () => node.status().appliedIndex === node.status().durableIndex);
  let good = disk.clone();
  await cluster.stop(victim);
  if (stop === 'stopped') good = disk.clone();
  const other = cluster.disk([1, 2, 3].find((id) => id !== victim && id !== leader.id)!).clone();
  return { cluster, victim, good, old, other };
}

function faults({ old, other }: Setting): Record<string, Fault> {
  return {
    'is missing': () => null,
    'is empty': () => new Uint8Array(0),
    'is cut in half': (_path, own) => own.subarray(0, own.length >> 1),
    'is cut at an eighth': (_path, own) => own.subarray(0, own.length >> 3),
    'is another node’s': (path, own) => {
      const same = other.files().find((name) => kindOf(name) === kindOf(path));
      const content = other.exists(path)
        ? other.content(path)
        : same === undefined
          ? undefined
          : other.content(same);
      return content === undefined || Buffer.compare(content, own) === 0 ? undefined : content;
    },
    'is an older copy': (path, own) => {
      if (!old.exists(path)) return undefined;
      const content = old.content(path);
      return Buffer.compare(content, own) === 0 ? undefined : content;
    },
  };
}

const kindOf = (path: string): string => path.replace(/\d+/g, '0');

for (const stop of ['stopped', 'died'] as const) {
  t.test(`a node that ${stop} starts correctly or not at all with any file damaged`, async (t) => {
    const setting = await setUp(t, stop);
    const { cluster, victim, good } = setting;
    const disk = cluster.disk(victim);
    const outcomes = new Set<string>();
    const errors = cluster.errors;
    // There may have been an election between the copy and the stop.
    putBack(disk, good);
    await cluster.startNode(victim);
    const whole = cluster.store(victim).recovery;
    await cluster.stop(victim);
    for (const path of good.files()) {
      for (const [what, fault] of Object.entries(faults(setting))) {
        const content = fault(path, good.content(path));
        if (content === undefined) continue;
        putBack(disk, good);
        put(disk, path, content);
        // Otherwise most of these faults would be repaired at once.
        if (disk.exists(`${path}.parity`)) put(disk, `${path}.parity`, null);
        const name = `${kindOf(path)} ${what}`;
        errors.length = 0;
        const node = await tryStart(cluster, victim);
        if (node === null) {
          outcomes.add(`${name}: refused`);
          continue;
        }
        const { recovery } = cluster.store(victim);
        if (node.status().quarantine === null) {
          // It may vote from now on: then it knows all that it knew.
          t.equal(recovery.lastIndex, whole.lastIndex, `${name}: the log is as long as it was`);
          t.ok(recovery.hardState.term >= whole.hardState.term, `${name}: the term is what it was`);
        }
        const sick = node.status().quarantine !== null;
        t.equal(await ask(node, StackOp.size), COUNT, name);
        t.equal(await ask(node, StackOp.top), `value ${COUNT - 1}`, name);
        outcomes.add(`${name}: ${sick || errors.length > 0 ? 'healed' : 'harmless'}`);
        await cluster.stop(victim);
      }
    }
    const seen = [...outcomes];
    t.strictSame(
      seen.filter((outcome) => outcome.endsWith('refused')),
      [],
      'the others are whole: nobody has to be asked to do anything',
    );
    for (const kind of ['log/0.log', 'snapshots/0-0.snap', 'vote', 'peers']) {
      for (const what of ['is missing', 'is empty', 'is cut in half', 'is another node’s']) {
        const name = `node/${kind} ${what}`;
        t.ok(
          seen.some((outcome) => outcome.startsWith(name)),
          name,
        );
      }
      t.ok(
        seen.some((outcome) => outcome.startsWith(`node/${kind}`) && outcome.endsWith('healed')),
        `${kind}: some of it was noticed`,
      );
    }
  });
}

t.test('damage to a file on each of two or three nodes is repaired', async (t) => {
  const setting = await setUp(t, 'stopped');
  const { cluster } = setting;
  await Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
  const good = cluster.disks.map((disk) => disk.clone());
  const choose = randomFrom(11);
  for (let round = 0; round < 4; round++) {
    const hurt = round % 3 === 2 ? [1, 2, 3] : [1 + (round % 3), 3];
    const what: string[] = [];
    cluster.disks.forEach((disk, i) => {
      putBack(disk, good[i]!);
      if (!hurt.includes(i + 1)) return;
      const others: Setting = { ...setting, other: good[(i + 1) % 3]! };
      for (;;) {
        const files = good[i]!.files().filter((name) => !name.endsWith('.parity'));
        const path = files[choose(files.length)]!;
        const [name, fault] = Object.entries(faults(others))[choose(6)]!;
        const content = fault(path, good[i]!.content(path));
        if (content === undefined) continue;
        put(disk, path, content);
        what.push(`${i + 1}: ${path} ${name}`);
        return;
      }
    });
    cluster.errors.length = 0;
    await Promise.all([1, 2, 3].map((id) => tryStart(cluster, id)));
    const nodes = cluster.nodes;
    await until('a leader', () => nodes.some((node) => node.leader !== null));
    for (const node of nodes) {
      t.equal(await ask(node, StackOp.size), COUNT, what.join('; '));
      t.equal(await ask(node, StackOp.top), `value ${COUNT - 1}`);
    }
    await Promise.all([1, 2, 3].map((id) => cluster.stop(id)));
  }
});
