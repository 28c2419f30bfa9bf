// @shares-process
/** Each rule by which recovery trusts or ignores a part of the vote file. The offsets are those of docs/internals/storage.md. */
import t from '../../../support/tap.ts';
import { writeU32 } from '../../../../protocol/byte-writer.ts';
import { crcOf } from '../../../../protocol/crc.ts';
import { systemError } from '../../../../lib/log/disk/disk-error.ts';
import { withFile } from '../../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import {
  LOSS_OF_PEERS,
  MISSING,
  NodeState,
  VoteFile,
  type VoteState,
} from '../../../../lib/log/recovery/vote-file.ts';

const OWNER = 7;
const PATH = 'd/vote';
const COPIES = [0, 4096];
const REACH = 8192;
const COMMIT = REACH + 64;
const NO_COPY = 'neither of its copies verifies';
const STATE: VoteState = { hardState: { term: 2, vote: 1 }, lastBlock: 3, quarantine: null };
const END = { lastIndex: 9, lastTerm: 2 };

class Rig {
  readonly disk = new MemoryDisk();
  readonly file: VoteFile;

  constructor(state: Partial<VoteState> = {}, owner = OWNER) {
    this.disk.mkdir('d');
    this.file = VoteFile.create(this.disk, 'd', owner, { ...STATE, ...state });
  }

  withNotes(): this {
    this.file.noteReach(4, END);
    this.file.noteCommitted({ index: 8, term: 2 });
    return this;
  }

  edit(change: (bytes: Uint8Array) => unknown): this {
    const bytes = this.disk.content(PATH);
    change(bytes);
    withFile(this.disk, this.disk.open(PATH, 'write'), (fd) => this.disk.write(fd, [bytes], 0));
    return this;
  }

  truncate(length: number): this {
    withFile(this.disk, this.disk.open(PATH, 'write'), (fd) => this.disk.truncate(fd, length));
    return this;
  }

  fail(operation: string, code: string): this {
    this.disk.onCall = (call) => {
      if (call.operation === operation) throw systemError(code, code);
      return undefined;
    };
    return this;
  }

  open(): VoteFile | string {
    return VoteFile.open(this.disk, 'd', OWNER);
  }

  nodeState(hardState = STATE.hardState): NodeState {
    const state = new NodeState(hardState);
    state.keep(this.file);
    return state;
  }
}

t.test('after a torn write, the newer copy counts', async (t) => {
  for (const at of COPIES) {
    const rig = new Rig();
    const old = rig.disk.content(PATH).subarray(0, 512);
    rig.file.store({ ...STATE, lastBlock: 5 });
    t.match(rig.edit((bytes) => bytes.set(old, at)).open(), { state: { lastBlock: 5 }, isCorrected: false });
  }
});

t.test('a copy with a valid checksum is rejected if a field is impossible', async (t) => {
  for (const [field, offset] of Object.entries({ magic: 0, version: 8, reasonBytes: 13, term: 31 })) {
    const rig = new Rig().edit((bytes) => {
      for (const at of COPIES) {
        bytes[at + offset] = 0xff;
        writeU32(bytes, at + 4, crcOf(bytes, at + 8, at + (field === 'reasonBytes' ? 512 : 52)));
      }
    });
    t.equal(rig.open(), NO_COPY, field);
  }
  t.equal(new Rig().truncate(511).open(), NO_COPY);
});

t.test('a note that is damaged, missing or of another node is ignored', async (t) => {
  const edited = (change: (bytes: Uint8Array) => unknown): unknown =>
    new Rig().withNotes().edit(change).open();
  const damaged = (offset: number): unknown => edited((bytes) => (bytes[offset] = 0xff));
  const resealed = (offset: number): unknown =>
    edited((bytes) => {
      bytes[offset] = 0xff;
      const crc = crcOf(bytes, REACH + 8, REACH + 24);
      writeU32(bytes, REACH + 4, crc);
      writeU32(bytes, REACH + 24, crcOf(bytes, REACH + 28, REACH + 48, crc));
    });
  const ignored = { state: { lastBlock: 3 }, note: null };
  t.match(new Rig().withNotes().open(), { note: { lastBlock: 4, index: 9 }, committed: { index: 8 } });
  for (const file of [damaged(REACH), damaged(REACH + 16), resealed(REACH + 23)]) t.match(file, ignored);
  for (const file of [damaged(REACH + 32), resealed(REACH + 28)])
    t.match(file, { state: { lastBlock: 4 }, note: null });
  t.match(damaged(COMMIT + 8), { committed: null });
  const foreign = new Rig({}, OWNER + 1).withNotes().disk.content(PATH).subarray(REACH);
  t.match(
    edited((bytes) => bytes.set(foreign, REACH)),
    { ...ignored, committed: null },
  );
  t.match(new Rig().withNotes().truncate(REACH).open(), { ...ignored, committed: null });
});

t.test('a log counts as closed only until a later block is noted', async (t) => {
  t.match(new Rig({ isClosed: true }).open(), { state: { isClosed: true } });
  t.match(new Rig({ isClosed: true }).withNotes().open(), { state: { isClosed: false } });
  t.strictSame((new Rig().withNotes().open() as VoteFile).state, { ...STATE, lastBlock: 4 });
});

t.test('only an unreadable sector counts as damage, and only a full disk excuses a note', async (t) => {
  t.equal(new Rig().fail('read', 'EIO').open(), NO_COPY);
  t.throws(() => new Rig().fail('read', 'ENOMEM').open(), { code: 'ENOMEM' });
  t.doesNotThrow(() => new Rig().fail('write', 'ENOSPC').file.noteReach(4, END));
  t.throws(() => new Rig().fail('write', 'EIO').file.noteReach(4, END), { code: 'EIO' });
});

t.test('the file is opened, settled and closed only once', async (t) => {
  const rig = new Rig().fail('open', 'EMFILE');
  t.doesNotThrow(() => rig.withNotes().file.store(STATE));
  t.doesNotThrow(() => rig.fail('write', 'EIO').file.settle());
  let closes = 0;
  rig.disk.close = () => closes++;
  rig.file.close();
  rig.file.close();
  t.equal(closes, 1);
});

t.test('a file that was replaced or truncated is noticed, and rewritten', async (t) => {
  const changes: ((rig: Rig) => unknown)[] = [
    ({ file }) => file.store(STATE),
    (rig) => rig.withNotes(),
    (rig) => rig.truncate(REACH + 24),
  ];
  for (const change of changes) {
    const rig = new Rig();
    const old = rig.disk.content(PATH);
    change(rig);
    rig.edit((bytes) => bytes.set(old.subarray(0, bytes.length)));
    t.notOk(rig.file.isInPlace(rig.disk));
    rig.file.rewrite(END, 4);
    t.ok(rig.file.isInPlace(rig.disk));
    t.strictSame((rig.open() as VoteFile).committed, rig.file.committed);
  }
});

t.test("the file's term and vote replace the log's only if they are newer", async (t) => {
  const adopts = (term: number, vote: number, voteInFile = 1): boolean => {
    const ofLog = { term, vote };
    return new Rig({ hardState: { term: 2, vote: voteInFile } }).nodeState(ofLog).hardState !== ofLog;
  };
  t.strictSame([adopts(1, 3), adopts(2, 0)], [true, true]);
  t.strictSame([adopts(3, 0), adopts(2, 3), adopts(2, 0, 0)], [false, false, false]);
});

t.test('a new term or vote is stored with the next sync, and a term never decreases', async (t) => {
  const rig = new Rig();
  const state = rig.nodeState();
  for (const hardState of [
    { term: 3, vote: 1 },
    { term: 4, vote: 0 },
    { term: 4, vote: 2 },
  ]) {
    state.setHardState(hardState);
    state.synced(4);
    t.strictSame(rig.file.state.hardState, hardState);
  }
  t.throws(() => state.setHardState({ term: 3, vote: 0 }), RangeError);
  rig.file.store({ ...STATE, hardState: { term: 5, vote: 0 } });
  t.throws(() => state.store(4), { code: 'TERM_REGRESSED' });
  const withoutFile = new NodeState(STATE.hardState);
  t.doesNotThrow(() => withoutFile.synced(4));
  t.doesNotThrow(() => withoutFile.store(4));
});

t.test('lost entries replace a milder reason for a quarantine', async (t) => {
  const reasons = [null, LOSS_OF_PEERS, MISSING, NO_COPY, 'first loss'].map((quarantine) => {
    const rig = new Rig({ quarantine });
    rig.nodeState().doubt('loss');
    return rig.file.state.quarantine;
  });
  t.strictSame(reasons, ['loss', 'loss', 'loss', 'loss', 'first loss']);
});

t.test('the mark of a clean close survives only while the log is unchanged', async (t) => {
  const isClosed = (state: Partial<VoteState>, lastBlock: number | null, closes = false): boolean => {
    const rig = new Rig(state);
    rig.nodeState().store(lastBlock, closes);
    return rig.file.state.isClosed === true;
  };
  t.ok(isClosed({}, 4, true));
  t.ok(isClosed({ isClosed: true }, null));
  t.notOk(isClosed({}, null));
  t.notOk(isClosed({ isClosed: true }, 4));
  t.notOk(isClosed({ isClosed: true, quarantine: 'loss' }, null));
});

t.test('an unreadable file is replaced by the first change, and not by a close', async (t) => {
  const isReplacedBy = (action: (state: NodeState) => void): boolean => {
    const state = new NodeState(STATE.hardState);
    state.keepLater(NO_COPY, () => state.keep(new Rig({ quarantine: state.quarantine }).file));
    t.ok(state.canStore);
    action(state);
    t.ok(state.canStore);
    return state.votes !== null;
  };
  t.notOk(new NodeState(STATE.hardState).canStore);
  t.ok(isReplacedBy((state) => state.synced(4)));
  t.ok(isReplacedBy((state) => state.setQuarantine(null, 4)));
  t.notOk(isReplacedBy((state) => state.store(4, true)));
});
