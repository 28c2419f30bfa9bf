import assert from 'node:assert/strict';
import type { Config, EntryId, Index, NodeId, Term } from '../../../lib/core/types.ts';
import { announcedFeatures } from '../../../lib/node/4-serve-requests/members/activation.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { ageMarkPath, writeAgeMark } from '../../../lib/log/recovery/age-mark.ts';
import { PeerKind, ReadLevel, Status } from '../../../protocol/constants.ts';
import {
  decodeEntriesAnswer,
  decodeEntriesQuestion,
  encodeEntriesAnswer,
  encodeEntriesQuestion,
  type EntriesAnswer,
  type EntriesQuestion,
} from '../../../protocol/peer/peer-log-repair.ts';
import { duty, type DutyCase } from '../support/duty-case.ts';
import {
  configOf,
  copiesOf,
  destroyRecord,
  ENTRY_TIME_MS,
  entryOf,
  history,
  type History,
  times,
} from '../support/history.ts';
import { before, DATA } from './duty-watch.ts';
import { atEveryStep, Rig, TIMEOUT_MS } from './rig.ts';

const LOG = history(...times(6, 1));
const LONGER = history(...times(6, 1), 2, 2);
const RIVAL = history(1, 1, 1, 1, 3, 3, 3);

const loseVotes = (disk: MemoryDisk): void => disk.unlink(`${DATA}/vote`);
const loseEntry = (disk: MemoryDisk): void => destroyRecord(disk, DATA, LOG[2]!);

function losePeers(disk: MemoryDisk): void {
  for (const file of disk.files().filter((path) => path.startsWith(`${DATA}/peers`)))
    disk.content(file).forEach((_, at) => disk.corrupt(file, at, 0x55));
}

/** A power cut also loses the note of where the log ended. */
const LOSSES = {
  'exact end': (rig: Rig) => rig.restart('kill', loseEntry),
  'unknown end': (rig: Rig) => rig.restart('power cut', loseEntry),
  'vote file': (rig: Rig) => rig.restart('kill', loseVotes),
};

const queries = (rig: Rig, to: NodeId): EntriesQuestion[] =>
  rig.frames(PeerKind.entriesQuestion, decodeEntriesQuestion, to);

/** Answers the latest query to `peer`, as a node with this log does. */
function answer(rig: Rig, peer: NodeId, log: History, fields: Partial<EntriesAnswer> = {}): Rig {
  const query = queries(rig, peer).at(-1);
  if (query === undefined) return rig;
  const { token, first, last } = query;
  const end = entryOf(log);
  const copies = last === 0 ? [] : copiesOf(log, first, last);
  return rig.frame(
    peer,
    encodeEntriesAnswer({ token, term: end.term, end, isExact: true, copies, ...fields }),
  );
}

/** Lets these peers answer until the quarantine is over, or would long be over. */
async function serve(
  rig: Rig,
  logs: Record<NodeId, History>,
  fields: Partial<EntriesAnswer> = {},
): Promise<void> {
  for (let i = 0; i < 16 && rig.core.quarantined; i++) {
    await rig.run(TIMEOUT_MS / 2);
    for (const [peer, log] of Object.entries(logs)) await answer(rig, Number(peer), log, fields).run();
  }
}

/** Answers the node's `lostLog`, if it has sent one. */
function refetch(rig: Rig, term: Term, index: Index): Rig {
  const lost = rig.messages('lostLog').at(-1);
  return lost === undefined ? rig : rig.receive(2, { kind: 'refetch', term, nonce: lost.nonce, index });
}

/** Lets node 2 lead, and answer no queries, for longer than the node waits for those. */
async function leadWith(rig: Rig, log: History, last = log.length): Promise<void> {
  const { term, index } = entryOf(log);
  for (
    let i = 0;
    i < 12 && (i === 0 || rig.core.lastIndex !== last || rig.core.termAt(last) !== entryOf(log, last).term);
    i++
  ) {
    await rig.heartbeat(term).run(0.9 * TIMEOUT_MS);
    await refetch(rig, term, index).append(log, { last, commit: index }).run();
  }
}

const ask = (rig: Rig, stuckAt: EntryId | null = null): Rig =>
  rig.frame(3, encodeEntriesQuestion({ token: 7, first: 1, last: 0, stuckAt }));

/** Returns a node without a leader, which has been told that a damaged node needs `log`. */
async function adopting(follower: Rig, log: History): Promise<Rig> {
  const rig = await follower.restart();
  await ask(rig, entryOf(log)).run();
  return rig;
}

export const recoveryCases: readonly DutyCase[] = [
  ...duty('loss', {
    async 'an acknowledged last entry that is destroyed after a kill does not pass for a torn write'() {
      const follower = await Rig.following(LOG.slice(0, 2));
      await follower.hold('prepare').append(LOG, { first: 3, last: 3 }).run();
      const rig = await follower.restart('kill', loseEntry);
      assert.equal(await rig.grantsVote(2, LOG.slice(0, 2)), false);
    },
    async 'a node with a loss serves nothing, and votes only if it knows its exact end'() {
      const follower = await Rig.following(LOG);
      for (const [loss, restart] of Object.entries(LOSSES)) {
        const rig = await restart(follower);
        const refused = [rig.top(ReadLevel.local), rig.push('a')];
        assert.equal(await rig.grantsVote(2, LOG.slice(0, 5)), false, loss);
        assert.equal(await rig.grantsVote(3, LOG), loss === 'exact end', loss);
        assert.deepEqual(
          refused.map(({ status }) => status),
          [Status.noLeader, Status.noLeader],
        );
        assert.equal(rig.core.lastIndex, loss === 'vote file' ? 6 : 0);
        await leadWith(rig, RIVAL);
        await rig.assertState(RIVAL);
      }
    },
    async 'a node with a damaged log and no vote file does not start'() {
      const follower = await Rig.following(LOG);
      await assert.rejects(
        follower.restart('kill', (disk) => (loseEntry(disk), loseVotes(disk))),
        { code: 'LOG_DAMAGED' },
      );
    },
    async 'only a leader ends an unfinished quarantine, or that of a node which has forgotten its peers'() {
      const follower = await Rig.following(LOG);
      const unfinished = await LOSSES['unknown end'](follower);
      await leadWith(unfinished, LOG, 4);
      const forgetful = await follower.restart('kill', losePeers);
      for (const rig of [
        await unfinished.restart('power cut'),
        await unfinished.restart('kill', loseEntry),
        await forgetful.restart('power cut'),
        await follower.restart('kill', (disk) => (losePeers(disk), loseEntry(disk))),
        await follower.restart('kill', (disk) => (losePeers(disk), loseVotes(disk))),
      ]) {
        assert.equal(rig.core.state.quarantine?.lacksOnlyVotes, false);
        await serve(rig, { 2: LOG, 3: LOG });
        assert.equal(await rig.grantsVote(9, LOG), false);
      }
    },
    async 'a node does not follow a leader below a term that any of its files shows'() {
      const rig = await (
        await Rig.following(LOG)
      ).restart('kill', (disk) => {
        disk.mkdir(`${DATA}/pages`);
        writeAgeMark(disk, ageMarkPath(DATA), { owner: 0, term: 5, index: 0 });
      });
      await rig.heartbeat(1).run();
      assert.deepEqual([rig.core.term, rig.messages('lostLog')], [5, []]);
    },
    async 'the core gets the newest configuration of a damaged log'() {
      const config = configOf([1], { learners: [2, 3] });
      const log = history(1, { term: 1, config }, 1, 1, 1, 1);
      const rig = await LOSSES['unknown end'](await Rig.following(log));
      assert.deepEqual(rig.core.state.quarantine?.config, config);
    },
    async 'a founder that has met other nodes does not continue alone'() {
      const founder = await Rig.start({ cluster: ['127.0.0.1:1'] });
      founder.connect(2, { configIndex: 9, features: announcedFeatures(founder.driver.options.features) });
      assert.equal((await LOSSES['vote file'](founder)).core.quarantined, true);
    },
    async "a leader's answer to an earlier process ends no quarantine"() {
      const earlier = await LOSSES['vote file'](await Rig.following(LOG));
      await earlier.heartbeat(1).run();
      const rig = await earlier.restart();
      const { nonce } = earlier.messages('lostLog')[0]!;
      await rig.heartbeat(1).receive(2, { kind: 'refetch', term: 1, nonce, index: 6 }).append(LOG).run();
      assert.equal(rig.core.quarantined, true);
    },
  }),
  ...duty('quarantine', {
    async 'a loss that the leader notices is durable before the leader is told to forget it'() {
      await atEveryStep(
        async () =>
          (await Rig.following(LOG.slice(0, 2))).receive(2, { kind: 'refetch', term: 1, nonce: 0, index: 4 }),
        async (rig) => {
          await rig
            .hold('quarantine', 'answer')
            .heartbeat(1)
            .run(TIMEOUT_MS / 2);
          await leadWith(rig.release(), LOG, 5);
          assert.equal(rig.watch.durable.showsLoss, true);
          await leadWith(rig, LOG);
          await rig.assertState(LOG);
        },
      );
    },
    async 'a quarantine ends on the disk first, and a second loss begins another'() {
      const follower = await Rig.following(LOG.slice(0, 2));
      await atEveryStep(
        async () => {
          const rig = await LOSSES['vote file'](follower);
          await rig.heartbeat(1).run();
          return refetch(rig, 1, 4).append(LOG, { last: 4 });
        },
        async (rig) => {
          rig.hold('quarantine', 'answer').driver.wake();
          await rig.run();
          await rig.release().run();
          assert.equal(rig.core.quarantined, false);
          await rig.receive(2, { kind: 'refetch', term: 1, nonce: 0, index: 6 }).run();
          assert.equal(rig.watch.durable.showsLoss, true);
          await leadWith(rig, LOG);
          assert.equal(new Set(rig.messages('lostLog').map(({ nonce }) => nonce)).size, 2);
          await rig.assertState(LOG);
        },
      );
    },
    async 'a node stays in quarantine if it cannot clear the mark'() {
      const rig = Object.assign(await LOSSES['vote file'](await Rig.following(LOG)), { mayFail: true });
      rig.driver.log.setQuarantine = () => Promise.reject(systemError('EIO', 'EIO'));
      await leadWith(rig, LOG);
      assert.ok(rig.node.failure !== null && rig.core.quarantined);
    },
    async 'a node stops if it cannot store the mark'() {
      const rig = Object.assign(await Rig.following(LOG.slice(0, 2)), { mayFail: true });
      rig.driver.log.setQuarantine = () => Promise.reject(systemError('EIO', 'EIO'));
      await rig.receive(2, { kind: 'refetch', term: 1, nonce: 0, index: 4 }).run();
      assert.notEqual(rig.node.failure, null);
    },
  }),
  ...duty('members', {
    async 'a node waits for every member, whether it is a learner, is down, or is named only by a damaged part or by a handshake'() {
      const named = (at: number, config: Config): History =>
        history(...times(6, 1).with(at, { term: 1, config }));
      const learner = configOf([1, 2, 3], { learners: [4] });
      const leaving = configOf([1, 2, 3], { outgoing: [1, 2, 4] });
      for (const log of [named(1, learner), named(4, learner), named(1, leaving), LOG]) {
        const follower = await Rig.following(log);
        if (log === LOG) follower.connect(4, { configIndex: 9 });
        for (const loss of ['unknown end', 'vote file'] as const) {
          const rig = await LOSSES[loss](follower);
          await serve(rig, { 2: log, 3: log });
          assert.equal(rig.core.quarantined, true, loss);
          rig.connect(4, { configIndex: 9 });
          await serve(rig, { 2: log, 3: log, 4: log });
          assert.equal(rig.core.quarantined, false, loss);
        }
      }
    },
    async 'a node waits for a member that cannot answer, but not for a removed one'() {
      const rig = await LOSSES['vote file'](await Rig.following(LOG));
      rig.connect(3, { features: [] });
      await serve(rig, { 2: LOG });
      assert.equal(rig.core.quarantined, true);
      const log = history(1, { term: 1, config: configOf([1, 2], { retired: [3] }) });
      const smaller = await LOSSES['vote file'](await Rig.following(log));
      await serve(smaller, { 2: log });
      assert.equal(smaller.core.quarantined, false);
    },
  }),
  ...duty('reports', {
    async 'a report includes queued writes and the present term'() {
      await atEveryStep(
        async () => {
          const rig = await (await Rig.following(LOG.slice(0, 2))).lead();
          await ask(rig).run();
          rig.push('a');
          return rig;
        },
        async (rig) => {
          const sent = rig.messages('append').at(-1)!.last;
          await ask(rig).run();
          const { end, isExact } = rig.frames(PeerKind.entriesAnswer, decodeEntriesAnswer)[1]!;
          assert.ok(end!.index >= sent && end!.term === 2 && isExact);
          await ask(rig.heartbeat(7)).run();
          assert.equal(rig.frames(PeerKind.entriesAnswer, decodeEntriesAnswer)[2]?.term, 7);
        },
      );
    },
    async 'a node with a loss reports only what it knows'() {
      const follower = await Rig.following(LOG);
      const marked = await follower.restart();
      await marked.heartbeat(1).receive(2, { kind: 'refetch', term: 1, nonce: 0, index: 9 }).run();
      for (const [rig, ...expected] of [
        [await LOSSES['exact end'](follower), entryOf(LOG), true],
        [await LOSSES['vote file'](follower), entryOf(LOG), false],
        [await LOSSES['exact end'](await LOSSES['vote file'](follower)), entryOf(LOG), false],
        [marked, null, false],
      ] as const) {
        await ask(rig).run();
        const { end, isExact } = rig.frames(PeerKind.entriesAnswer, decodeEntriesAnswer)[0]!;
        assert.deepEqual([end, isExact], expected);
      }
    },
    async 'an answer counts only for the process and the peer of its query'() {
      const earlier = await LOSSES['vote file'](await Rig.following(LOG));
      await earlier.run(1.5 * TIMEOUT_MS);
      const rig = await earlier.restart();
      await rig.run(1.5 * TIMEOUT_MS);
      answer(rig, 2, LOG, { token: queries(earlier, 2)[0]!.token });
      answer(rig, 3, LOG, { token: queries(rig, 2)[0]!.token });
      await rig.run(5 * TIMEOUT_MS);
      assert.equal(rig.core.state.quarantine?.reports.size, 0);
    },
    async "the core gets each member's end, certainty and term"() {
      const follower = await Rig.following(LOG);
      for (const [fields, quarantined, term] of [
        [{ term: 8 }, false, 9],
        [{ isExact: false }, true, 1],
        [{ end: null }, true, 1],
        [{ end: entryOf(LONGER), term: 2 }, true, 3],
      ] as const) {
        const rig = await LOSSES['vote file'](follower);
        await serve(rig, { 2: LOG, 3: LOG }, fields);
        assert.deepEqual([rig.core.quarantined, rig.core.term], [quarantined, term]);
      }
    },
  }),
  ...duty('rebuild', {
    async 'an entry is guessed only when every member has answered in vain'() {
      const rig = await LOSSES['exact end'](await Rig.following(LOG));
      let guesses = 0;
      before(
        rig.driver.log,
        'rebuild',
        ({ lastResortFrom }) => void (guesses += Number(lastResortFrom !== undefined)),
      );
      await serve(rig.disconnect(3), { 2: LOG }, { copies: [] });
      assert.equal(guesses, 0);
      rig.connect(3);
      await serve(rig, { 2: LOG, 3: LOG }, { copies: [] });
      assert.notEqual(guesses, 0);
      assert.deepEqual([queries(rig, 3)[0]?.stuckAt, queries(rig, 3).at(-1)?.stuckAt], [null, entryOf(LOG)]);
    },
    async 'a full disk gives up a damaged log only for entries of the present leader'() {
      const rig = await LOSSES['unknown end'](await Rig.following(LOG));
      for (let i = 0; i < 12; i++) await refetch(rig.heartbeat(3), 3, 7).run(TIMEOUT_MS / 2);
      const large = history(1, { term: 1, bytes: 200_000 }, { term: 1, bytes: 200_000 });
      for (const [spec, isKept] of [
        [{ from: 3 }, true],
        [{ term: 3, first: 3 }, true],
        [{ term: 3 }, false],
      ] as const) {
        rig.driver.onSpace({ freeBytes: 0, totalBytes: 1 << 30 });
        await rig.append(large, spec).run();
        assert.deepEqual([rig.watch.durable.recovery.damage !== null, rig.core.lastIndex], [isKept, 0]);
      }
    },
    async 'a log is rebuilt up to the bound, and the core continues with all of it'() {
      const config = configOf([1, 2, 3], { copies: 3 });
      const log = history(...times(6, 1), 2, { term: 2, config }, 2);
      const rig = await LOSSES['unknown end'](await Rig.following(LOG));
      await serve(rig, { 2: LOG, 3: log.slice(0, 8) });
      assert.deepEqual([rig.core.quarantined, rig.core.lastIndex, rig.core.config], [false, 8, config]);
      assert.ok(rig.driver.clock.stamp() >= ENTRY_TIME_MS + 7);
      await rig.append(log, { first: 9, commit: 9 }).run();
      await rig.assertState(log);
    },
    async 'a leader does not replace a log that is being rebuilt'() {
      const follower = await Rig.following(LOG);
      await atEveryStep(
        async () => answer(await LOSSES['exact end'](follower), 2, LOG),
        async (rig) => {
          await leadWith(rig.hold('repair', 'answer'), RIVAL);
          await leadWith(rig.release(), RIVAL);
          await rig.assertState(RIVAL);
        },
      );
    },
    async 'an answer that arrives after a leader has appeared does no harm'() {
      const follower = await Rig.following(LOG);
      for (const loss of ['exact end', 'unknown end'] as const) {
        const rig = await LOSSES[loss](follower);
        await answer(rig, 2, LOG, { copies: [] }).run();
        await rig.heartbeat(3).run(TIMEOUT_MS / 2);
        await refetch(rig.heartbeat(3), 3, 7).append(RIVAL, { last: 2 }).run();
        await answer(rig, 3, LOG).run();
        await leadWith(rig, RIVAL);
        await rig.assertState(RIVAL);
      }
    },
    async 'a rebuild does not end the quarantine of a node that was removed or stopped meanwhile'() {
      const follower = await Rig.following(LOG);
      for (const isRemoved of [true, false])
        await atEveryStep(
          async () => answer(await LOSSES['exact end'](follower), 2, LOG),
          async (rig) => {
            if (isRemoved) rig.events.onTurnedAway!(3, 'NODE_REMOVED', '');
            else rig.driver.loop.stop();
            const { quarantined } = rig.core;
            await rig.run(TIMEOUT_MS);
            assert.equal(rig.core.quarantined, quarantined);
          },
        );
      const rig = await LOSSES['exact end'](follower);
      rig.events.onTurnedAway!(3, 'NODE_REMOVED', '');
      await answer(rig, 2, LOG).run();
      assert.equal(rig.watch.durable.showsLoss, true);
    },
    async 'an unreadable entry is replaced only by a copy with its term'() {
      const rig = await (await Rig.following(LOG)).restart();
      const read = rig.disk.read.bind(rig.disk);
      rig.disk.read = (fd, into, ...rest) => {
        const bytes = read(fd, into, ...rest);
        const at = Buffer.from(into).indexOf(LOG[2]!);
        if (at >= 0) into.fill(0x55, at, at + LOG[2]!.length);
        return bytes;
      };
      await rig.append(LOG, { first: 7, commit: 3 }).run();
      await answer(rig, 2, history(1, 2, 2)).run();
      assert.equal(queries(rig, 3).length, 1);
      await answer(rig, 3, LOG).run();
      await rig.assertState(LOG, 3);
    },
  }),
  ...duty('adoption', {
    async 'adopted entries form one log, and are neither committed nor acknowledged'() {
      const rig = await adopting(await Rig.following(LOG), RIVAL);
      for (let i = 0; i < 4; i++) {
        await answer(rig, 2, LONGER).run();
        await answer(rig, 3, RIVAL).run();
      }
      assert.deepEqual(
        [4, 5, 6, 7].map((index) => rig.core.termAt(index)),
        [1, 3, 3, 3],
      );
      assert.deepEqual([rig.core.commitIndex, rig.core.leader, rig.acked()], [0, 0, 0]);
      await rig.append(RIVAL, { first: 8, commit: 7 }).run();
      await rig.assertState(RIVAL);
    },
    async 'nothing is adopted once a leader has appeared, or the node has stopped'() {
      const follower = await Rig.following(LOG);
      const rig = await adopting(follower, LONGER);
      await answer(rig, 2, LONGER).append(RIVAL, { first: 5, commit: 7 }).run();
      await rig.assertState(RIVAL);
      const stopped = await adopting(follower, LONGER);
      answer(stopped, 2, LONGER).driver.loop.stop();
      await stopped.run();
      assert.equal(stopped.core.lastIndex, 6);
    },
    async 'records that the core refuses are not kept'() {
      // The leader of term 5 has verified the log, and has then disappeared.
      const rig = await Rig.start();
      await rig.append(LOG, { term: 5 }).run(2 * TIMEOUT_MS);
      await ask(rig, entryOf(RIVAL)).run();
      await answer(rig, 2, RIVAL, { copies: copiesOf(RIVAL) }).run();
      assert.equal(queries(rig, 2).length, 1);
      await rig.heartbeat(5, 6).run();
      await rig.assertState(LOG);
    },
  }),
];
