import assert from 'node:assert/strict';
import { Random } from '../../../lib/core/random.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { EPOCH_MS } from '../../../lib/testing/cluster/sim-runtime.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const HOUR_MS = 3_600_000;
const ROUNDS = 5;
/** How early something may be, by drift and by the time that messages take. */
const EARLY_MS = 300;
/** How late something may be while nothing happens, and after a fault. */
const LATE_MS = 600;
const RECOVERY_MS = 12_000;

export const timeFaults = [
  'one clock is set',
  "the leader's clock is set",
  'all clocks are set',
  'all machines sleep',
  "the leader's machine sleeps",
  'the leader is killed',
  'the wrong clock leads',
] as const;
type TimeFault = (typeof timeFaults)[number];

/**
 * Clocks jump, drift and sleep. Delays and times to live must last as long as they say, by the simulator's own time;
 * cron must follow the clocks of the majority; and every node must name those whose clocks differ, and no others.
 */
export async function timeScenario(
  seed: number,
  trace?: (line: string) => void,
): Promise<{ simulatedMs: number; faults: TimeFault[] }> {
  const scenario = new TimeScenario(seed, trace);
  try {
    return { faults: await scenario.run(), simulatedMs: scenario.simulation.nowMs };
  } catch (error) {
    const at = scenario.simulation.nowMs.toFixed(0);
    throw new Error(`seed ${seed} at ${at} ms: ${(error as Error).message}`, { cause: error });
  }
}

class TimeScenario {
  readonly simulation: Simulation;
  readonly #rng: Random;
  readonly #machines = new Map<number, StateMachine>();
  /** How far most clocks are ahead of the simulator's, and the one node whose clock differs from them. */
  #aheadMs = 0;
  #wrong: { readonly node: SimNode; readonly byMs: number } | null = null;
  /** The latest time that most clocks have shown since the schedule was last seen. */
  #latestMs = 0;
  #cronMs = 0;
  #recoveredMs = 0;

  constructor(seed: number, trace: ((line: string) => void) | undefined) {
    this.#rng = new Random(seed ^ 0x71c3);
    this.simulation = new Simulation({
      seed,
      nodes: pick(this.#rng, [1, 3, 3, 5]),
      clockDrift: pick(this.#rng, [0, 0.0001]),
      options: { heartbeatMs: 400, electionTimeoutMs: 1200 },
      machine: (id) => {
        const machine = combine({ name: 'time', parts: [new QueuePart(), new MapPart()] });
        this.#machines.set(id, machine);
        return machine;
      },
      trace,
    });
  }

  async run(): Promise<TimeFault[]> {
    const { simulation } = this;
    const faults: TimeFault[] = [];
    const client = simulation.client({ timeoutMs: 20_000 });
    await this.#done(client.queue('cron').schedule('minutely', { cron: '* * * * *', tz: 'Asia/Kolkata' }, 0));
    await client.close();
    for (let round = 0; round < ROUNDS; round++) {
      faults.push(
        simulation.nodes.length > 1 ? pick(this.#rng, timeFaults) : pick(this.#rng, timeFaults.slice(2, 4)),
      );
      await this.#round(faults.at(-1)!);
      this.#checkFindings();
    }
    return faults;
  }

  async #round(fault: TimeFault): Promise<void> {
    const { simulation } = this;
    const lastsMs = Math.round(this.#rng.between(15_000, 30_000));
    const client = simulation.client({ timeoutMs: 20_000 });
    const earliestMs = simulation.nowMs + lastsMs - EARLY_MS;
    await this.#done(client.queue('delayed').push(0, { delayMs: lastsMs }));
    await this.#done(client.map('lives').put('key', 0, { ttlMs: lastsMs }));
    const writtenIndex = simulation.leader!.core.commitIndex;
    const dueMs = simulation.nowMs + lastsMs;
    await client.close();
    simulation.trace(`fault: ${fault}`);
    await this.#inject(fault);
    this.#recoveredMs = simulation.nowMs + RECOVERY_MS;
    const endMs = Math.max(dueMs + LATE_MS, this.#recoveredMs);
    while (simulation.nowMs < endMs) {
      await simulation.run(200);
      this.#checkCron();
      if (simulation.nowMs < earliestMs && this.#isCurrent())
        assert.notDeepEqual(this.#left()?.includes(0), true, 'ended early');
    }
    // A leader that is still replaying its log could have neither the job nor the key yet.
    assert.ok(
      (simulation.leader?.raft![INTERNALS].state.appliedIndex ?? 0) >= writtenIndex,
      'no leader has applied the writes',
    );
    // The entry of a cron tick may be uncommitted right now (seed 14200066). What is due must have been applied before it.
    assert.deepEqual(this.#left(), [0, 0], 'a delay or a time to live has not ended');
  }

  async #inject(fault: TimeFault): Promise<void> {
    const { simulation } = this;
    const { nodes } = simulation;
    const leader = simulation.leader!;
    const byMs = pick(this.#rng, [-1, 1]) * pick(this.#rng, [10_000, HOUR_MS, 25 * HOUR_MS]);
    switch (fault) {
      case 'one clock is set':
      case "the leader's clock is set": {
        const node = fault === 'one clock is set' ? pick(this.#rng, nodes) : leader;
        this.#wrong?.node.jumpWallClock(-this.#wrong.byMs);
        // Until a node has told the others that its clock is right again, two wrong clocks would be a majority.
        await simulation.run(2000);
        node.jumpWallClock(byMs);
        this.#wrong = { node, byMs };
        break;
      }
      case 'all clocks are set':
        this.#latestMs = this.#wallMs + Math.max(0, byMs) + 2000;
        this.#aheadMs += byMs;
        for (const node of nodes) node.jumpWallClock(byMs);
        break;
      case 'all machines sleep':
      case "the leader's machine sleeps": {
        const sleepers = fault === 'all machines sleep' ? nodes : [leader];
        for (const node of sleepers) node.pause(true);
        await simulation.run(this.#rng.between(3000, sleepers === nodes ? 70_000 : 10_000));
        for (const node of sleepers) node.resume();
        break;
      }
      case 'the leader is killed':
        leader.crash(true);
        await simulation.run(this.#rng.between(0, 5000));
        leader.start();
        break;
      case 'the wrong clock leads':
        leader.transferTo(this.#wrong?.node.id ?? 0);
    }
  }

  /** The time that most clocks show. */
  get #wallMs(): number {
    return EPOCH_MS + this.#aheadMs + this.simulation.nowMs;
  }

  /** The number of delayed jobs and of keys on the leader. */
  #left(): number[] | undefined {
    const counts = this.#machines.get(this.simulation.leader?.id ?? 0)?.counts!();
    if (counts === undefined) return undefined;
    return [counts['queue_delayed_jobs']!, counts['map_keys']!];
  }

  /** Whether the leader has applied its whole log. A node that has just started is still applying old entries. */
  #isCurrent(): boolean {
    const { leader } = this.simulation;
    return leader !== undefined && leader.raft![INTERNALS].state.appliedIndex === leader.core.lastIndex;
  }

  #checkCron(): void {
    if (!this.#isCurrent()) return;
    const query = encodeValue([QueueOp.schedules, 'cron']);
    const out = new ByteWriter(256);
    this.#machines.get(this.simulation.leader!.id)!.query(query, 0, query.length, out);
    const [[, nextMs]] = decodeValue(out.take()) as [[string, number]];
    const wallMs = this.#wallMs;
    if (nextMs > this.#cronMs) {
      const latestMs = Math.max(wallMs, this.#latestMs) + EARLY_MS;
      assert.ok(nextMs - 60_000 <= latestMs, `cron is ${nextMs - 60_000 - latestMs} ms early`);
    }
    this.#cronMs = nextMs;
    if (this.simulation.nowMs < this.#recoveredMs) return;
    this.#latestMs = 0;
    assert.ok(nextMs > wallMs - LATE_MS, `cron is ${wallMs - nextMs} ms late`);
    assert.ok(nextMs <= wallMs + 3 * HOUR_MS + 60_000, 'cron waits for a time of a clock that was wrong');
  }

  #checkFindings(): void {
    for (const node of this.simulation.nodes) {
      const findings = node.raft!.explain().findings.filter(({ code }) => code === 'CLOCK_DIFFERS');
      const named = findings.map(({ peer }) => peer ?? node.id);
      assert.deepEqual(
        named,
        this.#wrong === null ? [] : [this.#wrong.node.id],
        `node ${node.id} names others`,
      );
      const offMs = this.#wrong?.node === node ? this.#wrong.byMs : 0;
      assert.ok(Math.abs(node.raft!.metrics().clockOffsets!.wallMs - offMs) < EARLY_MS, 'a wrong metric');
    }
  }

  async #done<T>(call: Promise<T>): Promise<T> {
    let isAnswered = false;
    const answered = (): void => void (isAnswered = true);
    call.then(answered, answered);
    await this.simulation.until('an answer', () => isAnswered, 30_000);
    return call;
  }
}
