import assert from 'node:assert/strict';
import type { Client } from '../../../lib/built-in/client.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import type { LinkFault } from '../../../lib/testing/cluster/link-faults.ts';
import { clientAddressOf } from '../../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { Simulation, type SimulationOptions } from '../../../lib/testing/cluster/simulation.ts';
import { Lane } from '../../../protocol/constants.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const CALL_INTERVAL_MS = 200;

/** The longest times without a successful call. */
export interface Gaps {
  readonly writeMs: number;
  readonly readMs: number;
}

/** A cluster with the default timeouts, in which faults affect the links between nodes. Clients reach every node. */
export class LinkRun {
  readonly simulation: Simulation;
  /** The roles before the fault. */
  readonly leader: SimNode;
  readonly followers: readonly SimNode[];
  readonly #term: number;
  readonly #acknowledged: number[] = [];
  #values = 0;

  static async start(settings: Omit<SimulationOptions, 'machine'>): Promise<LinkRun> {
    const simulation = new Simulation({
      checksSleep: settings.seed % 2 === 0,
      ...settings,
      machine: () => new StackMachine(),
      options: { heartbeatMs: 100, electionTimeoutMs: 1000, snapshotLogBytes: 64 << 20, ...settings.options },
    });
    await simulation.run(3000);
    const run = new LinkRun(simulation);
    await run.serve(run.leader, 1000);
    return run;
  }

  private constructor(simulation: Simulation) {
    this.simulation = simulation;
    this.leader = simulation.leader!;
    this.followers = simulation.nodes.filter((node) => node !== this.leader);
    this.#term = this.leader.core.term;
  }

  get elections(): number {
    return (
      Math.max(...this.simulation.nodes.map(({ raft }) => raft?.[INTERNALS].core.term ?? 0)) - this.#term
    );
  }

  /** Adds a fault to what any of `senders` sends to any of `receivers`. */
  impair(
    senders: readonly SimNode[],
    receivers: readonly SimNode[],
    fault: Omit<LinkFault, 'affects'>,
  ): void {
    const affects = (from: number, to: number): boolean =>
      senders.some(({ id }) => id === from) && receivers.some(({ id }) => id === to);
    this.simulation.network.faults.add({ ...fault, affects });
  }

  /** Adds a fault to both directions between `sick` and the other nodes. */
  surround(sick: readonly SimNode[], fault: Omit<LinkFault, 'affects'>): void {
    const others = this.simulation.nodes.filter((node) => !sick.includes(node));
    this.impair(sick, others, fault);
    this.impair(others, sick, fault);
  }

  clientOf(node: SimNode, timeoutMs = 5000): Client {
    return this.simulation.client({ addresses: [clientAddressOf(node.id)], preferLeader: false, timeoutMs });
  }

  /** Starts the push of a value that needs full-sized packets. */
  pushLarge(node: SimNode, bytes = 2000): void {
    this.clientOf(node)
      .stack('ballast')
      .push(new Uint8Array(bytes))
      .catch(() => undefined);
  }

  /** Lets time pass until `call` has ended. */
  async finish<Result>(call: Promise<Result>): Promise<Result> {
    let hasEnded = false;
    const end = (): boolean => (hasEnded = true);
    call.then(end, end);
    await this.simulation.until('the call has ended', () => hasEnded, 120_000);
    return call;
  }

  /** Writes and reads through `node` on a fixed schedule. */
  async serve(node: SimNode, forMs: number): Promise<Gaps> {
    const { simulation } = this;
    // A client's reads would wait for its own writes.
    const [writer, reader] = [this.clientOf(node), this.clientOf(node)];
    const writes = [simulation.nowMs];
    const reads = [simulation.nowMs];
    for (let ms = 0; ms < forMs; ms += CALL_INTERVAL_MS) {
      const value = ++this.#values;
      writer
        .stack('s')
        .push(value)
        .then(
          () => {
            this.#acknowledged.push(value);
            writes.push(simulation.nowMs);
          },
          () => undefined,
        );
      reader
        .stack('s')
        .size()
        .then(
          () => reads.push(simulation.nowMs),
          () => undefined,
        );
      await simulation.run(CALL_INTERVAL_MS);
    }
    const gapOf = (times: number[]): number =>
      Math.max(...times.map((ms, at) => (times[at + 1] ?? simulation.nowMs) - ms));
    return { writeMs: gapOf(writes), readMs: gapOf(reads) };
  }

  isReady(node: SimNode): Promise<boolean> {
    return this.finish(node.raft!.isCaughtUp());
  }

  /** Returns the peers that the node's `LINK_STALLED` findings name. */
  stalledPeers(node: SimNode): (number | undefined)[] {
    return node.raft!.explain().findings.flatMap(({ code, peer }) => (code === 'LINK_STALLED' ? [peer] : []));
  }

  sentBytes(from: SimNode, to: SimNode, lane: Lane = Lane.data): number {
    return from.listening!.totalBytes(to.id, lane);
  }

  /** Ends the faults, and checks that all nodes recover and that each acknowledged value is stored once. */
  async heal(): Promise<void> {
    const { simulation } = this;
    simulation.network.heal();
    await simulation.run(10_000);
    for (const node of simulation.nodes) {
      assert.deepEqual(
        this.stalledPeers(node),
        [],
        `node ${node.id} reports no stalled link after the fault`,
      );
      assert.ok(await this.isReady(node), `node ${node.id} is ready after the fault`);
    }
    const stored = await this.finish(simulation.client().stack('s').popMany(10_000));
    assert.equal(new Set(stored).size, stored.length, 'no value is stored twice');
    assert.deepEqual(
      this.#acknowledged.filter((value) => !stored.includes(value)),
      [],
      'no value is lost',
    );
  }
}
