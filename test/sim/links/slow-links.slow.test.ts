// @shares-process
// What the checks of links must not take for a dead link, and where another leader would not help.
import t from '../../support/tap.ts';
import { LinkChecks } from '../../../lib/node/3-apply-writes/links/link-checks.ts';
import { Lane } from '../../../protocol/constants.ts';
import { LinkRun } from './link-run.ts';
import { WRONG_MTU } from './outages.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const VALUE_BYTES = 1_800_000;
/** One copy of the value takes 12 s, which is longer than any timeout between nodes. */
const NARROW = { bytesPerMs: 150 };

/** Returns a function that counts how many of the present connections between nodes have ended. */
function watchConnections({ simulation }: LinkRun): () => number {
  const pipes = simulation.network.pipes.filter(
    ({ near, far }) => simulation.node(near) && simulation.node(far),
  );
  return () => pipes.filter(({ ended }) => ended).length;
}

/** Keeps all nodes from checking their links, until the returned function is called. */
function withoutChecks(): () => void {
  const turn = Reflect.get(LinkChecks.prototype, 'turn');
  LinkChecks.prototype.turn = (): void => undefined;
  return () => void (LinkChecks.prototype.turn = turn);
}

for (const nodes of [3, 5]) {
  t.test(`${nodes} nodes: a forwarded command and a response cross narrow links once`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes });
    const { leader, simulation } = run;
    const follower = run.followers[0]!;
    const ended = watchConnections(run);
    for (const node of simulation.nodes) run.impair([node], simulation.nodes, NARROW);
    const client = run.clientOf(follower, 100_000);
    const beganMs = simulation.nowMs;
    t.equal(await run.finish(client.stack('large').push(new Uint8Array(VALUE_BYTES))), 1);
    t.equal(((await run.finish(client.stack('large').pop())) as Uint8Array).length, VALUE_BYTES);
    t.equal(Math.round(run.sentBytes(follower, leader) / VALUE_BYTES), 1);
    t.equal(Math.round(run.sentBytes(leader, follower) / VALUE_BYTES), 2, 'the entry and the response');
    t.ok(simulation.nowMs - beganMs < (1.5 * (nodes + 1) * VALUE_BYTES) / NARROW.bytesPerMs);
    t.strictSame([run.elections, ended()], [0, 0]);
  });

  t.test(`${nodes} nodes: if every link has a wrong MTU, the leader stays and reads work`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes });
    run.impair(run.simulation.nodes, run.simulation.nodes, WRONG_MTU);
    run.pushLarge(run.leader);
    await run.simulation.run(100);
    for (const node of [run.followers[0]!, run.leader]) t.ok((await run.serve(node, 8000)).readMs < 1000);
    t.equal(run.elections, 0);
    t.equal(run.stalledPeers(run.leader).length, nodes - 1);
    await run.heal();
  });
}

t.test('if every link loses packets, leadership does not circle', async (t) => {
  const seeds = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
  let elections = 0;
  for (const seed of seeds) {
    const run = await LinkRun.start({ seed, nodes: 3 });
    run.impair(run.simulation.nodes, run.simulation.nodes, { lossRate: 0.1 });
    t.ok((await run.serve(run.leader, 30_000)).readMs < 3000, `seed ${seed}`);
    // One run in seven has two elections.
    t.ok(run.elections <= 2, `seed ${seed}: ${run.elections} elections`);
    elections += run.elections;
  }
  t.ok(elections <= seeds.length, `${elections} elections`);
});

t.test('a probe is not repeated while it crosses a narrow link', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const follower = run.followers[0]!;
  run.surround([follower], NARROW);
  run.pushLarge(run.leader, VALUE_BYTES);
  await run.simulation.run(500);
  run.simulation.network.breakPipes(run.leader.id, follower.id);
  await run.serve(run.leader, 14_000);
  t.equal(Math.round(run.sentBytes(run.leader, follower) / VALUE_BYTES), 2, 'once on each connection');
  t.ok(await run.isReady(follower));
});

t.test('a follower behind a slow transfer is not ready, and names the transfer', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const follower = run.followers[0]!;
  t.ok(await run.isReady(follower));
  run.surround([follower], NARROW);
  run.pushLarge(run.leader, VALUE_BYTES / 3);
  await run.simulation.run(1000);
  const message = new RegExp(`slow transfer .* node ${run.leader.id}`);
  t.match(follower.raft!.explain().summary, message);
  t.strictSame([await run.isReady(follower), await run.isReady(run.followers[1]!)], [false, true]);
  t.match(follower.raft![INTERNALS].whyNotReady(), { code: 'NOT_READY', message });
  await t.rejects(run.finish(follower.raft!.ready({ timeoutMs: 200 })), { code: 'TIMEOUT', message });
  await run.simulation.run(5000);
  t.ok(await run.isReady(follower));
  t.match(follower.raft!.explain().summary, /nothing is wrong/);
});

t.test('followers stay ready during the slow transfer of an entry that is not committed', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  run.surround([run.leader], NARROW);
  run.pushLarge(run.leader, VALUE_BYTES);
  await run.simulation.run(2000);
  for (const node of run.simulation.nodes) t.ok(await run.isReady(node));
});

t.test('packet loss that occurs only during bursts of traffic does not depose the leader', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { leader, simulation } = run;
  const client = run.clientOf(leader, 60_000);
  for (let burst = 0; burst < 6; burst++) {
    run.impair([leader], run.followers, { bytesPerMs: 1250, lossRate: 0.05 });
    await run.finish(client.stack('ballast').push(new Uint8Array(300_000)));
    simulation.network.heal();
    await run.serve(run.followers[0]!, 1600);
  }
  t.equal(run.elections, 0);
});

const harmless: Record<string, (run: LinkRun) => void> = {
  'slow disks': ({ followers, simulation }) =>
    followers.forEach(({ id }) => simulation.slowDisks.set(id, 8000)),
  'full disks': ({ followers }) => followers.forEach(({ storage }) => storage.fill(100_000)),
  'delays of 200 ms': (run) => run.surround([run.leader], { delayMs: 200 }),
  'queues that grow to 1.8 s': (run) => {
    for (let ms = 0; ms < 3600; ms += 400)
      run.simulation.events.after(ms, () => run.impair([run.leader], run.followers, { delayMs: 200 }));
  },
  'blocked event loops': ({ simulation }) => {
    for (const node of simulation.nodes)
      for (let ms = 70 * node.id; ms < 8000; ms += 500)
        simulation.events.after(ms, () => node.run(() => node.spend(400)));
  },
};
for (const [name, begin] of Object.entries(harmless))
  t.test(`${name} cause no reconnection and no election`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes: 3 });
    const ended = watchConnections(run);
    begin(run);
    run.pushLarge(run.leader);
    await run.serve(run.followers[0]!, 8000);
    t.strictSame([run.elections, ended()], [0, 0]);
  });

/** Each lets 16 clients offer more than the cluster can take. */
const overloads: Record<string, { bytes: number; begin: (run: LinkRun) => void }> = {
  'of the links': {
    bytes: 100_000,
    begin: (run) => {
      for (const node of run.simulation.nodes) run.impair([node], run.simulation.nodes, { bytesPerMs: 400 });
    },
  },
  'of the processors': {
    bytes: 100,
    begin: ({ simulation }) => {
      // The schedule draws no random numbers, so it is the same with and without the checks.
      for (const node of simulation.nodes)
        for (let ms = 0, turn = node.id; ms < 12_000; turn++) {
          const busyMs = 150 + ((turn * node.id * 137) % 500);
          simulation.events.after(ms, () => node.run(() => node.spend(busyMs)));
          ms += busyMs + 10;
        }
    },
  },
};
for (const [name, { bytes, begin }] of Object.entries(overloads))
  for (const nodes of [3, 5])
    t.test(`${nodes} nodes: overload ${name} causes no more elections than without the checks`, async (t) => {
      const measure = async (checksLinks: boolean): Promise<{ elections: number; ended: number }> => {
        const restore = checksLinks ? undefined : withoutChecks();
        t.teardown(() => restore?.());
        const run = await LinkRun.start({ seed: 1, nodes });
        const { simulation } = run;
        const ended = watchConnections(run);
        const latenciesMs: number[] = [];
        begin(run);
        for (let i = 0; i < 16; i++) {
          const client = run.clientOf(simulation.nodes[i % nodes]!, 60_000);
          const push = async (): Promise<void> => {
            const sinceMs = simulation.nowMs;
            await client.stack('load').push(new Uint8Array(bytes));
            latenciesMs.push(simulation.nowMs - sinceMs);
            void push();
          };
          void push();
        }
        await simulation.run(12_000);
        t.ok(Math.max(...latenciesMs) > 1000, 'writes succeed, but wait for more than an election timeout');
        restore?.();
        return { elections: run.elections, ended: ended() };
      };
      const [plain, checked] = [await measure(false), await measure(true)];
      t.ok(checked.elections <= plain.elections, `${checked.elections} and ${plain.elections} elections`);
      t.ok(checked.ended <= plain.ended, `${checked.ended} and ${plain.ended} reconnections`);
    });

/** Returns a cluster whose first follower is down, and will need a snapshot of `VALUE_BYTES`. */
async function withMissedSnapshot(): Promise<LinkRun> {
  const run = await LinkRun.start({ seed: 1, nodes: 3, options: { snapshotLogBytes: 16 << 10 } });
  const { leader, simulation } = run;
  run.followers[0]!.crash(false);
  const client = run.clientOf(leader);
  const value = (): Uint8Array =>
    Uint8Array.from({ length: VALUE_BYTES / 20 }, () => 256 * simulation.random.next());
  for (let i = 0; i < 20; i++) await run.finish(client.stack('large').push(value()));
  await simulation.run(3000);
  return run;
}

t.test('a snapshot whose chunks take 13 s is interrupted only when its bytes stop', async (t) => {
  const run = await withMissedSnapshot();
  const { leader, simulation } = run;
  const follower = run.followers[0]!;
  run.surround([follower], { bytesPerMs: 20 });
  follower.start();
  await simulation.run(3000);
  const ended = watchConnections(run);
  await simulation.run(30_000);
  t.ok(follower.listening!.receivedBytes(leader.id, Lane.bulk) > 512 << 10, 'two chunks have arrived');
  t.strictSame([run.elections, ended()], [0, 0]);
  leader.listening!.silence(follower.id, Lane.bulk);
  await simulation.run(8000);
  t.ok(ended() > 0, 'the silent connection is replaced');
  await run.heal();
});

t.test('a snapshot crosses a narrow link once, without an election', async (t) => {
  const run = await withMissedSnapshot();
  const { leader } = run;
  const follower = run.followers[0]!;
  run.surround([leader], { bytesPerMs: 300 });
  follower.start();
  t.ok((await run.serve(run.followers[1]!, 10_000)).writeMs < 1000);
  t.equal(Math.round(run.sentBytes(leader, follower, Lane.bulk) / VALUE_BYTES), 1);
  t.ok(await run.isReady(follower));
  t.equal(run.elections, 0);
});

t.test('the checks end when a cluster becomes idle, also after a fault', async (t) => {
  let frames = 0;
  const trace = (line: string): void => void (frames += Number(/link(Mark|Status)/.test(line)));
  const run = await LinkRun.start({ seed: 1, nodes: 3, trace, options: { restMs: 5000 } });
  run.surround([run.leader], WRONG_MTU);
  run.pushLarge(run.leader);
  await run.simulation.run(6000);
  await run.heal();
  await run.simulation.run(2000);
  t.ok(frames > 0);
  frames = 0;
  await run.simulation.run(10_000);
  t.equal(frames, 0);
  t.ok(run.simulation.nodes.every(({ core }) => core.quiescent));
});
