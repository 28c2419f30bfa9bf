// @shares-process
/** Each rule by which recovery compares the log with the snapshots, the vote file and the age mark. */
import t from '../../../support/tap.ts';
import { systemError } from '../../../../lib/log/disk/disk-error.ts';
import { withFile } from '../../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { encodeCheckedLine } from '../../../../lib/log/parity/checked-file.ts';
import { hasJournalMark, readAgeMark, writeAgeMark } from '../../../../lib/log/recovery/age-mark.ts';
import {
  checkLength,
  checkSnapshots,
  doubtIn,
  isWhole,
  type LogEnd,
} from '../../../../lib/log/recovery/check-consistency.ts';
import type { RecoveredLog } from '../../../../lib/log/recovery/log-recovery.ts';
import {
  checkAge,
  type FoundFiles,
  hasNoPeers,
  whyNotAlone,
} from '../../../../lib/log/recovery/mixed-files.ts';
import { MISSING, type VoteFile, type VoteState } from '../../../../lib/log/recovery/vote-file.ts';
import type { RecoveredSnapshots } from '../../../../lib/log/snapshots/snapshot-files.ts';

const hardState = { term: 2, vote: 1 };
const damage = { file: 'segment', offset: 0, reason: 'damaged' };
const segment = { path: 'segment', writeOffset: 0 };
/** Entries 6 to 9, in four blocks. By default, the other files fit this log. */
const log = {
  image: { prevIndex: 5, lastIndex: 9, segments: [segment], current: segment },
  hardState,
  lastBlock: 4,
  nextBlock: 5,
  configs: [],
  clean: false,
  damage: null,
} as unknown as RecoveredLog & LogEnd;

function votesWith(state: Partial<VoteState> = {}): VoteFile {
  return {
    note: null,
    state: { hardState, lastBlock: 4, quarantine: null, ...state },
  } as unknown as VoteFile;
}

function snapshotsAt(index: number, unreadable: number[] = [], config?: object): RecoveredSnapshots {
  return {
    latest: { meta: { index, configIndex: index, config } },
    unreadable: unreadable.map((index) => ({ index, path: 'snapshot', reason: 'damaged' })),
  } as unknown as RecoveredSnapshots;
}

function filesWith(found: Partial<FoundFiles> = {}): FoundFiles {
  return { path: 'd', snapshots: snapshotsAt(5), votes: votesWith(), isJournal: false, mark: null, ...found };
}

t.test('an unreadable snapshot matters only if the log cannot replace it', async (t) => {
  t.equal(checkSnapshots(log, snapshotsAt(5, [9])), null);
  t.match(checkSnapshots(log, snapshotsAt(5, [10])), { file: 'snapshot' });
  t.match(checkSnapshots(log, snapshotsAt(4, [9])), { file: 'snapshot' });
  t.match(checkSnapshots(log, snapshotsAt(4)), { file: 'segment', reason: /entries 5 to 5 are neither/ });
});

t.test('the log must reach the block and the term in the vote file', async (t) => {
  t.equal(checkLength(log, MISSING), null);
  t.match(checkLength(log, votesWith({ lastBlock: 5 })), { reason: /block 5 was durable/ });
  t.match(checkLength(log, votesWith({ hardState: { term: 3, vote: 0 } })), { reason: /term 3 was durable/ });
});

t.test('a log is whole only if all other files confirm it', async (t) => {
  t.ok(isWhole(log, snapshotsAt(5), votesWith()));
  t.notOk(isWhole({ ...log, damage }, snapshotsAt(5), votesWith()));
  t.notOk(isWhole(log, snapshotsAt(4), votesWith()));
  t.notOk(isWhole(log, snapshotsAt(5), votesWith({ lastBlock: 5 })));
  t.notOk(isWhole(log, snapshotsAt(5), MISSING));
  t.equal(doubtIn(votesWith(), 'vote'), null);
  t.match(doubtIn(MISSING, 'vote'), { reason: MISSING });
  t.match(doubtIn(votesWith({ quarantine: 'cut short' }), 'vote'), { reason: /\(cut short\)/ });
});

t.test('a newer age mark is damage, unless the node is already fetching its log', async (t) => {
  const isOutdated = (index: number, term: number, found: Partial<FoundFiles> = {}): boolean =>
    checkAge(filesWith({ mark: { owner: 7, index, term }, ...found }), log) !== null;
  const votes = votesWith({ quarantine: 'cut short' });
  t.strictSame([isOutdated(9, 2), isOutdated(10, 2), isOutdated(9, 3)], [false, true, true]);
  t.notOk(isOutdated(10, 2, { votes }));
  t.ok(isOutdated(10, 2, { votes, isJournal: true }));
  t.ok(isOutdated(10, 2, { votes: MISSING }));
  t.ok(isOutdated(10, 2, { votes: votesWith({ quarantine: MISSING }) }));
});

t.test('a journal mark counts if it belongs to this node, or cannot be read', async (t) => {
  const disk = new MemoryDisk();
  disk.mkdir('d');
  t.notOk(hasJournalMark(disk, 'd', 7));
  writeAgeMark(disk, 'd/journal-mark', { owner: 7, term: 1, index: 9 });
  t.ok(hasJournalMark(disk, 'd', 7));
  t.notOk(hasJournalMark(disk, 'd', 8));
  disk.onCall = () => {
    throw systemError('EIO', 'EIO');
  };
  t.ok(hasJournalMark(disk, 'd', 7));
});

t.test('an age mark that is missing, unreadable or of another format proves nothing', async (t) => {
  const disk = new MemoryDisk();
  const mark = { owner: 7, term: 2, index: 9 };
  disk.mkdir('d');
  t.equal(readAgeMark(disk, 'd/mark'), null);
  writeAgeMark(disk, 'd/mark', mark);
  t.match(readAgeMark(disk, 'd/mark'), mark);
  withFile(disk, disk.open('d/mark', 'write'), (fd) =>
    disk.write(fd, [encodeCheckedLine({ format: 2, ...mark })], 0),
  );
  t.equal(readAgeMark(disk, 'd/mark'), null);
  let code = 'EIO';
  disk.onCall = () => {
    throw systemError(code, code);
  };
  t.equal(readAgeMark(disk, 'd/mark'), null);
  code = 'EMFILE';
  t.throws(() => readAgeMark(disk, 'd/mark'), { code });
});

t.test(
  'a node is alone if its newest configuration says so, and all former peers were removed',
  async (t) => {
    const files = filesWith({ snapshots: snapshotsAt(7, [], { members: [{}], retired: [2] }) });
    const withPairAt = (index: number): RecoveredLog =>
      ({ ...log, configs: [{ index, config: { members: [{}, {}] } }] }) as unknown as RecoveredLog;
    t.ok(hasNoPeers([2], files, log));
    t.notOk(hasNoPeers([2, 3], files, log));
    t.ok(hasNoPeers([], files, withPairAt(6)));
    t.notOk(hasNoPeers([], files, withPairAt(8)));
  },
);

t.test('a single node does not start with files that do not belong together', async (t) => {
  t.equal(whyNotAlone(filesWith(), log, null), null);
  t.match(whyNotAlone(filesWith({ mark: { owner: 7, index: 10, term: 2 } }), log, null), /is newer than/);
  t.match(whyNotAlone(filesWith(), log, 'no pages'), /cannot be used: no pages/);
  t.match(whyNotAlone(filesWith({ snapshots: snapshotsAt(10) }), log, null), /older than the snapshot/);
  const withoutVotes = filesWith({ votes: MISSING });
  t.match(whyNotAlone(withoutVotes, log, null), /vote is missing/);
  t.equal(whyNotAlone(withoutVotes, { ...log, clean: true }, null), null);
  t.equal(whyNotAlone(withoutVotes, { ...log, damage }, null), null, 'damage has its own report');
});
