// @shares-process
// The single effects of packet loss, each at a chosen moment.
import t from '../../support/tap.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { Lane, PeerKind } from '../../../protocol/constants.ts';
import { LaneHold } from './lane-hold.ts';
import { LinkRun } from './link-run.ts';
import { WRONG_MTU } from './outages.ts';

/** Returns a function that makes one read at `node`, and resolves to its latency. */
async function readerAt(run: LinkRun, node: SimNode): Promise<() => Promise<number>> {
  const client = run.clientOf(node, 20_000);
  await run.finish(client.stack('s').size());
  return async () => {
    const sinceMs = run.simulation.nowMs;
    return run.finish(
      client
        .stack('s')
        .size()
        .then(() => run.simulation.nowMs - sinceMs),
    );
  };
}

/** Holds one lane from the leader to each follower. */
function holdFromLeader({ followers, leader }: LinkRun, lane: Lane): LaneHold[] {
  return followers.map((follower) => new LaneHold(leader, follower, lane));
}

/** Makes the leader resign, by holding its entries. `onResign` is called before the resignation is sent. */
async function untilResignation(run: LinkRun, onResign = (): void => undefined): Promise<LaneHold[]> {
  const { leader, simulation } = run;
  const holds = holdFromLeader(run, Lane.data);
  const stepDown = leader.core.stepDown.bind(leader.core);
  leader.core.stepDown = (sitOutMs) => {
    onResign();
    stepDown(sitOutMs);
  };
  run.pushLarge(leader);
  await simulation.until('the leader resigns', () => leader.core.role !== 'leader', 5000);
  return holds;
}

/** Makes a write, and ends the holds after `ms`. */
async function pauseFor(run: LinkRun, ms: number, holds: readonly LaneHold[]): Promise<void> {
  run.pushLarge(run.leader);
  await run.simulation.run(ms);
  for (const hold of holds) hold.end();
}

function hasSuccessor({ followers }: LinkRun): boolean {
  return followers.some(({ core }) => core.role === 'leader');
}

for (const nodes of [3, 5]) {
  t.test(`${nodes} nodes: a lost answer costs a read one retry`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes });
    const read = await readerAt(run, run.followers[0]!);
    const hold = new LaneHold(run.leader, run.followers[0]!, Lane.control);
    run.simulation.events.after(100, () => hold.end(true));
    const latencyMs = await read();
    // An idle leader sends fewer heartbeats.
    t.ok(latencyMs >= 250 && latencyMs < 1000, `${latencyMs} ms`);
  });

  for (const isToLeader of [true, false]) {
    const connection = `the control connection ${isToLeader ? 'to' : 'from'} the leader`;
    const endsOf = ({ followers, leader }: LinkRun): [SimNode, SimNode] =>
      isToLeader ? [followers[0]!, leader] : [leader, followers[0]!];

    t.test(`${nodes} nodes: reads continue while ${connection} stands still`, async (t) => {
      const run = await LinkRun.start({ seed: 1, nodes });
      const read = await readerAt(run, run.followers[0]!);
      const hold = new LaneHold(...endsOf(run), Lane.control);
      run.simulation.events.after(950, () => hold.end());
      // A follower that gets no heartbeats hears its leader by the entries.
      for (let ms = 0; ms < 950; ms += 100)
        run.simulation.events.after(ms, () => run.pushLarge(run.leader, 1));
      const latencyMs = await read();
      t.ok(latencyMs < 600, `${latencyMs} ms`);
    });

    t.test(`${nodes} nodes: reads do not wait while ${connection} is replaced`, async (t) => {
      const run = await LinkRun.start({ seed: 1, nodes });
      const read = await readerAt(run, run.followers[0]!);
      const [from, to] = endsOf(run);
      const transport = from.listening!;
      const send = transport.send.bind(transport);
      transport.send = (peer, lane, parts) =>
        (peer !== to.id || lane !== Lane.control) && send(peer, lane, parts);
      run.simulation.events.after(900, () => (transport.send = send));
      const latencyMs = await read();
      t.ok(latencyMs < 100, `${latencyMs} ms`);
    });
  }

  t.test(`${nodes} nodes: a leader whose control connections keep pausing is replaced`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes });
    const holds = run.followers.map((follower) => new LaneHold(follower, run.leader, Lane.control));
    for (let ms = 850; ms < 5000; ms += 850)
      run.simulation.events.after(ms, () => holds.forEach((hold) => hold.release()));
    await run.serve(run.followers[0]!, 5000);
    t.ok(hasSuccessor(run));
  });
}

t.test('reads on a working link send nothing on the data lane, also after a repeat', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { leader, simulation } = run;
  const follower = run.followers[0]!;
  const read = await readerAt(run, follower);
  const hold = new LaneHold(leader, follower, Lane.control);
  simulation.events.after(100, () => hold.end(true));
  await read();
  await simulation.run(5000);
  const sentBytes = (): number[] => [run.sentBytes(leader, follower), run.sentBytes(follower, leader)];
  const before = sentBytes();
  await read();
  t.strictSame(sentBytes(), before);
});

t.test('a late entry does not revive a leader that has resigned', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { leader, simulation } = run;
  let news!: LaneHold;
  const [entries] = await untilResignation(run, () => {
    news = new LaneHold(leader, run.followers[1]!, Lane.control);
  });
  await simulation.run(75);
  t.equal(run.followers[0]!.core.leader, 0, 'one follower has heard the resignation');
  t.ok(entries!.releaseThrough(PeerKind.append));
  await simulation.run(75);
  news.end();
  await simulation.run(400);
  t.ok(hasSuccessor(run));
});

t.test('a resignation arrives on the data lane, and a late heartbeat does not undo it', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { followers, leader, simulation } = run;
  let [heartbeats, news] = [] as LaneHold[];
  const holds = await untilResignation(run, () => {
    [heartbeats, news] = holdFromLeader(run, Lane.control);
    leader.core.peerReached(followers[0]!.id);
  });
  await simulation.run(20);
  holds[0]!.end();
  await simulation.run(20);
  t.equal(followers[0]!.core.leader, 0);
  t.ok(heartbeats!.releaseThrough(PeerKind.heartbeat));
  await simulation.run(20);
  t.equal(followers[0]!.core.leader, 0);
  news!.end();
  await simulation.run(400);
  t.ok(hasSuccessor(run));
});

t.test('with leases, a resignation does not shorten the promises of the voters', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3, options: { leaseReads: true } });
  await untilResignation(run);
  await run.simulation.run(800);
  t.equal(run.elections, 0);
  await run.simulation.until('another node leads', () => hasSuccessor(run), 2000);
});

for (const restarts of [false, true])
  t.test(`a node that has resigned leads again${restarts ? ' after a restart' : ''}`, async (t) => {
    const run = await LinkRun.start({ seed: 1, nodes: 3 });
    const { leader, simulation } = run;
    for (const hold of await untilResignation(run)) hold.end();
    if (restarts) {
      leader.crash(true);
      leader.start();
    }
    await simulation.run(15_000);
    const successor = simulation.leader!;
    successor.run(() => void successor.raft!.transferLeadershipTo(leader.id));
    await simulation.run(500);
    t.ok((await run.serve(run.followers[0]!, 2000)).writeMs < 500);
    t.equal(simulation.leader?.id, leader.id);
  });

t.test('one long pause of its data connections deposes a leader', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  // That is too short for a stall.
  await pauseFor(run, 1150, holdFromLeader(run, Lane.data));
  await run.simulation.run(2000);
  t.ok(hasSuccessor(run));
});

t.test('one short pause of the control connections is not counted at both ends', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const holds = holdFromLeader(run, Lane.control);
  run.simulation.events.after(850, () => holds.forEach((hold) => hold.end()));
  for (let ms = 0; ms < 3000; ms += 100) run.simulation.events.after(ms, () => run.pushLarge(run.leader, 10));
  await run.simulation.run(3000);
  t.equal(run.elections, 0);
});

t.test('the bytes that collect during a long pause do not excuse it', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { followers, leader, simulation } = run;
  const holds = followers.map((follower) => new LaneHold(follower, leader, Lane.control));
  for (let ms = 850; ms < 6000; ms += 850)
    simulation.events.after(ms, () => holds.forEach((hold) => hold.release()));
  for (let ms = 0; ms < 6000; ms += 100) simulation.events.after(ms, () => run.pushLarge(leader, 6000));
  await simulation.run(6000);
  t.ok(hasSuccessor(run));
});

t.test('one short pause starts a survey, but no election', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const [first, second] = run.followers as [SimNode, SimNode];
  await run.simulation.run(1000);
  await pauseFor(run, 500, holdFromLeader(run, Lane.data));
  t.equal(run.sentBytes(first, second, Lane.bulk), 0);
  await run.serve(first, 5000);
  t.ok(run.sentBytes(first, second, Lane.bulk) > 0, 'the followers have tested their link');
  t.equal(run.elections, 0);
});

t.test('a transfer that holds up the control connections does not depose the leader', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { followers, leader, simulation } = run;
  for (let burst = 0; burst < 3; burst++) {
    const holds = followers.map((follower) => new LaneHold(follower, leader, Lane.control));
    for (let ms = 0; ms < 1200; ms += 100) simulation.events.after(ms, () => run.pushLarge(leader, 50_000));
    await simulation.run(1200);
    for (const hold of holds) hold.end();
    await run.serve(followers[0]!, 2000);
  }
  t.equal(run.elections, 0);
});

/** Lets the link between the followers pause once in a survey, and then carry more than a dozen marks. */
async function afterPauseBetweenFollowers(): Promise<LinkRun> {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const [first, second] = run.followers as [SimNode, SimNode];
  await pauseFor(run, 500, [new LaneHold(run.leader, first, Lane.data)]);
  await pauseFor(run, 600, [new LaneHold(first, second, Lane.data)]);
  await run.serve(first, 4000);
  return run;
}

t.test('a link that has paused recently does not pass the survey by a run of luck', async (t) => {
  const run = await afterPauseBetweenFollowers();
  await pauseFor(run, 1150, holdFromLeader(run, Lane.data));
  await run.simulation.run(2000);
  t.equal(run.elections, 0);
  await run.simulation.run(3000);
  await pauseFor(run, 1150, holdFromLeader(run, Lane.data));
  await run.simulation.run(2000);
  t.ok(hasSuccessor(run), 'the pause is forgotten after ten election timeouts');
});

t.test('a link that has paused recently is good enough if those of the leader have failed', async (t) => {
  const run = await afterPauseBetweenFollowers();
  run.surround([run.leader], WRONG_MTU);
  run.pushLarge(run.leader);
  await run.simulation.run(4000);
  t.ok(hasSuccessor(run));
});

t.test('a lossy follower causes no election', async (t) => {
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  run.surround([run.followers[0]!], { lossRate: 0.15 });
  t.ok((await run.serve(run.followers[1]!, 15_000)).writeMs < 500);
  t.equal(run.elections, 0);
});
