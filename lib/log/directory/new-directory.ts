import { randomUUID } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { HardState, SnapshotMeta } from '../../core/types.ts';
import type { Disk } from '../disk/disk.ts';
import type { NodeDisk } from '../disk/node-disk.ts';
import { AnswerFiles, type AnswerRecord } from './answer-files.ts';
import { type Identity, IDENTITY_FILE, writeIdentity } from './identity.ts';
import { isLockFile } from '../directory-lock/lock-claim.ts';
import { LogEngine } from '../engine/log-engine.ts';
import { defaultLogSizes, type IncomingPages, type LogSlice } from '../log-store.ts';
import { PARITY_SUFFIX } from '../parity/parity-file.ts';
import { SnapshotFiles } from '../snapshots/snapshot-files.ts';
import { VOTE_FILE, VoteFile } from '../recovery/vote-file.ts';
import { attempt } from '../disk/disk-error.ts';
import {
  ANSWERS_DIRECTORY,
  LOG_DIRECTORY,
  JOURNAL_DIRECTORY,
  ownerOf,
  PAGE_DIRECTORY,
  SNAPSHOT_DIRECTORY,
} from '../directory-layout.ts';
import { JOURNAL_TERM, journalSnapshotMeta } from '../journal-format.ts';

/** The initial state of the data directories of a new cluster. */
export interface Beginning {
  readonly hardState: HardState;
  readonly snapshot: {
    readonly meta: SnapshotMeta;
    /** The page files that follow the snapshot's own content in `content`, if it has any. */
    readonly incoming?: IncomingPages;
    content(): Iterable<Uint8Array>;
  } | null;
  /** The entries after the snapshot, in ascending order and without a gap. */
  entries(): Iterable<LogSlice>;
  /** The content of the journal's snapshot; null or absent: there is no journal. */
  readonly journal?: (() => Iterable<Uint8Array>) | null;
}

/** Entries, and what a user's machine did with them. The first start refuses code that does something else. */
export interface AnsweredSlice extends LogSlice {
  readonly answers?: readonly AnswerRecord[];
}

/** Writes the snapshot of the data directory `directory`. */
export type WriteContent = (
  files: SnapshotFiles,
  directory: string,
  meta: SnapshotMeta,
  content: AsyncIterable<Uint8Array>,
) => Promise<void>;

/** A `Beginning` that arrives over a network. Its parts are read in this order, so the later ones may depend on earlier. */
export interface StreamedBeginning {
  readonly hardState: HardState;
  readonly snapshot: {
    readonly meta: SnapshotMeta;
    content(): AsyncIterable<Uint8Array>;
    /** Stores the content. Absent: it is stored as it comes. */
    readonly write?: WriteContent | undefined;
  } | null;
  entries(): AsyncIterable<AnsweredSlice>;
  journal(): Promise<Beginning['journal']>;
}

/** The identity of a new directory. Without an incarnation, it gets a random one. */
export type NewIdentity = Omit<Identity, 'incarnation' | 'createdMs'> & { readonly incarnation?: string };

/** All parts are written in this subdirectory of the new directory, and moved up once they are complete. */
export const UNFINISHED = 'unfinished';

const WRITE_BYTES = 4 << 20;

/** Order in which the parts are moved: after the first, the directory is not empty; after the last, it is whole. */
const PARTS = [
  SNAPSHOT_DIRECTORY,
  PAGE_DIRECTORY,
  LOG_DIRECTORY,
  VOTE_FILE,
  JOURNAL_DIRECTORY,
  ANSWERS_DIRECTORY,
  IDENTITY_FILE + PARITY_SUFFIX,
  IDENTITY_FILE,
];
const OPTIONAL_PARTS: ReadonlySet<string> = new Set([
  PAGE_DIRECTORY,
  JOURNAL_DIRECTORY,
  ANSWERS_DIRECTORY,
  IDENTITY_FILE + PARITY_SUFFIX,
]);

/** Names that file systems and desktops create in an empty volume, and that do not count as content. */
const HARMLESS_NAMES: ReadonlySet<string> = new Set([
  'lost+found',
  '.snapshot',
  '.zfs',
  '.DS_Store',
  '.Spotlight-V100',
  '.Trashes',
  '.fseventsd',
  'System Volume Information',
  '$RECYCLE.BIN',
  'desktop.ini',
  'Thumbs.db',
]);
/** NFS keeps a removed file that is still open as `.nfs…`. On shares, macOS keeps a file's attributes in `._NAME`. */
const HARMLESS_PREFIX = /^\.(nfs|_)/;

/**
 * Writes a data directory that begins with a given state instead of an empty one. It is written in its final place,
 * which may be a mounted volume or the only directory this user can write to. After a crash at any point, either the
 * directory is whole, or no node starts with it and the next call starts over. The caller holds its lock.
 *
 * @throws CordwoodError `NOT_EMPTY` if `target` already holds something
 */
export function writeNewDirectory(
  disk: NodeDisk,
  target: string,
  whose: NewIdentity,
  beginning: Beginning,
): Identity {
  const steps = stepsOfDirectory(disk, target, whose);
  const { path: unfinished, owner } = steps.next().value as Unfinished;
  try {
    writeBeginning(disk, unfinished, owner, beginning);
  } catch (error) {
    steps.throw(error);
  }
  return steps.next().value as Identity;
}

/** Like `writeNewDirectory`. */
export async function streamNewDirectory(
  disk: NodeDisk,
  target: string,
  whose: NewIdentity,
  beginning: StreamedBeginning,
): Promise<Identity> {
  const steps = stepsOfDirectory(disk, target, whose);
  const { path: unfinished, owner } = steps.next().value as Unfinished;
  try {
    await streamBeginning(disk, unfinished, owner, beginning);
  } catch (error) {
    steps.throw(error);
  }
  return steps.next().value as Identity;
}

interface Unfinished {
  readonly path: string;
  readonly owner: number;
}

/** Yields once, for the caller to write the content. An error that is thrown into it undoes everything. */
function* stepsOfDirectory(
  disk: NodeDisk,
  target: string,
  whose: NewIdentity,
): Generator<Unfinished, Identity> {
  const directory = path.resolve(target);
  checkEmpty(directory);
  const isNew = !fs.existsSync(directory);
  const unfinished = `${directory}/${UNFINISHED}`;
  const identity: Identity = { incarnation: randomUUID(), ...whose, createdMs: Date.now() };
  try {
    clear(directory);
    disk.mkdir(unfinished);
    disk.syncDirectory(directory);
    yield { path: unfinished, owner: ownerOf(identity) };
    writeIdentity(disk, unfinished, identity);
    for (const part of PARTS) {
      if (OPTIONAL_PARTS.has(part) && !disk.exists(`${unfinished}/${part}`)) continue;
      // Otherwise a crash could preserve this name although an earlier one is lost.
      if (part === IDENTITY_FILE) disk.syncDirectory(directory);
      disk.rename(`${unfinished}/${part}`, `${directory}/${part}`);
    }
    disk.syncDirectory(directory);
  } catch (error) {
    disk.closeBelow(directory);
    clear(directory);
    if (isNew) fs.rmSync(directory, { recursive: true, force: true });
    throw error;
  }
  // The new directory is whole, so a file that cannot be removed now does no harm.
  attempt(() => fs.rmSync(unfinished, { recursive: true, force: true }));
  return identity;
}

/** Writes the snapshots and logs of a data directory that exists and has none. */
export function writeBeginning(disk: Disk, directory: string, owner: number, beginning: Beginning): void {
  writeSnapshot(disk, directory, owner, beginning);
  writeLog(disk, directory, owner, beginning);
  writeJournal(disk, directory, owner, beginning.journal ?? null);
}

/** Like `writeBeginning`. */
export async function streamBeginning(
  disk: Disk,
  directory: string,
  owner: number,
  beginning: StreamedBeginning,
): Promise<void> {
  const { hardState, snapshot } = beginning;
  const files = snapshotFilesIn(disk, directory, owner);
  if (snapshot !== null)
    await (snapshot.write ?? writeAsItComes)(files, directory, snapshot.meta, snapshot.content());
  const log = beginLog(disk, directory, owner, hardState, snapshot?.meta);
  const answers = new AnswerFiles(disk, `${directory}/${ANSWERS_DIRECTORY}`, owner, true);
  let waiting: LogSlice[] = [];
  let waitingBytes = 0;
  for await (const slice of beginning.entries()) {
    waiting.push(slice);
    for (const record of slice.answers ?? []) answers.add(record);
    answers.flush();
    // Each write is synced, and there may be a slice for every second of a day.
    if ((waitingBytes += slice.bytes.length) < WRITE_BYTES) continue;
    log.add(waiting);
    [waiting, waitingBytes] = [[], 0];
  }
  log.add(waiting);
  log.end();
  answers.close();
  if (disk.exists(answers.path)) disk.syncDirectory(answers.path);
  writeJournal(disk, directory, owner, (await beginning.journal()) ?? null);
}

const writeAsItComes: WriteContent = async (files, _directory, meta, content) => {
  const handle = files.create(meta);
  for await (const piece of content) files.write(handle, piece);
  files.commit(handle);
};

function writeJournal(
  disk: Disk,
  directory: string,
  owner: number,
  journal: (() => Iterable<Uint8Array>) | null,
): void {
  if (journal !== null) {
    const first: Beginning = {
      hardState: { term: JOURNAL_TERM, vote: 0 },
      snapshot: { meta: journalSnapshotMeta(1), content: journal },
      entries: () => [],
    };
    disk.mkdir(`${directory}/${JOURNAL_DIRECTORY}`);
    writeSnapshot(disk, `${directory}/${JOURNAL_DIRECTORY}`, owner, first);
    writeLog(disk, `${directory}/${JOURNAL_DIRECTORY}`, owner, first);
    disk.syncDirectory(`${directory}/${JOURNAL_DIRECTORY}`);
  }
  disk.syncDirectory(directory);
}

/** Removes what an interrupted call has left. The mark that it is unfinished goes last. */
function clear(directory: string): void {
  for (const name of [...PARTS.toReversed(), UNFINISHED]) {
    fs.rmSync(`${directory}/${name}`, { recursive: true, force: true });
  }
}

/** Refuses a target that holds anything other than what an interrupted `writeNewDirectory` has left. */
export function checkEmpty(directory: string): void {
  const status = fs.statSync(directory, { throwIfNoEntry: false });
  if (status === undefined) return;
  const names = status.isDirectory() ? fs.readdirSync(directory) : [''];
  const isUnfinished = names.includes(UNFINISHED) && !names.includes(IDENTITY_FILE);
  const strange = names.find(
    (name) =>
      !HARMLESS_NAMES.has(name) &&
      !HARMLESS_PREFIX.test(name) &&
      !isLockFile(name) &&
      !(isUnfinished && [UNFINISHED, ...PARTS].includes(name)),
  );
  if (strange === undefined) return;
  throw new CordwoodError(
    'NOT_EMPTY',
    `${directory} already exists and is not empty: it was not changed. Specify a new or empty directory`,
  );
}

function snapshotFilesIn(disk: Disk, directory: string, owner: number): SnapshotFiles {
  disk.mkdir(`${directory}/${SNAPSHOT_DIRECTORY}`);
  return new SnapshotFiles(disk, `${directory}/${SNAPSHOT_DIRECTORY}`, owner, null);
}

function writeSnapshot(disk: Disk, directory: string, owner: number, { snapshot }: Beginning): void {
  const files = snapshotFilesIn(disk, directory, owner);
  if (snapshot === null) return;
  const handle = files.create(snapshot.meta, snapshot.incoming);
  for (const piece of snapshot.content()) files.write(handle, piece);
  files.commit(handle);
}

function writeLog(disk: Disk, directory: string, owner: number, beginning: Beginning): void {
  const log = beginLog(disk, directory, owner, beginning.hardState, beginning.snapshot?.meta);
  for (const slice of beginning.entries()) log.add([slice]);
  log.end();
}

function beginLog(
  disk: Disk,
  directory: string,
  owner: number,
  hardState: HardState,
  snapshot: SnapshotMeta | undefined,
): { add(slices: readonly LogSlice[]): void; end(): void } {
  const logDirectory = `${directory}/${LOG_DIRECTORY}`;
  const options = { sizes: defaultLogSizes, owner };
  LogEngine.format(disk, logDirectory, options);
  const { engine } = LogEngine.recover(disk, logDirectory, options, false);
  engine.keepVotes(VoteFile.create(disk, directory, owner));
  const resetTo = snapshot === undefined ? null : { index: snapshot.index, term: snapshot.term };
  engine.write([{ ticket: 0, hardState, resetTo, first: 0, last: 0, records: [] }]);
  return {
    add(slices) {
      const plain = { ticket: 0, hardState: null, resetTo: null };
      engine.write(slices.map(({ first, last, bytes }) => ({ ...plain, first, last, records: [bytes] })));
    },
    end() {
      engine.sync();
      engine.close();
    },
  };
}
