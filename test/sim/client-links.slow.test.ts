// @shares-process
// Clients on slow links and at partitioned leaders, with the default timers.
import t from '../support/tap.ts';
import type { Client } from '../../lib/client.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import type { LinkFault } from '../../lib/testing/cluster/link-faults.ts';
import { type SimClientOptions, Simulation } from '../../lib/testing/cluster/simulation.ts';

/** 10 Mbit/s. */
const BYTES_PER_MS = 1250;
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8];
const isClient = (place: number): boolean => place > 1000;

class Rig extends Simulation {
  /** When clients have changed their connections. */
  readonly changesMs: number[] = [];

  constructor(nodes: number, seed = 1) {
    const options = { heartbeatMs: 100, electionTimeoutMs: 1000, restMs: 5000, snapshotLogBytes: 64 << 20 };
    super({ seed, nodes, machine: () => new StackMachine(), options });
  }

  async connect(options: SimClientOptions = {}): Promise<Client> {
    const client = this.client({ timeoutMs: 60_000, ...options });
    await this.time(client.stack('first').push(1));
    await this.run(100);
    client.on('connect', () => this.changesMs.push(this.nowMs));
    return client;
  }

  async time(work: Promise<unknown>): Promise<number> {
    const sinceMs = this.nowMs;
    let tookMs = -1;
    void Promise.allSettled([work]).then(() => (tookMs = this.nowMs - sinceMs));
    await this.until('the calls end', () => tookMs >= 0, 70_000);
    await work;
    return tookMs;
  }

  impairClients(fault: Omit<LinkFault, 'affects'>): void {
    this.network.faults.add({ ...fault, affects: (from) => isClient(from) });
    this.network.faults.add({ ...fault, affects: (_, to) => isClient(to) });
  }

  partition(...ids: number[]): void {
    for (const inside of ids)
      for (const { id } of this.nodes.filter((node) => !ids.includes(node.id))) {
        this.network.cut(inside, id);
        this.network.cut(id, inside);
      }
  }
}

for (const nodes of [3, 5]) {
  for (const [count, bytes, delayMs] of [
    [1, 3_500_000, 0],
    [1, 3_500_000, 200],
    [16, 250_000, 0],
  ] as const)
    t.test(
      `${nodes} nodes: ${count} clients move ${bytes} bytes once, with a delay of ${delayMs} ms`,
      async (t) => {
        const rig = new Rig(nodes);
        const clients: Client[] = [];
        while (clients.length < count)
          clients.push(await rig.connect({ preferLeader: clients.length % 2 === 0 }));
        rig.impairClients({ bytesPerMs: BYTES_PER_MS, delayMs });
        const value = 'x'.repeat(bytes);
        const wireMs = (count * bytes) / BYTES_PER_MS + 2 * delayMs;
        const upMs = await rig.time(Promise.all(clients.map((client) => client.stack('s').push(value))));
        const popped = Promise.all(clients.map((client) => client.stack('s').pop()));
        for (const ms of [upMs, await rig.time(popped)])
          t.ok(ms >= wireMs && ms < 1.25 * wireMs, `${ms} of ${wireMs} ms`);
        t.ok((await popped).every((each) => each === value));
        t.strictSame(rig.changesMs, []);
      },
    );

  t.test(`${nodes} nodes: a client that only writes leaves a partitioned leader within 2 s`, async (t) => {
    for (const seed of SEEDS) {
      const rig = new Rig(nodes, seed);
      const client = await rig.connect();
      await rig.run(137 * seed);
      rig.partition(rig.leader!.id);
      const sizes = Promise.all([1, 2, 3].map((value) => client.stack('s').push(value)));
      const ms = await rig.time(sizes);
      t.ok(ms <= 2000, `seed ${seed}: ${ms} ms`);
      t.strictSame(await sizes, [1, 2, 3]);
    }
  });
}

t.test(
  'a client that opens its session finds the majority, although a follower shares the partition',
  async (t) => {
    for (const seed of SEEDS) {
      const rig = new Rig(5, seed);
      await rig.connect();
      const client = rig.client();
      await rig.run(200);
      rig.partition(rig.leader!.id, (rig.leader!.id % 5) + 1);
      const ms = await rig.time(client.stack('s').push(1));
      t.ok(ms <= 2500, `seed ${seed}: ${ms} ms`);
    }
  },
);

t.test('a client wakes the idle followers of a partitioned leader, and writes within 2 s', async (t) => {
  for (const nodes of [3, 5])
    for (const seed of SEEDS) {
      const rig = new Rig(nodes, seed);
      const withSession = await rig.connect();
      const client = seed % 4 === 0 ? rig.client() : withSession;
      await rig.run(12_000 + 600 * seed);
      t.ok(rig.leader!.core.quiescent);
      rig.partition(rig.leader!.id);
      const ms = await rig.time(client.stack('s').push(1));
      t.ok(ms <= 2000, `${nodes} nodes, seed ${seed}: ${ms} ms`);
    }
});

t.test('a waiting client lets a cluster stay idle, and a slow commit opens no connection', async (t) => {
  const rig = new Rig(3);
  const client = await rig.connect();
  await rig.time(client.stack('first').pop());
  const popped = client.stack('first').pop({ waitMs: 50_000 });
  await rig.run(12_000);
  t.ok(rig.nodes.every(({ core }) => core.quiescent));
  // A leader with such a slow disk would transfer its leadership, and the client would follow.
  const leader = rig.leader!.id;
  rig.diskMs = (id, step) => (step === 'sync' && id !== leader ? 2500 : 0);
  let connections = 0;
  for (let ms = 0; ms < 3000; ms += 20)
    rig.events.after(ms, () => {
      connections = Math.max(connections, rig.network.pipes.filter(({ near }) => isClient(near)).length);
    });
  t.ok((await rig.time(client.stack('first').push(2))) > 500);
  await rig.time(popped);
  t.equal(connections, 1);
});

t.test('a large request does not delay the change from a frozen leader', async (t) => {
  const rig = new Rig(3);
  const client = await rig.connect();
  rig.leader!.pause();
  const ms = await rig.time(client.stack('s').push('x'.repeat(200_000)));
  t.ok(ms < 1800, `${ms} ms`);
  await rig.run(100);
  t.equal(rig.network.pipes.filter(({ near }) => isClient(near)).length, 1, 'no spare connection stays');
});

t.test('an upload survives a pause of its link, but not the end of its connection', async (t) => {
  const rig = new Rig(3);
  const client = await rig.connect();
  const pushed = client.stack('s').push('x'.repeat(1_000_000));
  rig.impairClients({ maxPacketBytes: 1400 });
  await rig.run(1000);
  rig.network.heal();
  rig.impairClients({ bytesPerMs: BYTES_PER_MS });
  await rig.run(800);
  t.strictSame(rig.changesMs, []);
  for (const pipe of rig.network.pipes) if (isClient(pipe.near)) pipe.silence();
  const ms = await rig.time(pushed);
  t.ok(ms > 2000 && ms < 3200, `${ms} ms`);
  t.equal(await pushed, 1);
});

t.test('the pause grows with each fruitless change of node, and a result resets it', async (t) => {
  const rig = new Rig(3);
  const client = await rig.connect({ preferLeader: false });
  for (let round = 0; round < 2; round++) {
    rig.impairClients({ maxPacketBytes: 1400 });
    rig.changesMs.splice(0, Infinity, rig.nowMs);
    const pushed = client.stack('s').push('x'.repeat(2000));
    await rig.run(13_000);
    const stalls = rig.changesMs.slice(1).map((ms, i) => Math.floor((ms - rig.changesMs[i]!) / 500));
    t.strictSame(stalls, [1, 2, 4, 8, 8]);
    rig.network.heal();
    await rig.time(pushed);
  }
});

t.test('a pop with the default timeout waits while its value arrives, but not on a dead link', async (t) => {
  const rig = new Rig(3);
  const client = await rig.connect({ timeoutMs: 5000 });
  const stack = client.stack('s');
  const value = 'x'.repeat(600_000);
  await rig.time(Promise.all([stack.push(value), stack.push(value)]));
  rig.impairClients({ bytesPerMs: 50 });
  const popped = stack.pop();
  t.ok((await rig.time(popped)) > 10_000);
  t.ok((await popped) === value);
  const lost = stack.pop().catch((error: unknown) => error);
  await rig.run(7000);
  rig.impairClients({ lossRate: 1 });
  t.ok((await rig.time(lost)) < 15_000);
  t.match(await lost, { code: 'TIMEOUT', outcome: 'unknown' });
});
