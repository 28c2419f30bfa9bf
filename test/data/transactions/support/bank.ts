import type { Client, Transaction } from '../../../../lib/client.ts';
import type { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import type { ReadViews } from '../../../../lib/machine/read-views.ts';
import {
  SimulatedCluster,
  type SimulatedClusterOptions,
} from '../../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const ACCOUNTS = 100;
export const TOTAL: number = 100 * ACCOUNTS;
const keyOf = (n: number): string => `${n % ACCOUNTS}`.padStart(3, '0');

export const viewsOf = ({ raft }: SimNode): ReadViews | undefined =>
  (raft?.[INTERNALS].replica as ReplicatedState | undefined)?.views;

/** Accounts on three simulated nodes, a writer and a report. */
export class Bank {
  readonly simulation: SimulatedCluster;
  /** How often the function of the report has run. */
  runs = 0;
  writes = 0;
  #isWriting = false;
  #writer: Promise<void> = Promise.resolve();

  constructor(more: SimulatedClusterOptions = {}) {
    this.simulation = new SimulatedCluster(more);
  }

  async open(): Promise<this> {
    const changes = Array.from({ length: ACCOUNTS }, (_, n) => ({ key: keyOf(n), value: 100 }));
    await this.done(this.simulation.client({ timeoutMs: 30_000 }).map('accounts').transact({ changes }));
    return this;
  }

  get leader(): SimNode {
    return this.simulation.leader!;
  }

  get follower(): SimNode {
    return this.simulation.followers[0]!;
  }

  get views(): number {
    return this.simulation.nodes.reduce((sum, node) => sum + (viewsOf(node)?.count ?? 0), 0);
  }

  clientOf({ id }: SimNode): Client {
    return this.simulation.clientAt(id);
  }

  done<T>(call: Promise<T>): Promise<T> {
    return this.simulation.settle(call);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.simulation.events.after(ms, resolve));
  }

  /** Writes one after the other, until `stop`. */
  write(step: (n: number) => Promise<unknown>): void {
    this.#isWriting = true;
    this.#writer = (async () => {
      while (this.#isWriting) await step(this.writes++);
    })();
  }

  transfer(client: Client): void {
    this.write((n) =>
      client.transaction(async (tx) => {
        const accounts = tx.map<number>('accounts');
        for (const [key, by] of [
          [keyOf(n), -1],
          [keyOf(7 * n + 50), 1],
        ] as const)
          accounts.put(key, (await accounts.get(key))! + by);
      }),
    );
  }

  stopped(): Promise<void> {
    this.#isWriting = false;
    return this.#writer;
  }

  stop(): Promise<void> {
    return this.done(this.stopped());
  }

  /** Adds up all accounts, and calls `halfway` in its first attempt. */
  report(
    halfway: (tx: Transaction) => unknown = () => this.sleep(200),
    stores = false,
  ): (tx: Transaction) => Promise<number> {
    this.runs = 0;
    return async (tx: Transaction): Promise<number> => {
      const isFirst = ++this.runs === 1;
      let sum = 0;
      for await (const { key, value } of tx.map<number>('accounts').list()) {
        sum += value;
        if (key === '010') await (isFirst ? halfway(tx) : this.sleep(200));
      }
      if (stores) tx.map('reports').put('today', sum);
      return sum;
    };
  }
}
