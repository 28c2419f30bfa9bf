import type { Client } from '../../../lib/built-in/client.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import type { RaftNode } from '../../../lib/node/node.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import {
  type SimClientOptions,
  Simulation,
  type SimulationOptions,
} from '../../../lib/testing/cluster/simulation.ts';
import type { Conditions } from '../../../lib/testing/faults.ts';
import type { CordwoodError } from '../../../protocol/errors.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** The defaults are seed 1 and three nodes with all built-in data types. */
export interface SimulatedClusterOptions extends Partial<SimulationOptions> {
  /** The delays of the network and the disks, where they differ from the normal ones. */
  readonly conditions?: Partial<Conditions>;
  /** How much virtual time `settle` gives a call. Default: a minute. */
  readonly callLimitMs?: number;
  /** Whether a leader counts only once it has committed an entry of its term. */
  readonly awaitsCommit?: boolean;
}

/** A `machine` without the other data types. */
export const stacksOnly = (): StackMachine => new StackMachine();

const ELECTION_LIMIT_MS = 5000;

/**
 * The fixture for a cluster in virtual time. Time passes only inside its methods, so a test awaits a call through `settle`.
 * There is nothing to clean up.
 */
export class SimulatedCluster extends Simulation {
  readonly #callLimitMs: number;
  readonly #awaitsCommit: boolean;
  #defaultClient: Client | undefined;

  /** Starts the nodes, and lets no time pass. */
  constructor({ conditions, callLimitMs, awaitsCommit, ...options }: SimulatedClusterOptions = {}) {
    super({ seed: 1, nodes: 3, machine: () => builtInMachine(), ...options });
    Object.assign(this.conditions, conditions);
    this.#callLimitMs = callLimitMs ?? 60_000;
    this.#awaitsCommit = awaitsCommit ?? false;
  }

  /** Resolves to a cluster that has a leader. */
  static async start(options?: SimulatedClusterOptions): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster(options);
    await cluster.untilLeader();
    return cluster;
  }

  /** Lets time pass until a node leads, and resolves to that node. */
  async untilLeader(): Promise<SimNode> {
    const leads = (): boolean =>
      this.leader !== undefined && (!this.#awaitsCommit || this.leader.core.termCommitted);
    await this.until('a leader', leads, ELECTION_LIMIT_MS);
    return this.leader!;
  }

  /** All nodes except the leader, including those that are down. */
  get followers(): SimNode[] {
    const { leader } = this;
    return this.nodes.filter((node) => node !== leader);
  }

  /** The client of `send` and `ask`. */
  get defaultClient(): Client {
    return (this.#defaultClient ??= this.client());
  }

  /** Creates a client that stays with one node, whether that node leads or not. */
  clientAt(id: number, options: SimClientOptions = {}): Client {
    return this.client({ addresses: [clientAddressOf(id)], preferLeader: false, ...options });
  }

  /** Lets time pass until `call` has settled, and then settles in the same way. */
  async settle<T>(call: Promise<T>, limitMs: number = this.#callLimitMs): Promise<T> {
    let isSettled = false;
    const note = (): void => void (isSettled = true);
    call.then(note, note);
    await this.until('a call has settled', () => isSettled, limitMs);
    return call;
  }

  /** Like `settle`, but a call that fails resolves to the code of its error. */
  resultOrCode<T>(call: Promise<T>, limitMs?: number): Promise<T | string> {
    const caught = call.catch((error: unknown) => (error as CordwoodError).code);
    return this.settle(caught, limitMs);
  }

  /** Makes a call inside the process of `node`, so that the timers of the call belong to that process. */
  callAt<T>(node: SimNode, call: (raft: RaftNode) => Promise<T>): Promise<T> {
    return new Promise((resolve) => node.run(() => resolve(call(node.raft!))));
  }

  send(...command: unknown[]): Promise<unknown> {
    return this.settle(this.defaultClient.send(command));
  }

  ask(...query: unknown[]): Promise<unknown> {
    return this.settle(this.defaultClient.ask(query));
  }

  /** Cuts the links between node `id` and `others` in both directions, until `network.heal()`. */
  isolate(id: number, others: readonly number[] = this.nodes.map((node) => node.id)): void {
    for (const other of others) {
      this.network.cut(id, other);
      this.network.cut(other, id);
    }
  }

  /** Resolves to the number of entries that the cluster appends in that time. */
  async entriesIn(ms: number): Promise<number> {
    const before = this.leader!.core.lastIndex;
    await this.run(ms);
    return this.leader!.core.lastIndex - before;
  }

  /** Crashes and restarts all nodes, one after the other. */
  async restartAll(): Promise<void> {
    for (const node of this.nodes) {
      node.crash(false);
      node.start();
      await this.run(5000);
    }
  }

  /** Resolves to whether all replicas reach the same state. */
  async agree(): Promise<boolean> {
    const states = this.nodes.map(({ raft }) => raft![INTERNALS].state);
    const isLevel = (): boolean =>
      states.every(({ appliedIndex }) => appliedIndex === states[0]!.appliedIndex);
    await this.until('the same index', isLevel, 10_000);
    return new Set(states.map((state) => state.hash())).size === 1;
  }
}
