import { AnswerFiles } from '../../../../../lib/log/directory/answer-files.ts';
import { settle } from '../../../../../lib/node/3-apply-writes/answers/settle.ts';
import type { StateMachine } from '../../../../../lib/machine/index.ts';
import type { NodeOptions } from '../../../../../lib/node/0-base/options/node-options.ts';
import { clientAddressOf } from '../../../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../../../lib/testing/cluster/sim-node.ts';
import { SimulatedCluster } from '../../../../support/cluster/simulated-cluster.ts';

export type Code = () => StateMachine;

/** Three simulated nodes, each of which can be started with other code. */
export class Cluster {
  readonly simulation: SimulatedCluster;
  /** The last error with which each node has stopped, or has refused to start. */
  readonly errors: Map<SimNode, Error> = new Map();
  readonly #codes = new Map<number, Code>();

  /** With `features`, all nodes announce only those, so the cluster activates no others. */
  constructor(code: Code, seed = 1, options: Partial<NodeOptions> = {}, features?: readonly string[]) {
    this.simulation = new SimulatedCluster({
      seed,
      options,
      features: () => features,
      machine: (id) => (this.#codes.get(id) ?? code)(),
      onDiverged: (id, error) => this.errors.set(this.simulation.node(id)!, error),
    });
  }

  /** Resolves to the leader, and then the others. */
  async roles(): Promise<[SimNode, SimNode, SimNode]> {
    await this.simulation.run(1000);
    return [this.simulation.leader, ...this.simulation.followers] as never;
  }

  done<T>(call: Promise<T>): Promise<T | string> {
    return this.simulation.resultOrCode(call, 10_000);
  }

  /** A follower through which a client has come learns of commits at once, and most stories need one that has not. */
  get #atLeader(): { addresses?: string[] } {
    const { leader } = this.simulation;
    return leader ? { addresses: [clientAddressOf(leader.id)] } : {};
  }

  send(command: unknown): Promise<unknown> {
    return this.done(this.simulation.client({ ...this.#atLeader, timeoutMs: 3000 }).send(command));
  }

  /** What each node that runs answers locally. */
  balances(query = 'balance'): Promise<unknown[] | string> {
    const ask = ({ id }: SimNode): Promise<unknown> =>
      this.simulation
        .clientAt(id, { timeoutMs: 1000 })
        .ask([query], { level: 'local' })
        .catch(() => 'none');
    return this.done(Promise.all(this.simulation.nodes.filter(({ up }) => up).map(ask)));
  }

  async stop(node: SimNode): Promise<void> {
    await this.done(new Promise((resolve) => node.run(() => resolve(node.raft?.close()))));
    node.crash(false);
  }

  async start(code: Code, ...nodes: SimNode[]): Promise<void> {
    for (const node of nodes) {
      this.errors.delete(node);
      this.#codes.set(node.id, code);
      node.start();
    }
    await this.simulation.run(1500);
  }

  /** Starts `node`, which at first cannot reach `other`. */
  async startApart(code: Code, node: SimNode, other: SimNode): Promise<void> {
    const { simulation } = this;
    simulation.isolate(node.id, [other.id]);
    this.#codes.set(node.id, code);
    node.start();
    await simulation.run(300);
    simulation.network.heal();
    await simulation.run(3000);
  }

  async replace(code: Code, ...nodes: SimNode[]): Promise<void> {
    for (const node of nodes) {
      await this.stop(node);
      await this.start(code, node);
    }
  }

  async startWithoutAnswers(code: Code, node: SimNode): Promise<void> {
    await this.stop(node);
    this.removeAnswers(node);
    await this.start(code, node);
  }

  /** Does what the errors advise: stops these nodes, and settles their directories. */
  async settle(nodes: readonly SimNode[], kept: SimNode, acceptOtherReplay = false): Promise<void> {
    for (const node of nodes) if (node.up) await this.stop(node);
    const stopped = nodes.map(({ id, storage }) => ({
      id,
      answers: new AnswerFiles(storage.answers, '/answers', id),
    }));
    settle(stopped, { keep: kept.id, acceptOtherReplay });
  }

  removeAnswers({ storage: { answers } }: SimNode): void {
    for (const name of answers.readdir('/answers')) answers.unlink(`/answers/${name}`);
  }

  /** Starts the nodes that stop, as a supervisor does, until all run. */
  async supervise(code: Code): Promise<void> {
    for (let i = 0; i < 2 || (i < 5 && this.errors.size > 0); i++)
      await this.start(code, ...this.errors.keys());
  }

  async lead(node: SimNode): Promise<void> {
    const leader = this.simulation.leader!;
    if (leader !== node) leader.run(() => void leader.raft!.transferLeadershipTo(node.id));
    await this.simulation.until('the transfer', () => this.simulation.leader === node, 3000);
    await this.simulation.run(200);
  }

  /** Kills the leader as soon as it has answered, before nodes have compared their answers. */
  async answerAndDie(leader: SimNode, command: unknown): Promise<unknown> {
    return this.done(
      this.simulation
        .client(this.#atLeader)
        .send(command)
        .finally(() => leader.crash(false)),
    );
  }
}
