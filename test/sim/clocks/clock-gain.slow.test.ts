// @shares-process
// Leases and rates rely on the cluster's clock never running ahead of real time, whoever leads.
// CLOCK_SEEDS=200 runs more seeds.
import t from '../../support/tap.ts';
import { Random } from '../../../lib/core/random.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

/** What the manual promises: a thousandth, and what stamps in whole milliseconds round off. */
const MAX_RATE = 0.001;
const ROUNDING_MS = 2;
const PER_MINUTE = 20;

/** Calls `step` again and again, while leaders stall, die, are cut off and resign. */
async function underLeaderChanges(
  simulation: SimulatedCluster,
  seed: number,
  untilMs: number,
  step: () => Promise<unknown>,
): Promise<void> {
  const rng = new Random(seed);
  while (simulation.nowMs < untilMs) {
    const node = rng.next() < 0.6 ? (simulation.leader ?? simulation.nodes[0]!) : pick(rng, simulation.nodes);
    const fault = pick(rng, ['stall', 'crash', 'cut', 'resign', 'resign'] as const);
    const run = async (ms: number): Promise<void> => {
      for (let left = ms; left > 0; left -= 100) {
        step().catch(() => undefined);
        await simulation.run(Math.min(left, 100));
      }
    };
    if (fault === 'stall') node.pause(false);
    else if (fault === 'crash') node.crash(false);
    else if (fault === 'cut') simulation.isolate(node.id);
    else void simulation.leader?.raft!.resign();
    await run(rng.between(10, 700));
    if (fault === 'stall') node.resume();
    else if (fault === 'crash') node.start();
    else simulation.network.heal();
    await run(rng.between(5, 500));
  }
}

for (let seed = 1; seed <= Number(process.env['CLOCK_SEEDS'] ?? 2); seed++)
  t.test(`the clock gains no time when leaders change (seed ${seed})`, async (t) => {
    /** When each command was sent and first applied in real time, and its time on the cluster's clock. */
    const samples = new Map<number, { sentMs: number; appliedMs: number; timeMs: number }>();
    const sentMs: number[] = [];
    class Recording extends QueuePart {
      override apply(...args: Parameters<QueuePart['apply']>): number {
        const [bytes, , end, , { timeMs }] = args;
        const n = Buffer.from(bytes.subarray(end - 2, end)).readUInt16BE() - 256;
        if (!samples.has(n)) samples.set(n, { sentMs: sentMs[n]!, appliedMs: simulation.nowMs, timeMs });
        return super.apply(...args);
      }
    }
    const machine = (): ReturnType<typeof combine> => combine({ name: 'clock', parts: [new Recording()] });
    const simulation = new SimulatedCluster({ seed, nodes: seed % 2 === 0 ? 5 : 3, machine });
    const queue = simulation.client({ timeoutMs: 20_000 }).queue('q');
    await underLeaderChanges(simulation, seed, 15_000, () => queue.push(255 + sentMs.push(simulation.nowMs)));
    let gainedMs = -Infinity;
    let leastAheadMs = Infinity;
    for (const { sentMs: fromMs, appliedMs, timeMs } of samples.values()) {
      gainedMs = Math.max(gainedMs, timeMs - appliedMs * (1 + MAX_RATE) - leastAheadMs);
      leastAheadMs = Math.min(leastAheadMs, timeMs - fromMs * (1 + MAX_RATE));
    }
    t.ok(samples.size > 100 && simulation.nodes.some(({ raft }) => (raft?.status().term ?? 0) > 7));
    t.ok(gainedMs <= ROUNDING_MS, `gained ${gainedMs} ms`);
  });

t.test('a rate holds in real time while the clock catches up with the wall clocks', async (t) => {
  const machine = (): ReturnType<typeof combine> => combine({ name: 'rate', parts: [new QueuePart()] });
  const simulation = new SimulatedCluster({ seed: 3, machine });
  const queue = simulation.client({ timeoutMs: 20_000 }).queue('q');
  await simulation.run(2000);
  for (const node of simulation.nodes) node.jumpWallClock(10_000);
  void queue.set({ perMinute: PER_MINUTE, leaseMs: 600_000 });
  void queue.pushMany(Array.from({ length: 2 * PER_MINUTE }, () => 0));
  await simulation.run(3000);
  const beganMs: number[] = [];
  // At all offsets from the steps to which the window is rounded up.
  for (let i = 0; i < 2 * PER_MINUTE; i++) {
    void queue.take({ waitMs: 100_000 }).then(() => beganMs.push(simulation.nowMs));
    await simulation.run(207);
  }
  await simulation.until('all jobs', () => beganMs.length === 2 * PER_MINUTE, 70_000);
  const shortestMs = Math.min(...beganMs.slice(PER_MINUTE).map((ms, i) => ms - beganMs[i]!));
  t.ok(shortestMs >= 60_000, `${PER_MINUTE + 1} jobs began within ${shortestMs} ms`);
});

for (const [rule, outageMs] of [
  ['perMinute', 3000],
  ['groupPerMinute', 70_000],
] as const)
  t.test(`${rule} holds if takes are committed ${outageMs} ms late`, async (t) => {
    const machine = (): ReturnType<typeof combine> => combine({ name: 'rate', parts: [new QueuePart()] });
    const simulation = new SimulatedCluster({ seed: 4, machine });
    const queue = simulation.client({ timeoutMs: 200_000 }).queue('q');
    void queue.set({ [rule]: PER_MINUTE, leaseMs: 600_000 });
    void queue.pushMany(
      Array.from({ length: 2 * PER_MINUTE }, () => 0),
      { group: 'g' },
    );
    await simulation.run(3000);
    const leader = simulation.leader!;
    const followers = simulation.followers;
    // The followers get the takes, but the leader never hears so.
    for (const { id } of followers) simulation.network.cut(id, leader.id);
    const beganMs: number[] = [];
    const take = (): void => void queue.take({ waitMs: 150_000 }).then(() => beganMs.push(simulation.nowMs));
    for (let i = 0; i < PER_MINUTE; i++) take();
    await simulation.run(50);
    for (const node of [leader, followers[0]!]) node.crash(false);
    simulation.network.heal();
    await simulation.run(outageMs);
    t.equal(beganMs.length, 0);
    followers[0]!.start();
    await simulation.until('the first jobs', () => beganMs.length === PER_MINUTE, 10_000);
    for (let i = 0; i < PER_MINUTE; i++) take();
    await simulation.until('all jobs', () => beganMs.length === 2 * PER_MINUTE, 70_000);
    const shortestMs = beganMs[PER_MINUTE]! - beganMs[0]!;
    t.ok(shortestMs >= 60_000, `${PER_MINUTE + 1} jobs began within ${shortestMs} ms`);
  });
