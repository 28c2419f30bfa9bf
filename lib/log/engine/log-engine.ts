import { randomFillSync } from 'node:crypto';
import { posix } from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { HardState, Index, Term } from '../../core/types.ts';
import { diskError, unlessDeleted } from '../disk/disk-error.ts';
import { type Disk, type DiskSpace, readAt, untilRoom, withFile, writeFully } from '../disk/disk.ts';
import { readEntries } from '../segments/log-reader.ts';
import { findLog, type RecoveredLog } from '../recovery/log-recovery.ts';
import { LogImage } from '../segments/log-image.ts';
import { NodeState, VoteFile } from '../recovery/vote-file.ts';
import type { LogDamage, LogSizes, LogSlice, LogWrite, SegmentStats } from '../log-store.ts';
import { SegmentWriter } from '../segments/segment-writer.ts';
import { Preallocation, Reserve } from './preallocation.ts';
import { LogTail } from './log-tail.ts';
import { segmentsIn } from '../segments/segment-reader.ts';

export interface EngineOptions {
  readonly sizes: LogSizes;
  /** The checksum stored in every segment, see `ownerOf`. */
  readonly owner: number;
  /** Fills `bytes` with random numbers; the simulator passes its own, so that it can repeat a run. */
  readonly random?: (bytes: Uint8Array) => void;
  /** Waits a while for space on a full disk; false: there is no point in waiting any longer. Absent: never waits. */
  readonly waitForRoom?: () => boolean;
  readonly isJournal?: boolean | undefined;
}

/**
 * The segmented log, synchronous and single-threaded. The log thread runs it in production, the simulator runs it in
 * place. `write` puts blocks into the file, `sync` makes them durable; between the two, a crash may lose them. After
 * the first error, every call throws that error.
 */
export class LogEngine {
  readonly image: LogImage;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #owner: number;
  readonly #writer: SegmentWriter;
  readonly #preallocation: Preallocation;
  readonly #state: NodeState;
  readonly #tail: LogTail;
  #damage: LogDamage | null;
  #failure: Error | null = null;
  /** Segments that are no longer part of the log and still have to be removed. */
  #obsolete: string[];
  /** The number of the segment with which the last vacuum began. */
  #firstFresh = 0;

  /** Creates the first segment of a new directory. Only then does the log exist. */
  static format(disk: Disk, directory: string, options: EngineOptions): void {
    disk.mkdir(directory);
    for (const name of disk.readdir(directory)) disk.unlink(`${directory}/${name}`);
    const engine = new LogEngine(disk, directory, options, null);
    engine.#tail.roll({ index: 0, term: 0 }, true, null);
    engine.close();
  }

  /**
   * Recovers and opens the log; creates it if there is none and `create` is set. For a damaged log, `repair` is called:
   * it returns the log without the segments that are not needed, or null if the rest is damaged too. `shortcut` may
   * return such a log before all of it is read.
   */
  static recover(
    disk: Disk,
    directory: string,
    options: EngineOptions,
    create: boolean,
    repair: (damaged: RecoveredLog) => RecoveredLog | null = () => null,
    shortcut: () => RecoveredLog | null = () => null,
  ): { engine: LogEngine; recovered: RecoveredLog } {
    if (create && (!disk.exists(directory) || segmentsIn(disk, directory).length === 0)) {
      LogEngine.format(disk, directory, options);
    }
    disk.mkdir(directory);
    const found = shortcut() ?? findLog(disk, directory, options.owner);
    const recovered = found.damage === null ? found : (repair(found) ?? found);
    if (recovered.damage === null) rewriteLastBlock(disk, directory, recovered);
    return { engine: new LogEngine(disk, directory, options, recovered), recovered };
  }

  private constructor(disk: Disk, directory: string, options: EngineOptions, recovered: RecoveredLog | null) {
    this.#disk = disk;
    this.#directory = directory;
    this.#owner = options.owner;
    this.#writer = new SegmentWriter(disk, directory, options.sizes.fillBytes, () =>
      this.#preallocation.make(),
    );
    this.#preallocation = new Preallocation(
      disk,
      directory,
      options.sizes,
      options.waitForRoom,
      options.isJournal,
    );
    this.image = recovered?.image ?? new LogImage();
    this.#state = new NodeState(recovered?.hardState ?? { term: 0, vote: 0 });
    this.#tail = new LogTail(
      {
        directory,
        owner: options.owner,
        random: options.random ?? randomFillSync,
        image: this.image,
        writer: this.#writer,
        preallocation: this.#preallocation,
        state: this.#state,
      },
      recovered,
    );
    this.#damage = recovered?.damage ?? null;
    this.#obsolete = [...(recovered?.obsolete ?? [])];
    this.#removeObsolete();
  }

  get hardState(): HardState {
    return this.#state.hardState;
  }

  /** If set, nothing can be added until the log has been reset after a snapshot. */
  get damage(): LogDamage | null {
    return this.#damage;
  }

  /** Stops all additions to this log, because a comparison with other files has shown that it lacks something. */
  markDamaged(damage: LogDamage): void {
    this.#damage ??= damage;
  }

  /** Continues with the log that a repair has put in the place of the damaged one. */
  adopt(repaired: RecoveredLog): void {
    this.#run(() => {
      Object.assign(this.image, repaired.image);
      this.#tail.continueAfter(repaired);
      this.#damage = null;
      this.#obsolete = [...repaired.obsolete];
      this.#noteReach();
      this.#state.store(this.lastBlock);
      this.#removeObsolete();
    });
  }

  /** What was lost and has not been fetched again, according to the vote file; null: nothing. */
  get quarantine(): string | null {
    return this.#state.quarantine;
  }

  get votes(): VoteFile | null {
    return this.#state.votes;
  }

  /** Number of the last block written. */
  get lastBlock(): number {
    return this.#tail.lastBlock;
  }

  /** From now on, term and vote are also written to `votes`; if that file is newer, its state is adopted. */
  keepVotes(votes: VoteFile): void {
    if (this.#damage !== null) this.#tail.skipTo(votes.state.lastBlock);
    this.#state.keep(votes);
    votes.makeRoom = () => this.#preallocation.make();
    this.#run(() => votes.settle(this.#damage === null));
  }

  /** See `NodeState.keepLater`. */
  keepVotesLater(quarantine: string): void {
    this.#state.keepLater(quarantine, () => {
      const state = { hardState: this.hardState, lastBlock: this.lastBlock, quarantine: this.quarantine };
      this.keepVotes(VoteFile.create(this.#disk, posix.dirname(this.#directory), this.#owner, state));
    });
  }

  /** Sets why the node is in quarantine; null: it is not, or no longer. Durable when this returns. */
  setQuarantine(reason: string | null): void {
    this.#run(() => this.#state.setQuarantine(reason, this.#wholeUpTo()));
  }

  /** Number of segments, and their size including spares. */
  get stats(): SegmentStats {
    const { segments } = this.image;
    return {
      segments: segments.length,
      logBytes: segments.reduce((sum, s) => sum + s.fileBytes, this.#preallocation.bytes),
    };
  }

  /** The same number as in `stats`, which is too expensive to compute for each write. */
  get segments(): number {
    return this.image.segments.length;
  }

  /**
   * Checks the vote file on disk, reading with the caller's `disk`. If a copy has rotted, writes the file again and
   * calls `found`.
   */
  checkVotes(disk: Disk, found: (reason: string, file: string) => void): void {
    const { votes } = this.#state;
    if (votes === null || this.#failure !== null) return;
    const reason = votes.check(disk);
    if (reason === null) return;
    found(reason, votes.path);
    this.#run(() => votes.store(votes.state));
  }

  /** Writes to the log, in order, as one block if they fit. Durable after `sync`. */
  write(writes: readonly LogWrite[]): void {
    this.#run(() => {
      this.#writer.datasync();
      for (const write of writes) {
        if (write.resetTo !== null) {
          this.#tail.flush();
          this.#reset(write, write.resetTo);
        } else {
          this.#add(write);
        }
      }
      this.#tail.flush();
    });
  }

  /** Makes everything written so far durable, and calls `onDurable` as soon as it is. */
  sync(onDurable?: () => void): void {
    this.#run(() => {
      this.#writer.datasync();
      this.#state.synced(this.#wholeUpTo());
    });
    onDurable?.();
    // Record how far the log reaches. Otherwise an acknowledged block that is corrupted after a kill would be
    // mistaken for a torn write. No ack waits for this.
    this.#run(() => this.#noteReach());
  }

  read(from: Index, to: Index, maxBytes: number, into: Uint8Array | null = null): LogSlice {
    if (this.#failure !== null) throw this.#failure;
    return readEntries(this.#disk, this.image, from, to, maxBytes, into);
  }

  /**
   * Removes the oldest segment if it has no entries after `through`. Returns false if there is nothing to remove, or no
   * space to record the removal; in that case, no other segment is removed either.
   */
  compact(through: Index): boolean {
    return this.#run(() => {
      const { segments, current, lastIndex } = this.image;
      if (this.#damage !== null) return false;
      if (!this.image.canDrop(Math.min(through, lastIndex))) {
        this.#preallocation.compacted(current);
        return false;
      }
      const mayKeep = segments[0]!.header.sequence >= this.#firstFresh;
      if (!this.#preallocation.recycle(segments[0]!, current, mayKeep)) return false;
      this.image.drop();
      return true;
    });
  }

  /** See `LogStore.vacuum`. It returns the refusal, because an error that is thrown ends the log. */
  vacuum(begins: boolean): Index | null | CordwoodError {
    return this.#run(() => {
      const { segments, lastIndex, lastTerm } = this.image;
      if (this.#damage !== null) return new CordwoodError('LOG_DAMAGED', "the node's log is being repaired");
      if (begins) {
        // A spare holds the entries of its last use, and so does the rest of a segment that was made of one.
        this.#preallocation.spares.giveUp();
        this.#preallocation.check();
        if (this.#preallocation.isScarce || this.#preallocation.spares.bytes > 0)
          return new CordwoodError('DISK_FULL', "the node's disk has no space for new log files");
        this.#tail.roll({ index: lastIndex, term: lastTerm }, false, null);
        this.#firstFresh = this.image.current.header.sequence;
      }
      const successors = segments.slice(1).filter(({ header }) => header.sequence <= this.#firstFresh);
      return successors.length === 0 ? null : Math.max(...successors.map(({ header }) => header.prevIndex));
    });
  }

  /** Free space on the disk; null: not known. If there is too little, releases what was prepared ahead. */
  checkSpace(neededBytes: number = this.#preallocation.neededBytes): DiskSpace | null {
    this.#preallocation.neededBytes = neededBytes;
    return this.#run(() => this.#preallocation.check());
  }

  /** See `Preallocation.checkAfter`. */
  checkSpaceAfter(writtenBytes: number): DiskSpace | null {
    return this.#run(() => this.#preallocation.checkAfter(writtenBytes));
  }

  /** Takes one short step to prepare files for future blocks. Returns false if everything is ready. */
  prepare(): boolean {
    return this.#run(() => {
      this.#noteReach();
      if (this.#damage !== null || this.#tail.rollsFirst) return false;
      return this.#preallocation.prepare(this.image.current, this.#writer);
    });
  }

  /**
   * Called when `damage` was found at rest. Returns it with the entry that a snapshot must hold so that the damaged
   * segment can be removed. A segment that is still written to ends here. Otherwise no snapshot could ever make it
   * removable, and everything acknowledged from now on would be lost with it, because the next start reads nothing
   * after the damage.
   */
  leave(damage: LogDamage): LogDamage {
    const { segments, lastIndex, lastTerm } = this.image;
    const at = segments.findIndex(({ path }) => path === damage.file);
    if (at < 0 || this.#damage !== null) return damage;
    const next = segments[at + 1];
    if (next !== undefined) return { ...damage, coveredBy: next.header.prevIndex };
    try {
      this.#run(() => {
        this.#preallocation.check();
        // On a full disk, a new file would have to wait for space, and so would votes that still fit into the old one.
        if (!this.#preallocation.isScarce || segments[at]!.isGone)
          this.#tail.roll({ index: lastIndex, term: lastTerm }, false, null);
      });
    } catch {
      // The next call on the log reports the error.
    }
    return this.image.current === segments[at] ? damage : { ...damage, coveredBy: lastIndex };
  }

  /** Marks the log as closed cleanly: everything before the mark was durable, so no part of it is a torn tail. */
  close(): void {
    if (this.#failure === null && this.#damage === null) {
      this.#run(() => {
        // Records how far the log reached, so that the next start notices if a block has gone missing meanwhile.
        this.#tail.seal();
        this.#noteReach();
        this.#state.store(this.#wholeUpTo(), true);
      });
    }
    this.#state.votes?.close();
    this.#writer.close();
  }

  /** An error ends the engine: only reading the disk again can show what it holds then. */
  #run<T>(action: () => T): T {
    if (this.#failure !== null) throw this.#failure;
    try {
      return action();
    } catch (error) {
      this.#failure = diskError(error);
      throw this.#failure;
    }
  }

  #add(write: LogWrite): void {
    if (this.#damage === null) this.#tail.add(write);
    // Terms can still change while the log is damaged. Until the log is reset, only the vote file contains them.
    else if (write.hardState !== null && write.records.length === 0 && this.#state.canStore)
      this.#state.setHardState(write.hardState);
    else throw new CordwoodError('LOG_DAMAGED', `${this.#damage.file}: ${this.#damage.reason}`);
  }

  /** Number of the last block; null if the log is damaged, because its end then proves nothing. */
  #wholeUpTo(): number | null {
    return this.#damage === null ? this.lastBlock : null;
  }

  #noteReach(): void {
    if (this.#damage === null && !this.#writer.dirty) this.#state.noteReach(this.lastBlock, this.image);
  }

  #reset(write: LogWrite, to: { readonly index: Index; readonly term: Term }): void {
    // Includes all segments in the directory, even those that recovery of a damaged log never read.
    unlessDeleted(() => (this.#obsolete = segmentsIn(this.#disk, this.#directory).map(({ path }) => path)));
    if (this.#damage !== null) {
      // Only a journal is reset without a vote file. If an unreadable one came back, it would describe the old log.
      if (!this.#state.canStore)
        this.keepVotes(VoteFile.create(this.#disk, posix.dirname(this.#directory), this.#owner));
      // From here on the log looks whole, but the lost entries have not been restored yet.
      this.#state.doubt(this.#damage.reason);
    }
    this.#damage = null;
    this.#tail.roll(to, true, write);
    this.#removeObsolete();
  }

  #removeObsolete(): void {
    if (this.#obsolete.length === 0) return;
    for (const path of this.#obsolete) unlessDeleted(() => this.#disk.unlink(path));
    unlessDeleted(() => this.#disk.syncDirectory(this.#directory));
    this.#obsolete = [];
  }
}

/**
 * Makes the recovered log durable. If only the process died, the last block and the last file names may exist only in
 * the kernel's memory; and if an fsync failed, the kernel may consider the block clean although the disk never took it.
 * So the block is written again. At most one block can be in doubt, because each is synced before the next is written.
 *
 * A copy-on-write file system needs space even for that, and a start cannot wait for space, so it releases the reserve.
 */
function rewriteLastBlock(disk: Disk, directory: string, recovered: RecoveredLog): void {
  const segment = recovered.image.current;
  const { lastBlockOffset } = recovered;
  withFile(disk, disk.open(segment.path, 'write'), (fd) => {
    const length = segment.writeOffset - lastBlockOffset;
    const bytes = readAt(disk, fd, lastBlockOffset, length);
    if (bytes.length < length)
      throw new CordwoodError('LOG_FAILED', `${segment.path} was truncated while it was being read`);
    untilRoom(
      () => writeFully(disk, fd, [bytes], lastBlockOffset),
      () => new Reserve(disk, directory, 0).release(),
    );
    disk.datasync(fd);
  });
  disk.syncDirectory(directory);
}
