// @shares-process
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/built-in/client.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { collection } from '../../../lib/machine/defined/define-machine.ts';
import { defineMachine } from '../../../lib/machine/defined/define-machine.ts';
import { featureOfLevel, RELEASE_2 } from '../../../lib/machine/features.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import { EPOCH_MS } from '../../../lib/testing/cluster/sim-runtime.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { timeFaults, timeScenario } from '../support/time-scenario.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

/** A node announces only the newest level of the queues, which stands for those below it. */
const NEWEST = featureOfLevel(new QueuePart().level.newest);

t.test('clocks jump, drift and sleep: durations, cron and findings stay right', async (t) => {
  const seen = new Set<string>();
  for (const seed of sampledSeeds(1, 8, () => seen.size === timeFaults.length))
    for (const fault of (await timeScenario(seed)).faults) seen.add(fault);
  t.strictSame([...seen].sort(), timeFaults.toSorted());
});

const newMachine = (): StateMachine => combine({ name: 'cron', parts: [new QueuePart()] });

class Cluster {
  readonly simulation: SimulatedCluster;
  readonly client: Client;
  #aheadMs = 0;

  constructor(machine = newMachine) {
    const options = { heartbeatMs: 200, electionTimeoutMs: 1000 };
    this.simulation = new SimulatedCluster({ options, machine, callLimitMs: 30_000 });
    this.client = this.simulation.client({ timeoutMs: 20_000 });
  }

  setClocks(time: string): void {
    const byMs = Date.parse(time) - (EPOCH_MS + this.#aheadMs + this.simulation.nowMs);
    this.#aheadMs += byMs;
    for (const node of this.simulation.nodes) node.jumpWallClock(byMs);
  }

  /** Lets 8 s pass from `time` on, and returns how many jobs came. */
  async jobsFrom(time: string): Promise<number> {
    this.setClocks(time);
    await this.simulation.run(8000);
    for (let jobs = 0; ; jobs++) {
      const job = await this.simulation.settle(this.client.queue('q').take());
      if (job === undefined) return jobs;
      await this.simulation.settle(job.ack());
    }
  }
}

t.test('a schedule runs once a day in local time, over changes of daylight saving and outages', async (t) => {
  const cluster = new Cluster();
  const { simulation, client } = cluster;
  const queue = client.queue('q');
  const recurrence = { cron: '30 2 * * *', tz: 'Europe/Berlin' };
  await cluster.jobsFrom('2026-10-24T12:00:00Z');
  await cluster.simulation.settle(queue.schedule('nightly', recurrence, 'report'));
  t.equal(await cluster.jobsFrom('2026-10-25T00:29:45Z'), 0);
  t.equal(await cluster.jobsFrom('2026-10-25T00:29:59Z'), 1);
  t.equal(await cluster.jobsFrom('2026-10-25T00:29:59Z'), 0, 'not again when the clocks are set back');
  t.equal(await cluster.jobsFrom('2026-10-25T01:29:59Z'), 0, 'nor at the second half past two');
  const nextMs = Date.parse('2026-10-26T01:30:00Z');
  t.equal(await cluster.simulation.settle(queue.schedule('nightly', recurrence, 'report')), nextMs);
  t.strictSame(await cluster.simulation.settle(queue.schedules()), [
    { name: 'nightly', ...recurrence, value: 'report', nextMs },
  ]);

  for (const node of simulation.nodes) node.raft!.snapshot();
  await simulation.run(1000);
  for (const node of simulation.nodes) node.crash(true);
  cluster.setClocks('2026-10-30T12:00:00Z');
  for (const node of simulation.nodes) node.start();
  // Its session has ended.
  await cluster.simulation.settle(queue.take({ timeoutMs: 1 }).catch(() => undefined));
  t.equal(await cluster.jobsFrom('2026-10-30T12:00:00Z'), 1, 'one job for five nights without a cluster');

  t.equal(await cluster.jobsFrom('2027-10-30T12:00:00Z'), 1, 'clocks that are a year ahead');
  t.equal(await cluster.jobsFrom('2026-10-30T13:00:00Z'), 0);
  t.equal(await cluster.jobsFrom('2026-10-31T01:29:59Z'), 1, 'do not stop it for a year');
});

t.test('a schedule from before the upgrade runs once, and then follows the wall clock', async (t) => {
  let isUpgraded = false;
  const cluster = new Cluster(() => {
    const machine = newMachine();
    const features = machine.features!.filter(
      (feature) => isUpgraded || ![RELEASE_2, NEWEST].some((name) => feature.endsWith(name)),
    );
    return Object.assign(machine, { features });
  });
  const { client, simulation } = cluster;
  await cluster.simulation.settle(client.queue('q').schedule('minutely', { cron: '* * * * *' }, 0));
  isUpgraded = true;
  for (const node of simulation.nodes) node.crash(false);
  for (const node of simulation.nodes) node.start();
  await simulation.run(5000);
  t.equal(await cluster.jobsFrom('2026-01-01T00:00:30Z'), 0);
  t.equal(await cluster.jobsFrom('2026-01-01T00:01:10Z'), 1);
  cluster.setClocks('2026-01-01T00:00:00Z');
  await simulation.run(55_000);
  t.equal(await cluster.jobsFrom('2026-01-01T00:01:10Z'), 0, "not again by the cluster's clock");
});

t.test('queries of a defined machine get the time now, not that of the last entry', async (t) => {
  const cluster = new Cluster(() =>
    defineMachine({
      name: 'clock',
      collections: { unused: collection() },
      commands: {},
      queries: { now: (_state, _input, { timeMs }) => timeMs },
    }),
  );
  await cluster.simulation.run(20_000);
  const timeMs = await cluster.simulation.settle(cluster.client.ask<number>(['now']));
  t.ok(Math.abs(timeMs - (EPOCH_MS + cluster.simulation.nowMs)) < 100);
});

t.test('an advance that comes twice, or after the rule has changed, does nothing', async (t) => {
  const cluster = new Cluster();
  const { client } = cluster;
  const rule = ['@daily', 'Europe/Atlantis'];
  const advance = (...fields: unknown[]): Promise<unknown> =>
    cluster.simulation.settle(client.send([QueueOp.advance, 'q', 's', ...fields]));
  const nextMs = async (): Promise<number> =>
    (await cluster.simulation.settle(client.queue('q').schedules()))[0]!.nextMs;
  await t.rejects(client.queue('q').schedule('s', { cron: '@daily', tz: rule[1] }, 0), {
    code: 'BAD_OPTION',
  });
  t.equal(await cluster.simulation.settle(client.send([QueueOp.schedule, 'q', 's', rule, 0])), null);
  t.equal(await nextMs(), 0, 'a zone that the nodes do not know');
  await advance(['@daily', 'UTC'], 0, 2e12);
  t.equal(await nextMs(), 0);
  await advance(rule, 0, 2e12);
  await advance(rule, 0, 3e12);
  t.equal(await nextMs(), 2e12);
  t.equal(await cluster.jobsFrom('2026-01-01T00:01:00Z'), 0);
});

t.test('cron() runs the work once, in one of the programs that are left', async (t) => {
  const cluster = new Cluster();
  const clients = [1, 2, 3].map(() => cluster.simulation.client({ timeoutMs: 20_000 }));
  const runs: number[] = [];
  const tz = 'Europe/Berlin';
  const jobs = await cluster.simulation.settle(
    Promise.all(
      clients.map((client, i) => client.cron('0 3 * * *', { name: 'nightly', tz }, () => runs.push(i))),
    ),
  );
  await t.rejects(
    clients[0]!.cron('0 3 * * *', { name: 'nightly', tz }, () => 0),
    /give each cron job a unique name/,
  );
  await t.rejects(
    clients[0]!.cron('@daily', { zone: tz } as never, () => 0),
    /zone/,
  );
  await cluster.jobsFrom('2026-01-01T01:59:59Z');
  t.equal(runs.length, 1);
  await cluster.simulation.settle(jobs[0]!.stop());
  await clients[1]!.close();
  await cluster.jobsFrom('2026-01-02T01:59:59Z');
  t.strictSame(runs.slice(1), [2]);
  await cluster.simulation.settle(jobs[2]!.stop());
});
