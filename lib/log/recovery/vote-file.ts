import { posix } from 'node:path';
import { crc32, crcOf } from '../../../protocol/crc.ts';
import { readU32, readU64, writeU32, writeU64 } from '../../../protocol/byte-writer.ts';
import { invariant } from '../../core/invariant.ts';
import type { EntryId, HardState } from '../../core/types.ts';
import { diskErrorCode, isDiskFull, unreadable } from '../disk/disk-error.ts';
import { type Disk, readAt, replaceSmallFile, untilRoom, withFile, writeFully } from '../disk/disk.ts';
import { correctHeader } from '../segments/flipped-bit.ts';
import type { LogImage } from '../segments/log-image.ts';

export const VOTE_FILE = 'vote';

/** The content of the vote file. */
export interface VoteState {
  readonly hardState: HardState;
  /** Number of the last block that was durable when this was written: the log cannot end before it. */
  readonly lastBlock: number;
  /** Why the node is in quarantine: a part of its log is lost and not restored yet. Null: it is not in quarantine. */
  readonly quarantine: string | null;
  /** Set if the log was closed at `lastBlock`, and has not been written since. */
  readonly isClosed?: boolean;
}

/** A block that was durable, and the entry with which the log ended then. */
export interface ReachNote extends EntryId {
  readonly lastBlock: number;
}

// The next three texts are an on-disk format, and must never be reworded. The vote file stores one as the reason for a
// quarantine, and later starts, also of other versions, compare that reason with them to choose the rule of recovery.

export const MISSING = 'the file is missing';
export const NO_COPY = 'neither of its copies verifies';

/** The reason for a quarantine that ends when the file `peers` is put back. */
export const LOSS_OF_PEERS = 'the file peers was damaged';

/** Whether this reason for a quarantine is only that the vote file was lost, and nothing is known to be wrong with the log. */
export function isLossOfVotes(reason: string | null): boolean {
  return reason === MISSING || reason === NO_COPY;
}

const NEW_STATE: VoteState = { hardState: { term: 0, vote: 0 }, lastBlock: 0, quarantine: null };

/**
 * ```
 * 0       4     8         9       10         12            16           24     32     40          48      52
 * | magic | crc | version | flags | reserved | reasonBytes | generation | term | vote | lastBlock | owner | reason …
 * ```
 * `crc` covers bytes 8 to the end of the reason. Flag 1: in quarantine. Flag 2: closed.
 */
const HEADER_BYTES = 52;
const MAGIC = 0x54565743; // "CWVT"
const VERSION = 1;
const FLAG_QUARANTINE = 1;
const FLAG_CLOSED = 2;
/** Each copy fits one sector, so a crash leaves either the old copy or the new one. */
const COPY_BYTES = 512;
/** Distance between the two copies: damage to one page spares the other. */
const COPY_DISTANCE = 4096;
/**
 * The recorded length of the log, in a separate page:
 * ```
 * 0       4     8       12         16          24       28        32          40         48
 * | magic | crc | owner | reserved | lastBlock | endCrc | version | lastIndex | lastTerm |
 * ```
 * `crc` covers bytes 8–23, which is all that the short form of the record has. `endCrc` continues it over bytes 28–47.
 */
const REACH_OFFSET: number = 2 * COPY_DISTANCE;
const REACH_BYTES = 48;
const REACH_BLOCK_BYTES = 24;
const REACH_VERSION = 1;
const REACH_MAGIC = 0x52565743; // "CWVR"
/**
 * An entry that was committed, in the same sector:
 * ```
 * 0     4       8       16     24
 * | crc | owner | index | term |
 * ```
 */
const COMMIT_OFFSET: number = REACH_OFFSET + 64;
const COMMIT_BYTES = 24;
const MAX_REASON_BYTES: number = COPY_BYTES - HEADER_BYTES;

/**
 * Stores term and vote a second time, outside the log, with two copies of everything. The log contains them too, but if
 * a part of the log is lost, the latest ones may be in that part, and a node that does not know in which terms it has
 * voted might vote a second time. The file is written after each write of the log that changes term or vote, and is
 * durable before that write is acknowledged: so as long as it verifies, it is at least as new as anything the node has
 * acted on.
 *
 * It also records that the node is in quarantine. Otherwise, after a crash halfway through the repair, a node
 * would start with only a part of its log.
 */
export class VoteFile {
  readonly #disk: Disk;
  readonly path: string;
  readonly #owner: number;
  #generation: number;
  #state: VoteState;
  /** The note that was found when the file was opened; null if there was none. */
  readonly note: ReachNote | null;
  /** The entry that was last noted as committed; null if there is none. */
  committed: EntryId | null = null;
  /** Whether both copies failed verification, so that a flipped bit had to be corrected. */
  isCorrected = false;
  /** The last block that has been noted. */
  #reach: number;
  readonly #reachBytes: Uint8Array = new Uint8Array(REACH_BYTES);
  #fd = -1;
  /**
   * Called when the disk is full; returns whether to try again. The file never grows, but on a copy-on-write file
   * system even overwriting it takes space.
   */
  makeRoom: () => boolean = () => false;

  /** Creates the file, replacing an existing one. */
  static create(disk: Disk, directory: string, owner: number, state: VoteState = NEW_STATE): VoteFile {
    const path = `${directory}/${VOTE_FILE}`;
    if (disk.exists(path)) disk.unlink(path);
    const fd = disk.open(path, 'create');
    // This allocates space for everything that is ever written here, so that later writes also succeed on a full disk.
    writeFully(disk, fd, [new Uint8Array(REACH_OFFSET + COPY_BYTES)], 0);
    disk.close(fd);
    const file = new VoteFile(disk, path, owner, 0, state);
    file.store(state);
    disk.syncDirectory(directory);
    return file;
  }

  /** Opens the file, or returns what is wrong with it. Changes nothing. */
  static open(disk: Disk, directory: string, owner: number): VoteFile | string {
    const path = `${directory}/${VOTE_FILE}`;
    let copies: (Copy | null)[];
    let isCorrected: boolean;
    try {
      if (!disk.exists(path)) return MISSING;
      copies = readCopies(disk, path, owner);
      isCorrected = copies.every((copy) => copy === null);
      if (isCorrected) copies = readCopies(disk, path, owner, decodeCorrected);
    } catch (error) {
      return unreadable(error);
    }
    const best = copies.reduce((a, b) => (a === null || (b !== null && b.generation > a.generation) ? b : a));
    if (best === null) return NO_COPY;
    const { block, note } = readReach(disk, path, owner);
    const lastBlock = Math.max(best.state.lastBlock, block);
    // A later block means that the log was opened again, and that these copies are older ones.
    const later = block > best.state.lastBlock && best.state.isClosed === true ? { isClosed: false } : {};
    const file = new VoteFile(
      disk,
      path,
      owner,
      best.generation,
      { ...best.state, lastBlock, ...later },
      note,
    );
    return Object.assign(file, { isCorrected, committed: readCommitted(disk, path, owner) });
  }

  private constructor(
    disk: Disk,
    path: string,
    owner: number,
    generation: number,
    state: VoteState,
    note: ReachNote | null = null,
  ) {
    this.#disk = disk;
    this.path = path;
    this.#owner = owner;
    this.#generation = generation;
    this.#state = state;
    this.note = note;
    this.#reach = note?.lastBlock ?? 0;
  }

  get state(): VoteState {
    return this.#state;
  }

  /** Replaces the state. It is durable when this returns. */
  store(state: VoteState): void {
    const bytes = new Uint8Array(COPY_DISTANCE + COPY_BYTES);
    encode(bytes, state, ++this.#generation, this.#owner);
    bytes.copyWithin(COPY_DISTANCE, 0, COPY_BYTES);
    if (this.#fd < 0) this.#fd = this.#disk.open(this.path, 'write');
    untilRoom(
      () => writeFully(this.#disk, this.#fd, [bytes], 0),
      () => this.makeRoom(),
    );
    this.#disk.datasync(this.#fd);
    this.#state = state;
  }

  /**
   * Records that block `lastBlock` is durable, without waiting for the disk: the kernel has the record, even if the
   * process dies, and writes it at some point. The record reveals that a log has been cut short at rest. Without it,
   * a lost last block would look like one that was never finished. If there is no space for the record,
   * the next one makes up for it.
   */
  noteReach(lastBlock: number, end: LogEnd): void {
    if (lastBlock <= this.#reach) return;
    const b = this.#reachBytes;
    writeU32(b, 0, REACH_MAGIC);
    writeU32(b, 8, this.#owner);
    writeU64(b, 16, lastBlock);
    const crc = crcOf(b, 8, REACH_BLOCK_BYTES);
    writeU32(b, 4, crc);
    writeU32(b, 28, REACH_VERSION);
    writeU64(b, 32, end.lastIndex);
    writeU64(b, 40, end.lastTerm);
    writeU32(b, 24, crcOf(b, 28, REACH_BYTES, crc));
    if (this.#fd < 0) this.#fd = this.#disk.open(this.path, 'write');
    try {
      writeFully(this.#disk, this.#fd, [b], REACH_OFFSET);
      this.#reach = lastBlock;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
  }

  /**
   * Records that an entry is committed. The record is not synced: a power cut leaves an older record, which
   * is still true.
   */
  noteCommitted(entry: EntryId): void {
    const b = new Uint8Array(COMMIT_BYTES);
    writeU32(b, 4, this.#owner);
    writeU64(b, 8, entry.index);
    writeU64(b, 16, entry.term);
    writeU32(b, 0, crcOf(b, 4, COMMIT_BYTES));
    writeFully(this.#disk, this.#fd, [b], COMMIT_OFFSET);
    this.committed = entry;
  }

  /**
   * Makes the state that was read durable. A process may have died between its write and its fdatasync, and then the
   * state exists only in the kernel's memory. If the node acted on the state and then lost it, it would return to an
   * earlier state. With `opens`, the log may grow from now on.
   */
  settle(opens = true): void {
    const { isClosed: _, ...open } = this.#state;
    if (this.#fd < 0) this.store(opens ? open : this.#state);
  }

  /**
   * Returns what is wrong with the copies on disk; null if nothing is. `disk` must not be the log's own
   * `Disk`, which may wait for a free file descriptor and so delay votes and appends.
   */
  check(disk: Disk): string | null {
    const whole = readCopies(disk, this.path, this.#owner).filter(
      (copy) => copy?.generation === this.#generation,
    ).length;
    return whole === 2 ? null : `${2 - whole} of its two copies do not verify any more`;
  }

  /** Whether the file at `path` is still the file that this object writes to. For `disk`, see `check`. */
  isInPlace(disk: Disk): boolean {
    const bytes = withFile(disk, disk.open(this.path, 'read'), (fd) =>
      readAt(disk, fd, 0, REACH_OFFSET + REACH_BYTES),
    );
    if (bytes.length < REACH_OFFSET + REACH_BYTES) return false;
    const isCurrent = (at: number): boolean =>
      decode(bytes.subarray(at), this.#owner)?.generation === this.#generation;
    return [0, COPY_DISTANCE].some(isCurrent) && readU64(bytes, REACH_OFFSET + 16) >= this.#reach;
  }

  /** Replaces the file at `path` with the current state. */
  rewrite(end: LogEnd, lastBlock: number): void {
    const bytes = new Uint8Array(REACH_OFFSET + COPY_BYTES);
    encode(bytes, this.#state, this.#generation, this.#owner);
    bytes.copyWithin(COPY_DISTANCE, 0, COPY_BYTES);
    replaceSmallFile(this.#disk, posix.dirname(this.path), VOTE_FILE, bytes);
    // The new file is opened before the old one is closed. If it has been deleted too, writes then go to the
    // old file until the next check, instead of failing and stopping the log.
    const fd = this.#disk.open(this.path, 'write');
    this.close();
    this.#fd = fd;
    this.#reach = 0;
    this.noteReach(lastBlock, end);
    if (this.committed !== null) this.noteCommitted(this.committed);
  }

  close(): void {
    if (this.#fd >= 0) this.#disk.close(this.#fd);
    this.#fd = -1;
  }
}

type LogEnd = Pick<LogImage, 'lastIndex' | 'lastTerm'>;

interface Copy {
  readonly state: VoteState;
  readonly generation: number;
}

/** Reads both copies; null stands for one that cannot be used. */
function readCopies(disk: Disk, path: string, owner: number, read = decode): (Copy | null)[] {
  const copies = readParts(disk, path, [0, COPY_DISTANCE], COPY_BYTES);
  return copies.map((bytes) => (bytes === null ? null : read(bytes, owner)));
}

/** Reads the recorded length of the log. The block is 0 if no record verifies. */
function readReach(disk: Disk, path: string, owner: number): { block: number; note: ReachNote | null } {
  const [b] = readParts(disk, path, [REACH_OFFSET], REACH_BYTES);
  if (!b || readU32(b, 0) !== REACH_MAGIC || readU32(b, 8) !== owner) return { block: 0, note: null };
  const crc = crcOf(b, 8, REACH_BLOCK_BYTES);
  const note = { lastBlock: readU64(b, 16), index: readU64(b, 32), term: readU64(b, 40) };
  if (crc !== readU32(b, 4) || note.lastBlock > Number.MAX_SAFE_INTEGER) return { block: 0, note: null };
  const hasEnd = readU32(b, 28) === REACH_VERSION && crcOf(b, 28, REACH_BYTES, crc) === readU32(b, 24);
  return { block: note.lastBlock, note: hasEnd ? note : null };
}

function readCommitted(disk: Disk, path: string, owner: number): EntryId | null {
  const [b] = readParts(disk, path, [COMMIT_OFFSET], COMMIT_BYTES);
  if (!b || readU32(b, 0) !== crcOf(b, 4, COMMIT_BYTES) || readU32(b, 4) !== owner) return null;
  return { index: readU64(b, 8), term: readU64(b, 16) };
}

/** Reads `length` bytes at each position; null stands for a part that is cut short, or that the disk cannot read. */
function readParts(disk: Disk, path: string, positions: number[], length: number): (Uint8Array | null)[] {
  return withFile(disk, disk.open(path, 'read'), (fd) =>
    positions.map((position) => {
      try {
        const bytes = readAt(disk, fd, position, length);
        return bytes.length === length ? bytes : null;
      } catch (error) {
        if (diskErrorCode(error) !== 'EIO') throw error;
        return null;
      }
    }),
  );
}

function encode(b: Uint8Array, state: VoteState, generation: number, owner: number): void {
  const { hardState, lastBlock, quarantine } = state;
  const reason = Buffer.from(quarantine ?? '').subarray(0, MAX_REASON_BYTES);
  writeU32(b, 0, MAGIC);
  b[8] = VERSION;
  b[9] = (quarantine === null ? 0 : FLAG_QUARANTINE) | (state.isClosed === true ? FLAG_CLOSED : 0);
  writeU32(b, 12, reason.length);
  writeU64(b, 16, generation);
  writeU64(b, 24, hardState.term);
  writeU64(b, 32, hardState.vote);
  writeU64(b, 40, lastBlock);
  writeU32(b, 48, owner);
  b.set(reason, HEADER_BYTES);
  writeU32(b, 4, crc32(b.subarray(8, HEADER_BYTES + reason.length)));
}

/**
 * Decodes a copy with one flipped bit. Other damage is mistaken for that in at most one of a million cases.
 */
function decodeCorrected(b: Uint8Array, owner: number): Copy | null {
  return correctHeader(b, 0, COPY_BYTES, () => decode(b, owner) !== null) < 0 ? null : decode(b, owner);
}

function decode(b: Uint8Array, owner: number): Copy | null {
  if (readU32(b, 0) !== MAGIC || b[8] !== VERSION) return null;
  const reasonBytes = readU32(b, 12);
  if (reasonBytes > MAX_REASON_BYTES) return null;
  if (crc32(b.subarray(8, HEADER_BYTES + reasonBytes)) !== readU32(b, 4) || readU32(b, 48) !== owner)
    return null;
  const generation = readU64(b, 16);
  const term = readU64(b, 24);
  const vote = readU64(b, 32);
  const lastBlock = readU64(b, 40);
  if (Math.max(generation, term, vote, lastBlock) > Number.MAX_SAFE_INTEGER) return null;
  const reason = Buffer.from(b.subarray(HEADER_BYTES, HEADER_BYTES + reasonBytes)).toString('utf8');
  const quarantine = (b[9]! & FLAG_QUARANTINE) === 0 ? null : reason;
  const closed = (b[9]! & FLAG_CLOSED) === 0 ? {} : { isClosed: true };
  return { state: { hardState: { term, vote }, lastBlock, quarantine, ...closed }, generation };
}

/**
 * The state that a node must never lose, besides its entries: its term and vote, why it is in quarantine, and how far
 * its log reached. It is kept in memory, and in the vote file once there is one. The parameter `lastBlock` is the
 * number of the log's last block. It is null if the log is damaged: the end of such a log proves nothing, so the vote
 * file keeps its present number.
 */
export class NodeState {
  #hardState: HardState;
  #quarantine: string | null = null;
  #votes: VoteFile | null = null;
  /** Set while an unusable vote file has not been replaced yet. */
  #replaceFile: (() => void) | null = null;

  constructor(hardState: HardState) {
    this.#hardState = hardState;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  get quarantine(): string | null {
    return this.#quarantine;
  }

  /** The vote file; null: there is none yet. */
  get votes(): VoteFile | null {
    return this.#votes;
  }

  /** Whether the next change will be stored in a vote file, which may have to be created for it. */
  get canStore(): boolean {
    return this.#votes !== null || this.#replaceFile !== null;
  }

  /** From now on, term and vote are also written to `votes`; if the file is newer, its state is adopted. */
  keep(votes: VoteFile): void {
    this.#votes = votes;
    this.#replaceFile = null;
    const { hardState, quarantine } = votes.state;
    this.#quarantine = quarantine;
    if (isNewer(hardState, this.#hardState)) this.#hardState = hardState;
  }

  /** Starts in quarantine without a vote file. `replaceFile` makes one, as soon as anything changes. */
  keepLater(quarantine: string, replaceFile: () => void): void {
    this.#quarantine = quarantine;
    this.#replaceFile = replaceFile;
  }

  /** Sets term and vote. Throws RangeError if the term goes back. */
  setHardState(state: HardState): void {
    if (state.term < this.#hardState.term) {
      throw new RangeError(`the term cannot go back from ${this.#hardState.term} to ${state.term}`);
    }
    this.#hardState = state;
  }

  /** Sets why the node is in quarantine. Durable when this returns. */
  setQuarantine(reason: string | null, lastBlock: number | null): void {
    this.#quarantine = reason;
    this.store(lastBlock);
  }

  /** Called when the log is about to look whole although the lost entries have not been restored yet. */
  doubt(reason: string): void {
    if (this.#quarantine === null || this.#quarantine === LOSS_OF_PEERS || isLossOfVotes(this.#quarantine))
      this.#quarantine = reason;
    this.store(null);
  }

  /** Writes the whole state to the file. */
  store(lastBlock: number | null, closes = false): void {
    if (!closes) this.#replaceFile?.();
    const votes = this.#votes;
    if (votes === null) return;
    const [stored, term] = [votes.state.hardState.term, this.#hardState.term];
    invariant(term >= stored, 'TERM_REGRESSED', 'the vote file would go back from term % to %', stored, term);
    const reached = lastBlock ?? votes.state.lastBlock;
    const staysClosed = lastBlock === null && this.#quarantine === null && votes.state.isClosed === true;
    const closed = closes || staysClosed ? { isClosed: true } : {};
    votes.store({ hardState: this.#hardState, lastBlock: reached, quarantine: this.#quarantine, ...closed });
  }

  /**
   * Called after each sync of the log, so that term and vote are in the file no later than the entries that follow
   * them.
   */
  synced(lastBlock: number | null): void {
    this.#replaceFile?.();
    const votes = this.#votes;
    if (votes === null) return;
    const { term, vote } = votes.state.hardState;
    if (term !== this.#hardState.term || vote !== this.#hardState.vote) this.store(lastBlock);
  }

  /**
   * Records that everything up to `lastBlock` is durable. If the log is cut short at rest, the next start then notices
   * that it was once longer.
   */
  noteReach(lastBlock: number, end: LogEnd): void {
    this.#votes?.noteReach(lastBlock, end);
  }
}

/** Whether `a` is newer than `b`. */
function isNewer(a: HardState, b: HardState): boolean {
  return a.term > b.term || (a.term === b.term && b.vote === 0 && a.vote !== 0);
}
