import type { Client } from '../../../lib/built-in/client.ts';
import type { RaftNode } from '../../../lib/node/node.ts';
import { Simulation, type SimulationOptions } from '../../../lib/testing/cluster/simulation.ts';

/** A simulated cluster without faults, for tests of what a node does with a machine. */
export class MachineCluster {
  readonly simulation: Simulation;
  readonly client: Client;

  private constructor(simulation: Simulation) {
    this.simulation = simulation;
    this.client = simulation.client();
  }

  static async start(
    machine: SimulationOptions['machine'],
    options: Partial<SimulationOptions> = {},
  ): Promise<MachineCluster> {
    const simulation = new Simulation({ seed: 1, nodes: 3, machine, ...options });
    await simulation.until('a leader', () => simulation.leader !== undefined, 10_000);
    return new MachineCluster(simulation);
  }

  get leader(): RaftNode {
    return this.simulation.leader!.raft!;
  }

  /** Lets time pass until `call` has settled. */
  async settle<T>(call: Promise<T>): Promise<T> {
    let isSettled = false;
    const note = (): void => void (isSettled = true);
    call.then(note, note);
    await this.simulation.until('an answer', () => isSettled, 60_000);
    return call;
  }

  send(...command: unknown[]): Promise<unknown> {
    return this.settle(this.client.send(command));
  }

  ask(...query: unknown[]): Promise<unknown> {
    return this.settle(this.client.ask(query));
  }

  /** Returns the findings of the leader about callbacks, as `code callback`. */
  faults(): string[] {
    const { findings } = this.leader.explain();
    return findings.flatMap(({ code, data }) =>
      data?.['callback'] === undefined ? [] : [`${code} ${String(data['callback'])}`],
    );
  }

  /** Returns how many entries the cluster appends in that time. */
  async entriesIn(ms: number): Promise<number> {
    const before = this.leader.core.lastIndex;
    await this.simulation.run(ms);
    return this.leader.core.lastIndex - before;
  }

  /** Crashes and restarts all nodes, one after the other. */
  async restartAll(): Promise<void> {
    for (const node of this.simulation.nodes) {
      node.crash(false);
      node.start();
      await this.simulation.run(5000);
    }
  }

  /** Whether all replicas reach the same state. */
  async agree(): Promise<boolean> {
    const states = this.simulation.nodes.map(({ raft }) => raft!.state);
    const isLevel = (): boolean =>
      states.every(({ appliedIndex }) => appliedIndex === states[0]!.appliedIndex);
    await this.simulation.until('the same index', isLevel, 10_000);
    return new Set(states.map((state) => state.hash())).size === 1;
  }
}
