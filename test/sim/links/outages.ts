// Faults of links that leave a healthy majority. Each case checks that clients are served while its fault lasts.
import assert from 'node:assert/strict';
import { Lane } from '../../../protocol/constants.ts';
import type { Gaps, LinkRun } from './link-run.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

export const WRONG_MTU: { readonly maxPacketBytes: number } = { maxPacketBytes: 1400 };

function servedWithin(limitMs: number, { writeMs, readMs }: Gaps): void {
  assert.ok(writeMs <= limitMs, `no write succeeded for ${writeMs} ms`);
  assert.ok(readMs <= limitMs, `no read succeeded for ${readMs} ms`);
}

async function silentConnection(run: LinkRun, lane: Lane, isFromLeader: boolean): Promise<void> {
  const follower = run.followers[0]!;
  const [from, to] = isFromLeader ? [run.leader, follower] : [follower, run.leader];
  from.listening!.silence(to.id, lane);
  servedWithin(3000, await run.serve(follower, 4000));
  assert.ok(run.leader.core.lastIndex - follower.core.commitIndex <= 2, 'the follower has caught up');
  assert.equal(run.elections, 0);
}

export const outages: Readonly<Record<string, (run: LinkRun) => Promise<void>>> = {
  async 'the leader cannot send full-sized packets'(run) {
    run.surround([run.leader], WRONG_MTU);
    run.pushLarge(run.leader);
    servedWithin(6000, await run.serve(run.followers[0]!, 8000));
    assert.notEqual(run.simulation.leader, run.leader);
  },
  async 'the leader cannot receive full-sized packets'(run) {
    run.impair(run.followers, [run.leader], WRONG_MTU);
    await run.finish(run.clientOf(run.followers[0]!, 6000).stack('ballast').push(new Uint8Array(2000)));
    // The push can succeed while the impaired node still leads.
    const hasNewLeader = (): boolean => run.followers.some((node) => node === run.simulation.leader);
    await run.simulation.until('another node leads', hasNewLeader, 6000);
    servedWithin(1000, await run.serve(run.followers[0]!, 2000));
  },
  async 'the leader and a minority are behind a tunnel with a wrong MTU'(run) {
    run.surround([run.leader, ...run.followers.slice(3)], WRONG_MTU);
    run.pushLarge(run.leader, 200_000);
    servedWithin(6000, await run.serve(run.followers[0]!, 8000));
  },
  async 'a follower gets heartbeats, but no entries'(run) {
    const sick = run.followers[0]!;
    assert.ok(await run.isReady(sick));
    run.surround([sick], WRONG_MTU);
    run.pushLarge(run.leader);
    for (const forMs of [4000, 2000, 3000]) {
      servedWithin(500, await run.serve(run.followers[1]!, forMs));
      assert.equal(await run.isReady(sick), false);
      assert.match(
        sick.raft!.explain().summary,
        new RegExp(`link from node ${run.leader.id} to node ${sick.id}`),
      );
      assert.match(sick.raft![INTERNALS].whyNotReady().message, /link with the leader, node \d, has stalled/);
      assert.deepEqual(run.stalledPeers(run.leader), [sick.id]);
      assert.ok(await run.isReady(run.followers[1]!));
    }
    // The node refuses writes, so its clients find another one.
    await run.finish(run.clientOf(sick, 3000).stack('ballast').push(1));
    assert.equal(run.elections, 0);
  },
  'the data connection to a follower goes silent': (run) => silentConnection(run, Lane.data, true),
  'the data connection to the leader goes silent': (run) => silentConnection(run, Lane.data, false),
  'the control connection to a follower goes silent': (run) => silentConnection(run, Lane.control, true),
  'the control connection to the leader goes silent': (run) => silentConnection(run, Lane.control, false),
  async 'a follower has a narrow link'(run) {
    run.surround([run.followers[0]!], { bytesPerMs: 50 });
    run.pushLarge(run.leader, 300_000);
    servedWithin(500, await run.serve(run.followers[1]!, 7000));
    assert.ok(run.sentBytes(run.leader, run.followers[0]!) < 400_000, 'the value is sent once');
    assert.equal(run.elections, 0);
  },
};

/** Returns the longest gap for the clients of a follower while the leader loses 15 % of its packets. */
export async function gapUnderLossMs(run: LinkRun): Promise<number> {
  run.surround([run.leader], { lossRate: 0.15 });
  const { writeMs, readMs } = await run.serve(run.followers[0]!, 20_000);
  return Math.max(writeMs, readMs);
}
