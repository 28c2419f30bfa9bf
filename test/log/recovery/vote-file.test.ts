// @shares-process
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { VOTE_FILE, VoteFile, type VoteState } from '../../../lib/log/recovery/vote-file.ts';

const OWNER = 7;
const PATH = `d/${VOTE_FILE}`;
const stateOf = (term: number, vote: number): VoteState => ({
  hardState: { term, vote },
  lastBlock: term,
  quarantine: null,
});

function create(state: VoteState = stateOf(1, 1)): { disk: MemoryDisk; file: VoteFile } {
  const disk = new MemoryDisk();
  disk.mkdir('d');
  return { disk, file: VoteFile.create(disk, 'd', OWNER, state) };
}

t.test('a stored vote survives a crash that loses everything not synced', async (t) => {
  const { disk, file } = create();
  file.store(stateOf(5, 2));
  disk.crash(() => 0);
  t.match(VoteFile.open(disk, 'd', OWNER), { state: stateOf(5, 2) });
});

t.test('one intact copy is enough, and the check reports the damaged one', async (t) => {
  for (const offset of [24, 4096 + 24]) {
    const { disk, file } = create(stateOf(5, 2));
    t.equal(file.check(disk), null);
    disk.corrupt(PATH, offset, 1);
    t.match(VoteFile.open(disk, 'd', OWNER), { state: stateOf(5, 2) }, `damage at ${offset}`);
    t.match(file.check(disk), /^1 of its two copies/);
  }
});

t.test('a file without an intact copy, or of another node, is refused with the reason', async (t) => {
  const { disk } = create();
  t.equal(VoteFile.open(disk, 'd', OWNER + 1), 'neither of its copies verifies');
  disk.corrupt(PATH, 24, 1);
  disk.corrupt(PATH, 4096 + 24, 1);
  t.type(VoteFile.open(disk, 'd', OWNER), VoteFile, 'one bit is corrected');
  for (const offset of [24, 4096 + 24]) disk.corrupt(PATH, offset, 2);
  t.equal(VoteFile.open(disk, 'd', OWNER), 'neither of its copies verifies');
  disk.unlink(PATH);
  t.equal(VoteFile.open(disk, 'd', OWNER), 'the file is missing');
});

t.test('the length of the log is recorded without a sync, and never decreases', async (t) => {
  const { disk, file } = create(stateOf(5, 2));
  file.noteReach(40, { lastIndex: 9, lastTerm: 2 });
  file.noteReach(30, { lastIndex: 9, lastTerm: 2 });
  disk.kill();
  t.match(VoteFile.open(disk, 'd', OWNER), { state: { ...stateOf(5, 2), lastBlock: 40 } });
});

t.test('a quarantine is recorded with as much of its reason as fits', async (t) => {
  const { disk } = create({ ...stateOf(5, 2), quarantine: 'block 7 is damaged. '.repeat(100) });
  const opened = VoteFile.open(disk, 'd', OWNER) as VoteFile;
  t.match(opened.state.quarantine, /^block 7 is damaged\. block 7/);
});
