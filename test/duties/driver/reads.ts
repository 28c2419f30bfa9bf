import assert from 'node:assert/strict';
import type { Index } from '../../../lib/core/types.ts';
import { Lane, ReadLevel, Status } from '../../../protocol/constants.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import { history } from '../support/history.ts';
import { before } from './duty-watch.ts';
import { Rig, TIMEOUT_MS } from './rig.ts';

const LOG = history(1, 1, 1, 1);

/** Answers the follower's latest request for a read index. */
function confirm(rig: Rig, index: Index, token = rig.messages('readRequest').at(-1)!.token): Rig {
  return rig.receive(2, { kind: 'readResponse', term: 1, token, index, ok: true });
}

function ackHeartbeat(rig: Rig): Rig {
  const { term, readSeq, sentAtMs } = rig.messages('heartbeat', 2).at(-1)!;
  return rig.receive(2, { kind: 'heartbeatAck', term, readSeq, sentAtMs });
}

/** Returns a leader to which node 2 has just promised not to vote for `leaseMs`. */
async function withPromise(leaseMs: number): Promise<Rig> {
  const rig = await (await Rig.following(LOG, 4, { leaseReads: true })).lead();
  await rig.run(1);
  rig.connect(2, { leaseMs });
  await rig.run();
  await ackHeartbeat(rig).run();
  return rig;
}

/** Whether a read is answered without a message from another node. */
async function readsAlone(rig: Rig, level: ReadLevel = ReadLevel.lease): Promise<boolean> {
  const answer = rig.top(level);
  await rig.run();
  return answer.status === Status.ok;
}

export const readCases: readonly DutyCase[] = [
  ...duty('read', {
    async 'a read waits for an index that was requested after it began, and until that is applied'() {
      const rig = await (await Rig.following(LOG)).restart();
      await rig.append(LOG, { first: 5, commit: 2 }).run();
      const first = rig.top();
      await rig.run();
      const { token } = rig.messages('readRequest')[0]!;
      const second = rig.top();
      await rig.run();
      await confirm(rig, 3, token).run();
      await rig.hold('read').heartbeat(1, 3).run();
      assert.deepEqual(first, {});
      await rig.release().run();
      assert.deepEqual([first, second], [{ status: Status.ok, value: '3/1' }, {}]);
    },
    async 'an answer to an earlier process confirms no read'() {
      const earlier = await Rig.following(LOG, 2);
      earlier.top();
      await earlier.run();
      const rig = await earlier.restart();
      await rig.append(LOG, { first: 5, commit: 2 }).run();
      const answer = rig.top();
      await rig.run();
      await confirm(rig, 2, earlier.messages('readRequest')[0]!.token).run();
      assert.deepEqual(answer, {});
    },
    async 'a read on a leader needs its own round, and fails if the leader is deposed'() {
      const rig = await withPromise(TIMEOUT_MS);
      const first = rig.top();
      await rig.run();
      const second = rig.top();
      await ackHeartbeat(rig).run();
      assert.deepEqual([first.value, second], ['4/1', {}]);
      await rig.heartbeat(3).run();
      assert.equal(second.status, Status.noLeader);
    },
    async 'a read is repeated if its answer is late, and refused if its connection is lost'() {
      const rig = await Rig.following(LOG, 4);
      const answer = rig.top();
      await rig.run(TIMEOUT_MS / 4);
      await rig.heartbeat(1, 4).run();
      // The repeat takes both lanes.
      assert.equal(rig.messages('readRequest').length, 3);
      rig.events.onDown(2, Lane.control);
      const unsent = rig.top();
      await rig.run();
      assert.deepEqual([answer.status, unsent.status], [Status.noLeader, Status.noLeader]);
    },
    async 'the staleness of a state counts from the request for its read index'() {
      const rig = await Rig.following(LOG, 4);
      rig.top();
      await rig.run(600);
      await confirm(rig, 4).heartbeat(1, 4).run();
      assert.equal(await readsAlone(rig, ReadLevel.bounded), true);
      await rig.run(600);
      assert.equal(await readsAlone(rig, ReadLevel.bounded), false);
    },
  }),
  ...duty('lease', {
    async 'a lease lasts as long as the voter has promised, by the present time'() {
      assert.equal(await readsAlone(await withPromise(0)), false);
      const rig = await withPromise(300);
      assert.equal(await readsAlone(rig), true);
      rig.steps.nowMs += 280;
      assert.equal(await readsAlone(rig), false);
    },
    async 'a voter that restarts without leases gives none'() {
      const rig = await withPromise(TIMEOUT_MS);
      rig.connect(2);
      assert.equal(await readsAlone(rig), false);
    },
    async 'a lease is checked after the state has been read'() {
      const rig = await withPromise(300);
      before(rig.driver.reads.cold, 'tryAnswer', () => void (rig.steps.nowMs += 300));
      assert.equal(await readsAlone(rig), false);
    },
    async 'a suspended host loses its lease'() {
      const rig = await withPromise(TIMEOUT_MS);
      rig.steps.wallAheadMs += TIMEOUT_MS;
      assert.deepEqual([await readsAlone(rig), await readsAlone(rig)], [false, false]);
    },
    async 'a lease read waits for committed entries, and ends with a transfer'() {
      const rig = await withPromise(TIMEOUT_MS);
      rig.push('a');
      await rig.run(10);
      rig.driver.loop.pollLog();
      assert.equal(await readsAlone(rig.ack(2)), false);
      assert.equal(await readsAlone(rig), true);
      rig.core.transfer(2);
      assert.equal(await readsAlone(rig), false);
    },
    async "a voter's promise counts from the arrival of the heartbeat, and from its start"() {
      const first = await Rig.following(LOG, 4, { leaseReads: true });
      // A turn is due, and the process stalls before it reads the next heartbeat.
      first.heartbeat(1).steps.nowMs += TIMEOUT_MS / 2;
      for (const rig of [first.heartbeat(1), await first.restart()]) {
        rig.events.onRefused(2);
        await rig.run(0.95 * TIMEOUT_MS);
        assert.equal(await rig.grantsVote(2, LOG, false), false);
        await rig.run(TIMEOUT_MS / 2);
        assert.equal(await rig.grantsVote(3, LOG, false), true);
      }
    },
  }),
];
