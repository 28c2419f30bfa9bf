// A paged cluster with one client, for tests that damage its pages.
import { basename, dirname } from 'node:path/posix';
import { replaceSmallFile } from '../../../lib/log/disk/disk.ts';
import type { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { CLUSTER_FEATURES, engineFeature, supportedFeatures } from '../../../lib/machine/features.ts';
import { DISCARD_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { SnapshotRounds } from '../../../lib/node/3-apply-writes/snapshots/snapshot-rounds.ts';
import { BulkRepair } from '../../../lib/node/7-repair/data/pages/bulk-repair.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import type { SimulationOptions } from '../../../lib/testing/cluster/simulation.ts';
import { PagedCluster, pageFilesOf, valueOf } from './paged-cluster.ts';

export const keyOf = (n: number): string => `key ${String(n).padStart(4, '0')}`;
export const upTo = (count: number): number[] => [...Array(count).keys()];
export const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    (error: unknown) => (error as { code: string }).code,
  );

/** Returns the features of a cluster whose engine is still at the level of 0.2.0. */
export function beforeFinalizing(): string[] {
  return [...supportedFeatures(builtInMachine()), ...CLUSTER_FEATURES].map((feature) =>
    feature.startsWith(engineFeature(2).slice(0, -1)) ? engineFeature(DISCARD_LEVEL - 1) : feature,
  );
}

/** Lets each node take its snapshots alone until the test ends, as if all had missed each other's rounds. */
export function withoutRounds(t: { teardown(end: () => void): void }): void {
  const { prototype } = SnapshotRounds;
  const usual = Object.getOwnPropertyDescriptors(prototype);
  // No node announces a round, so none hears of one.
  prototype.turn = (): void => undefined;
  prototype.admits = (isForPeers): boolean => !isForPeers;
  t.teardown(() => Object.defineProperties(prototype, usual));
}

/** Lets nodes repair page by page until the test ends, as if their states were too large to fetch whole. */
export function asIfLarge(t: { teardown(end: () => void): void }): void {
  const sparePeers = Reflect.get(BulkRepair.prototype, 'sparePeers');
  BulkRepair.prototype.sparePeers = (): void => undefined;
  t.teardown(() => (BulkRepair.prototype.sparePeers = sparePeers));
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Damages each copy of `bytes` in a node's page files, wherever its state has moved them since the snapshot. */
export function crashAndRot(node: SimNode, bytes: Buffer): void {
  const { storage } = node;
  node.crash(true);
  for (const path of pageFilesOf(node)) {
    const content = Buffer.from(storage.disk.content(path));
    for (let at = content.indexOf(bytes); at >= 0; at = content.indexOf(bytes, at + bytes.length))
      for (const i of upTo(20)) storage.disk.corrupt(path, at + i, 0x55);
  }
  storage.tainted = true;
  storage.damages++;
}

/** Returns a function that kills the nodes, puts back what their page files have now, and starts them. */
export function keepPageFiles(nodes: readonly SimNode[]): () => void {
  const files = nodes.flatMap((node) => {
    const { disk } = node.storage;
    return pageFilesOf(node).map((path) => ({ disk, path, content: Uint8Array.from(disk.content(path)) }));
  });
  return () => {
    for (const node of nodes) node.crash(false);
    for (const { content, disk, path } of files)
      if (disk.exists(path)) replaceSmallFile(disk, dirname(path), basename(path), content);
    for (const node of nodes) node.start();
  };
}

export class DamagedCluster extends PagedCluster {
  readonly client: Client = this.simulation.client({ timeoutMs: 60_000 });

  constructor(nodes: number, more: Partial<SimulationOptions> = {}) {
    super(nodes, { options: { snapshotLogBytes: 1 << 30 }, ...more });
  }

  get nodes(): readonly SimNode[] {
    return this.simulation.nodes;
  }

  count(what: string): number {
    return this.simulation.counts.get(what) ?? 0;
  }

  async one<T>(call: Promise<T>): Promise<T> {
    return (await this.done([call], false))[0]!;
  }

  async saveAll(): Promise<void> {
    for (const node of this.nodes) await this.save(node);
  }

  async withValues(count: number): Promise<this> {
    await this.done(upTo(count).map((n) => this.client.map('v').put(keyOf(n), valueOf(n))));
    await this.saveAll();
    return this;
  }

  /** Resolves to the numbers whose values do not come back. */
  async unread(count: number): Promise<number[]> {
    const get = (n: number): Promise<unknown> =>
      this.client
        .map('v')
        .get(keyOf(n))
        .catch(() => Buffer.of());
    const values = await this.done(upTo(count).map(get), false);
    return upTo(count).filter((n) => !valueOf(n).equals(values[n] as Buffer));
  }

  /** Resolves when these nodes say that they wait for an operator. */
  async halted(nodes: readonly SimNode[] = this.nodes): Promise<void> {
    const waits = ({ raft }: SimNode): boolean =>
      raft?.explain().findings.some(({ message }) => message.includes('may have been acknowledged')) ?? false;
    for (let i = 0; !nodes.every(waits); i++) {
      if (i === 40) throw new Error('the nodes do not wait for an operator');
      await this.simulation.run(500);
    }
  }

  async lostInBackup(): Promise<readonly string[] | undefined> {
    const backup = await this.one(this.leader.raft!.backup());
    await this.one(all(backup));
    return backup.lost;
  }

  async healed(): Promise<void> {
    const isWhole = ({ storage }: SimNode): boolean => !storage.hasDamagedPages();
    for (let i = 0; !this.nodes.every(isWhole); i++) {
      if (i === 100) throw new Error('the damage has not been repaired');
      await this.simulation.run(500);
    }
    await this.verify();
  }
}
