import assert from 'node:assert/strict';
import type { Index } from '../../../lib/core/types.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { changeConfig } from '../../../lib/node/4-serve-requests/members/config-change.ts';
import { Lane, Status } from '../../../protocol/constants.ts';
import { encodeCommands } from '../../../protocol/peer/peer-repair.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import { configOf, history, type History, times } from '../support/history.ts';
import { before, DATA } from './duty-watch.ts';
import { atEveryStep, Rig, TIMEOUT_MS } from './rig.ts';

const OLD = history(1, 1, 1, 1, 1);
const NEW = history(1, 1, 1, 3, 3, 3);

/** Node 3 rejects the leader's probe, because its log ends at `index`. */
export function rejectProbe(rig: Rig, index: Index): Rig {
  const { term, prevIndex } = rig.messages('append', 3).at(-1)!;
  rig.sent = [];
  return rig.receive(3, {
    kind: 'appendAck',
    term,
    match: 0,
    rejected: true,
    prevIndex,
    hintIndex: index,
    hintTerm: Math.min(index, 1),
  });
}

export const replicationCases: readonly DutyCase[] = [
  ...duty('start', {
    async 'a restarted node has its term, vote, entries and configurations, and commits nothing on its own'() {
      const config = configOf([1, 2, 3], { learners: [4] });
      const log = history(1, 1, 2, { term: 2, config }, 2);
      const first = await Rig.following(log, 2);
      await first
        .receive(2, { kind: 'voteRequest', term: 5, pre: false, lastIndex: 5, lastTerm: 2, transfer: true })
        .run();
      const rig = await first.restart('power cut');
      const { core } = rig;
      assert.deepEqual(
        [core.term, core.vote, core.commitIndex, core.configIndex, core.config],
        [5, 2, 0, 4, config],
      );
      assert.deepEqual(
        [1, 2, 3, 4, 5].map((index) => core.termAt(index)),
        [1, 1, 2, 2, 2],
      );
      assert.equal(await rig.grantsVote(5, log), false);
      assert.equal(await rig.grantsVote(6, log.slice(0, 4)), false);
      assert.equal(await rig.grantsVote(7, log), true);
    },
  }),
  ...duty('tickets', {
    async 'a follower acknowledges only durable entries, also if they are replaced during their write'() {
      for (const lendsSocket of [true, false])
        await atEveryStep(
          async () =>
            Object.assign(await Rig.following(OLD.slice(0, 1)), { lendsSocket }).append(OLD, { first: 2 }),
          async (rig) => {
            await rig.hold('write', 'sync').append(NEW, { from: 3, first: 3, last: 5 }).run();
            await rig.release().run();
            await rig.append(NEW, { from: 3, first: 6, commit: 6 }).run();
            assert.equal(rig.acked(3), 6);
            await rig.assertState(NEW);
          },
        );
    },
    async 'a vote and a candidacy wait for the disk'() {
      const rig = await Rig.following(OLD);
      assert.equal(await rig.hold('sync').grantsVote(2, OLD), false);
      await rig.release().run();
      assert.equal(rig.messages('voteResponse')[0]?.granted, true);
      await rig.hold('sync').heartbeat(2, 0, 3).receive(3, { kind: 'timeoutNow', term: 2 }).run();
      assert.deepEqual(rig.messages('voteRequest'), []);
      await rig.release().run();
      assert.equal(rig.messages('voteRequest').length, 2);
    },
    async 'a leader answers a command only when a quorum has it on disk'() {
      const rig = await (await Rig.following(OLD)).lead();
      const first = rig.hold('sync').push('a');
      await rig.run(10);
      await rig.ack(2).run(10);
      assert.deepEqual(first, {});
      const second = rig.release().push('b');
      await rig.run(10);
      assert.deepEqual([first, second], [{ status: Status.ok, value: 5 }, {}]);
    },
    async 'a node stops when a sync fails'() {
      const rig = await Rig.following(OLD.slice(0, 2));
      rig.mayFail = true;
      rig.disk.onCall = ({ operation }) => {
        if (operation !== 'datasync') return undefined;
        rig.disk.onCall = null;
        throw systemError('EIO', 'EIO');
      };
      await rig.append(OLD, { first: 3, last: 3 }).run();
      await rig.append(OLD, { first: 4 }).run();
      assert.deepEqual([rig.node.failure?.code, rig.acked(), rig.core.lastIndex], ['LOG_FAILED', 2, 3]);
    },
    async 'an entry that the log has acknowledged automatically does not count as lost'() {
      const rig = await Rig.following(OLD);
      assert.ok(rig.core.durableIndex < rig.acked());
      await rig.receive(2, { kind: 'refetch', term: 1, nonce: 0, index: 5 }).run();
      assert.equal(rig.core.quarantined, false);
    },
  }),
  ...duty('records', {
    async 'a leader sends its own entries from the disk and from memory'() {
      const log = history(1, 1, 2, 2);
      const rig = await (await (await Rig.following(log)).restart()).lead();
      rig.hold('write').push('a');
      await rig.run(10);
      await rejectProbe(rig, 1)
        .release()
        .run(TIMEOUT_MS / 5);
      assert.deepEqual(
        rig.messages('append', 3).map(({ prevIndex, last }) => [prevIndex, last]),
        [
          [1, 4],
          [4, rig.core.lastIndex],
        ],
      );
    },
    async 'a deposed leader sends nothing that it has read meanwhile'() {
      const follower = await Rig.following(OLD);
      await atEveryStep(
        async () => rejectProbe(await (await follower.restart()).lead(false), 1),
        async (rig) => {
          await rig.append(NEW, { first: 4, commit: 6 }).run();
          await rig.assertState(NEW);
        },
      );
    },
    async "a command whose entry is replaced does not get the other entry's answer"() {
      const rig = await (await Rig.following(OLD.slice(0, 3))).lead(false);
      const answer = rig.push('a');
      await rig.run(10);
      assert.equal(rig.core.lastIndex, 5);
      await rig.append(NEW, { first: 4, commit: 6 }).run();
      assert.equal(answer.status, Status.unknown);
      await rig.assertState(NEW);
    },
    async 'a command in the turn of the election follows the first entry of the term'() {
      const rig = await Rig.following(OLD);
      await rig.receive(2, { kind: 'timeoutNow', term: 1 }).run();
      const answer = rig.receive(2, { kind: 'voteResponse', term: 2, pre: false, granted: true }).push('a');
      await rig.run(10);
      await rig.ack(2).run();
      assert.equal(answer.value, 5);
    },
    async 'only committed entries are applied from the disk'() {
      const rig = await (await Rig.following(OLD)).restart();
      await rig.append(OLD, { first: 6, commit: 2 }).run();
      await rig.assertState(OLD, 2);
      await rig.append(NEW, { first: 4, commit: 6 }).run();
      await rig.assertState(NEW);
    },
    async 'the memory of a record is not reused before its write is complete'() {
      const large = (term: number): History => history(1, term, ...times(2, { term, bytes: 1_100_000 }));
      const rig = await Rig.following(OLD.slice(0, 1));
      const writes: [given: Uint8Array, copy: Buffer][] = [];
      before(rig.driver.log, 'append', ({ records }) =>
        records.forEach((part) => writes.push([part, Buffer.from(part)])),
      );
      for (const term of [2, 3, 4, 5]) await rig.hold('write').append(large(term), { first: 2 }).run();
      assert.ok(writes.length >= 3 && writes.every(([given, copy]) => copy.equals(given)));
    },
    async 'the memory of a record is not reused while a socket holds it, also after the term has ended'() {
      const bytes = 1_100_000;
      const inherited = history(1, { term: 1, bytes });
      const rig = await (await Rig.following(inherited)).lead();
      const held: Uint8Array[] = [];
      rig.stuck.set(3, held);
      await rejectProbe(rig, 1).run();
      await rig.ack(3).run();
      rig.push('own'.padEnd(bytes));
      await rig.run(TIMEOUT_MS / 10);
      const large = held.filter(({ length }) => length > bytes).map((part) => [part, Buffer.from(part)]);
      assert.equal(new Set(large.map(([part]) => part!.buffer)).size, 2);
      for (let n = 0; n < 3; n++) {
        rig.push(`${n}`.padEnd(bytes));
        await rig.run(10);
      }
      const next = history(1, { term: 1, bytes }, 2, 5, ...times(6, { term: 5, bytes }));
      for (let first = 4; first <= next.length; first++)
        await rig.append(next, { first, last: first, commit: first }).run();
      assert.ok(large.every(([part, copy]) => Buffer.compare(part!, copy!) === 0));
    },
  }),
  ...duty('identity', {
    async 'a peer with another data directory is refused, also after a power cut'() {
      const rig = await (
        await Rig.start()
      ).restart('power cut', (disk) => assert.ok(disk.exists(`${DATA}/peers`)));
      assert.equal(rig.connect(2, { incarnation: 'empty' })?.code, 'INCARNATION_CHANGED');
    },
    async 'a removed ID is refused once its removal is committed'() {
      const rig = await Rig.following(history(1, { term: 1, config: configOf([1, 2], { retired: [3] }) }));
      assert.equal(rig.connect(3), null);
      await rig.heartbeat(1, 2).run();
      assert.equal(rig.connect(3)?.code, 'NODE_REMOVED');
      assert.equal(rig.driver.registry.objectionTo(3, 'disk-3')?.code, 'ID_RETIRED');
    },
    async 'a node that learns of its own lost directory never votes again'() {
      const rig = await Rig.start();
      rig.events.onTurnedAway!(2, 'INCARNATION_CHANGED', 'another directory');
      assert.equal(await rig.grantsVote(2, OLD), false);
      assert.equal((await rig.restart('power cut')).core.quarantined, true);
    },
  }),
  ...duty('configuration', {
    async 'a change is based on the configuration that its caller saw, and is reported once it is committed'() {
      const rig = await (await Rig.following(history(1, { term: 1, config: configOf([1, 2, 3]) }))).lead();
      const { core, loop } = rig.driver;
      const outcomes: string[] = [];
      const change = (seen: Index): void =>
        void changeConfig(core, loop, { ...core.config, copies: 3 }, seen, { deadlineMs: Infinity }).then(
          () => outcomes.push('done'),
          (error: unknown) => outcomes.push((error as { code: string }).code),
        );
      change(core.configIndex - 1);
      change(core.configIndex);
      await rig.run();
      await rig.ack(2).ack(3).run();
      assert.deepEqual(outcomes, ['CONFIG_MISMATCH']);
      await rig.ack(2).ack(3).run();
      assert.deepEqual(outcomes, ['CONFIG_MISMATCH', 'done']);
      assert.equal((await rig.restart('power cut')).core.config.copies, 3);
    },
  }),
  ...duty('commit record', {
    async 'a node stops before a leader replaces an entry that it recorded as committed'() {
      const first = await Rig.following(OLD, 4);
      await first.run(10 * TIMEOUT_MS);
      const sameTerm = history(1, 1, 1, { term: 1, bytes: 9 }, 1);
      for (const [log, code] of [
        [NEW, 'LOG_DAMAGED'],
        [sameTerm, 'LOG_DAMAGED'],
        [history(1, 1, 1, 1, 3), undefined],
      ] as const) {
        const rig = Object.assign(await first.restart(), { mayFail: true });
        await rig.append(log, { first: 4 }).run();
        assert.deepEqual([rig.node.failure?.code, rig.core.termAt(4)], [code, 1]);
      }
    },
  }),
  ...duty('amendment', {
    async 'an amended entry is applied only when its amendment is committed and durable'() {
      const config = configOf([1, 2, 3], { amendment: { index: 3, outcome: encodeCommands([]) } });
      const log = history(1, 1, 1, { term: 1, config });
      const uncommitted = await Rig.start();
      await uncommitted.append(log, { commit: 3 }).run();
      await uncommitted.assertState(log, 2);
      const rig = await Rig.following(log.slice(0, 3));
      await rig.hold('sync').append(log, { first: 4, commit: 4 }).run();
      await rig.assertState(log, 2);
      await rig.release().run();
      await rig.heartbeat(1, 4).run();
      await rig.assertState(log);
    },
    async 'a command counts as answered if an earlier process or a removed member had it'() {
      const rig = await (await Rig.following(OLD.slice(0, 3))).restart();
      await rig.append(OLD, { first: 4, commit: 5 }).run();
      const through = (index: Index, leaving: number[] = []): Index =>
        rig.driver.dataRepair['pageRepair'].answered.unansweredThrough({ index, offset: 0 }, leaving);
      assert.deepEqual([through(3), through(4), through(4, [2])], [0, 5, 0]);
      await rig.lead();
      assert.equal(through(6, [3]), 0);
    },
  }),
  ...duty('progress', {
    async 'a leader probes a follower whose connection is new or lost'() {
      const rig = await (await Rig.following(OLD)).lead();
      for (const [event, lane] of [
        ['onUp', Lane.control],
        ['onUp', Lane.data],
        ['onDown', Lane.data],
      ] as const) {
        await rig.ack(2).run();
        assert.equal(rig.core.progressOf(2)?.state, 'replicate');
        rig.events[event](2, lane);
        assert.equal(rig.core.progressOf(2)?.state, 'probe');
      }
    },
    async "a follower campaigns when its leader's process is gone, but not after a stall of its own or of its disk"() {
      const rig = await Rig.following(OLD);
      rig.steps.nowMs += 5 * TIMEOUT_MS;
      await rig.run(1);
      assert.equal(rig.core.leader, 2);
      await rig.heartbeat(1).run();
      rig.events.onRefused(2);
      await rig.run(TIMEOUT_MS / 10);
      assert.equal(rig.core.role, 'preCandidate');
      await rig
        .hold('sync')
        .append(history(...times(6, 1)), { first: 6 })
        .run();
      rig.sent = [];
      await rig.run(3 * TIMEOUT_MS);
      assert.deepEqual(rig.messages('voteRequest'), []);
    },
  }),
];
