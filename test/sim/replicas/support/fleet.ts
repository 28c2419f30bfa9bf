import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import type { Config } from '../../../../lib/core/types.ts';
import type { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type Answer, Caller } from '../../../node/support/caller.ts';
import type { Platform, Site } from './platforms.ts';
import { SimProcess } from './sim-process.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const LIMIT_MS = 25_000;

/** The replicas of one site, under a supervisor that starts each again if it exits on its own. */
export class Fleet {
  readonly platform: Platform;
  readonly site: Site;
  readonly simulation: Simulation;
  /** The present process of each replica that should run. */
  readonly replicas: Map<number, SimProcess> = new Map();
  /** The values whose writes were answered. */
  readonly acknowledged: number[] = [];
  /** Set when the first node has started. */
  clusterId: string | undefined;
  #starts = 0;
  #writes = 0;

  constructor(platform: Platform, site: Site) {
    this.platform = platform;
    this.site = site;
    this.simulation = site.world.simulation;
  }

  get processes(): SimProcess[] {
    return [...this.replicas.values()];
  }

  get leader(): SimProcess | undefined {
    return this.processes.find(({ isAlive, node }) => isAlive && node?.[INTERNALS].core.role === 'leader');
  }

  get config(): Config {
    return this.leader!.node![INTERNALS].core.config;
  }

  /** Starts a process for a replica. One that it has already keeps running, but is no longer supervised. */
  start(replica: number): SimProcess {
    const name = `${this.site.name} ${replica}.${++this.#starts}`;
    const process = new SimProcess(this.site.world, this.platform.spec(this.site, replica), name);
    this.replicas.set(replica, process);
    this.#supervise(replica, process);
    return process;
  }

  /** Takes replicas away from the supervisor. Returns their processes, which still run. */
  dismiss(replicas: readonly number[] = [...this.replicas.keys()]): SimProcess[] {
    const processes = replicas.map((replica) => this.replicas.get(replica)!);
    for (const replica of replicas) this.replicas.delete(replica);
    return processes;
  }

  /** Sends SIGTERM to all at about the same time, and waits for their end. */
  async terminate(processes: readonly SimProcess[]): Promise<void> {
    const { events, random } = this.simulation;
    const isDuringElection = random.next() < 0.5;
    for (const one of processes) {
      const { node } = one;
      const isLeader = node?.[INTERNALS].core.role === 'leader';
      if (isDuringElection && !isLeader) node?.onLeader((leader) => leader === null && one.terminate());
      const delayMs = isDuringElection && !isLeader ? 50 : random.between(0, 8);
      events.after(delayMs, () => one.terminate(isDuringElection));
    }
    await this.until('the processes to end', () => processes.every(({ isAlive }) => !isAlive));
  }

  until(what: string, isDone: () => boolean): Promise<void> {
    return this.simulation.until(what, isDone, LIMIT_MS).catch((cause: unknown) => {
      const states = [...this.replicas].map(([replica, { failure, node }]) => {
        if (node === null || failure !== null) return `${replica}: ${failure?.message ?? 'starting'}`;
        const { voters, outgoing } = node[INTERNALS].core.config;
        return `${replica}: node ${node.id}, voters ${voters.join()} ${outgoing.join()}`;
      });
      throw new Error(`${(cause as Error).message} (${states.join('; ')})`, { cause });
    });
  }

  untilReady(replica: number): Promise<void> {
    return this.until(`replica ${replica} to be ready`, () => this.replicas.get(replica)!.isReady);
  }

  /** Waits until all replicas serve and enough of them vote. Then checks the data, and adds to it. */
  async check(): Promise<void> {
    await this.until('the replicas to be complete', () => this.#isComplete());
    const value = ++this.#writes;
    const size = await this.#ask((caller) => caller.command(StackOp.push, 'values', value));
    this.acknowledged.push(value);
    // A write whose answer was lost is repeated, and may count twice.
    if ((size as number) < this.acknowledged.length)
      throw new Error(`${String(size)} of ${this.acknowledged.length} values are left`);
  }

  #isComplete(): boolean {
    const { leader, processes } = this;
    if (leader === undefined || leader.node!.members().changing) return false;
    if (
      !processes.every(
        ({ isAlive, isReady, node }) =>
          isAlive && isReady && node![INTERNALS].core.leader === leader.node!.id,
      )
    )
      return false;
    const voting = processes.filter(({ node }) => this.config.voters.includes(node!.id));
    const wanted = Math.min(this.site.listed.length, processes.length);
    return (
      voting.length === wanted && (wanted < this.site.listed.length || this.config.voters.length === wanted)
    );
  }

  async #ask(send: (caller: Caller) => Promise<Answer>): Promise<unknown> {
    for (let attempt = 0; attempt < 10; attempt++) {
      let answer: Answer | undefined;
      await this.until('a leader', () => this.leader !== undefined);
      void send(new Caller(this.leader!.node!)).then((given) => (answer = given));
      await this.until('an answer', () => answer !== undefined);
      if (answer!.status === Status.ok) return answer!.value;
    }
    throw new Error('the cluster takes no writes');
  }

  #supervise(replica: number, process: SimProcess): void {
    const { events, random } = this.simulation;
    events.after(random.between(100, 400), () => {
      const clusterId = process.node?.clusterId;
      if (clusterId !== undefined && clusterId !== (this.clusterId ??= clusterId))
        this.simulation.fail(new Error(`replica ${replica} has begun a second cluster`));
      if (this.replicas.get(replica) !== process) return;
      if (process.isAlive) this.#supervise(replica, process);
      else this.start(replica);
    });
  }
}
