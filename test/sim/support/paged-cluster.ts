// Whole nodes that keep nothing in memory from one command to the next.
import assert from 'node:assert/strict';
import { inspectSnapshots } from '../../../lib/log/snapshots/snapshot-files.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { cacheBytesOf } from '../../../lib/testing/scenario.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { SimulatedCluster, type SimulatedClusterOptions } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const SEED = 500_000_001;
assert.equal(cacheBytesOf(SEED), 0);
export const valueOf = (n: number): Buffer => Buffer.alloc(3000, `${n} `);

export const pageFilesOf = ({ storage }: SimNode): string[] =>
  storage.disk.files().filter((path) => path.endsWith('.pages'));
export const pageBytesOf = (node: SimNode): number =>
  pageFilesOf(node).reduce((sum, path) => sum + node.storage.disk.content(path).length, 0);

export function damageAll({ storage }: SimNode, paths: readonly string[]): void {
  for (const path of paths)
    for (let at = 0; at < storage.disk.content(path).length; at += 1000) storage.disk.corrupt(path, at, 4);
  storage.tainted = true;
  storage.damages++;
}

export class PagedCluster {
  readonly simulation: SimulatedCluster;
  readonly #map;
  #count = 0;

  /** The numbers below this one have been removed. */
  #first = 0;

  constructor(nodes: number, more: SimulatedClusterOptions = {}) {
    const trace = process.env['TRACE'] === undefined ? undefined : console.log;
    this.simulation = new SimulatedCluster({ seed: SEED, nodes, trace, ...more });
    this.#map = this.simulation.client({ timeoutMs: 60_000 }).map('m');
  }

  get leader(): SimNode {
    return this.simulation.leader!;
  }

  /** Lets time pass until `calls` have ended. With `restarts`, nodes that stop are started again. */
  async done<T>(calls: Promise<T>[], restarts = true, limitMs = 60_000): Promise<T[]> {
    let hasEnded = false;
    const all = Promise.all(calls);
    all.finally(() => (hasEnded = true)).catch(() => undefined);
    const look = (): boolean => {
      if (restarts) for (const node of this.simulation.nodes) node.start();
      return hasEnded;
    };
    await this.simulation.until('the calls', look, limitMs);
    return all;
  }

  async put(count: number, restarts = true): Promise<void> {
    const numbers = Array.from({ length: count }, () => this.#count++);
    const put = (n: number): Promise<unknown> =>
      this.#map.put(`${n}`, valueOf(n)).catch((error: unknown) => {
        if ((error as CordwoodError).code === 'DISK_FULL') return put(n);
        throw error;
      });
    await this.done(numbers.map(put), restarts);
  }

  async remove(count: number): Promise<void> {
    await this.done(Array.from({ length: count }, () => this.#map.delete(`${this.#first++}`)));
  }

  /** Makes the log longer by so many blocks of 30 kB, and the data no larger. Starts no node. */
  async churn(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.done([this.#map.put('churn', Buffer.alloc(30_000, i))], false);
  }

  /** Resolves to the page files that a node's snapshot names, once that holds everything. */
  async save(node: SimNode): Promise<string[]> {
    await this.simulation.run(500);
    // If it has joined the round of another node, the request would wait for the next entry.
    if (this.simulation.nodes.length === 1 || node.raft!.status().snapshotIndex < node.core.lastIndex)
      node.run(() => node.raft!.snapshot());
    await this.simulation.until(
      'the snapshot',
      () => node.raft!.status().snapshotIndex === node.core.lastIndex,
      5000,
    );
    await this.simulation.run(100);
    const [newest] = inspectSnapshots(node.storage.disk, 'data/snapshots', 0);
    return (newest!.snapshot!.pages ?? []).map(({ number }) => `data/pages/${number}.pages`);
  }

  /** Checks every value, and that all nodes come to the same state. */
  async verify(): Promise<void> {
    const values = await this.done(Array.from({ length: this.#count }, (_, n) => this.#map.get(`${n}`)));
    for (const [n, value] of values.entries())
      assert.ok(n < this.#first ? value === undefined : valueOf(n).equals(value as Buffer), `value ${n}`);
    const { nodes } = this.simulation;
    const areEqual = (): boolean =>
      nodes.every(
        ({ raft }) =>
          raft?.[INTERNALS].core.installing === false &&
          raft[INTERNALS].state.pager.bad.isEmpty &&
          raft[INTERNALS].state.appliedIndex === this.simulation.leader?.core.lastIndex,
      );
    await this.simulation.until('all nodes to apply everything', areEqual, 60_000);
    assert.equal(new Set(nodes.map(({ raft }) => raft![INTERNALS].state.hash())).size, 1);
    const isFree = ({ raft }: SimNode): boolean =>
      raft?.explain().findings.every(({ code }) => code !== 'ON_HOLD') ?? true;
    await this.simulation.until('the end of all holds', () => nodes.every(isFree), 5000);
  }
}
