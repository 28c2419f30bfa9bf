import type { BackupSettings } from '../../../lib/backup/backup-settings.ts';
import type { Client } from '../../../lib/built-in/client.ts';
import type { BackupStatus } from '../../../lib/node/4-serve-requests/services/node-service.ts';
import type { NodeOptions } from '../../../lib/node/0-base/options/node-options.ts';
import { MemoryStore } from './memory-store.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

export interface ShippingOptions {
  readonly seed?: number;
  readonly nodes?: number;
  readonly settings?: BackupSettings;
  readonly options?: Partial<NodeOptions>;
  readonly store?: MemoryStore;
}

/** A simulated cluster that ships to a store in memory. */
export class ShippingCluster {
  readonly store: MemoryStore;
  /** A change takes effect on each node at its next start. */
  readonly settings: { -readonly [Name in keyof BackupSettings]: BackupSettings[Name] };
  readonly simulation: SimulatedCluster;
  readonly client: Client;
  /** The hash of the state after some of the entries. */
  readonly hashes: Map<number, string> = new Map();
  isStoreDown = false;
  /** The share of calls that fail, half of them after they have taken effect. */
  failing = 0;
  #writes = 0;

  constructor({ seed = 1, nodes = 3, settings, options, store = new MemoryStore() }: ShippingOptions = {}) {
    this.store = store;
    const backupTo = (this.settings = { store, intervalMs: 100, ...settings });
    const simulation = new SimulatedCluster({ seed, nodes, options: { ...options, backupTo } });
    this.simulation = simulation;
    this.client = simulation.client({ timeoutMs: 60_000 });
    store.before = store.after = async () => {
      await new Promise<void>((resolve) =>
        simulation.events.after(simulation.random.between(1, 15), resolve),
      );
      if (this.isStoreDown || simulation.random.between(0, 2) < this.failing)
        throw new Error('it answers 503');
    };
  }

  get status(): BackupStatus | undefined {
    return this.simulation.leader?.raft?.metrics().backup;
  }

  get findings(): string[] {
    const all = this.simulation.leader!.raft!.explain().findings;
    return all.filter(({ topic }) => topic === 'backup').map(({ code, severity }) => `${code} ${severity}`);
  }

  /** Lets time pass until `work` has ended. */
  finish<T>(work: Promise<T>): Promise<T> {
    return this.simulation.settle(work, 120_000);
  }

  /** Changes several data types `times` times, and notes the state after each. */
  async write(times: number, valueBytes = 100): Promise<void> {
    const { client } = this;
    for (let i = 0; i < times; i++) {
      const n = ++this.#writes;
      const value = String(n).padEnd(valueBytes, '.');
      await this.finish(
        Promise.all([
          client.map('orders').put(`order-${n % 20}`, value, n % 3 === 0 ? { ttlMs: 300 } : {}),
          client.queue('mails').push(n, { delayMs: 50 * (n % 4) }),
          client.counter('visits').add(1),
        ]),
      );
      const state = this.simulation.leader?.raft?.[INTERNALS].state;
      if (state !== undefined) this.hashes.set(state.appliedIndex, state.hash());
    }
  }

  /** Lets time pass until all that is committed now can be restored, and returns the last entry. */
  async shipped(): Promise<number> {
    const { simulation } = this;
    await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 10_000);
    const index = simulation.leader!.core.commitIndex;
    await simulation.until('the backup', () => (this.status?.shippedIndex ?? 0) >= index, 120_000);
    return index;
  }
}
