import { CordwoodError } from '../../../protocol/errors.ts';
import { diskErrorCode, UNREADABLE } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogEngine } from './log-engine.ts';
import type { LogDamage } from '../log-store.ts';
import { SegmentReader } from '../segments/segment-reader.ts';
import type { Segment } from '../segments/log-image.ts';
import { SnapshotFileReader } from '../snapshots/snapshot-file.ts';
import { parseSnapshotName } from '../snapshots/snapshot-format.ts';

/** Size of one read: an append that arrives meanwhile waits for it. */
const PIECE_BYTES = 256 << 10;

/** A file that is being checked. */
interface Target {
  /** Checks the next piece. Returns false at the end of the file. Throws if something is wrong with it. */
  next(): boolean;
  close(): void;
}

/**
 * Repeatedly reads and checks all data at rest, piece by piece. So bit rot is found while other nodes can still help,
 * and not at the restart that needs the data. The host decides when a piece is due.
 *
 * The data may come from the kernel's memory instead of the disk; pages that the kernel has dropped (on a node that has
 * been up for long, most of them) are read from the disk.
 */
export class Scrubber {
  readonly #disk: Disk;
  readonly #engine: LogEngine;
  readonly #snapshots: string;
  readonly #found: (damage: LogDamage) => void;
  #queue: (() => Target | null)[] = [];
  #target: Target | null = null;
  /** Damage that has been reported already. */
  readonly #told = new Set<string>();
  #rounds = 0;

  constructor(disk: Disk, engine: LogEngine, snapshotDirectory: string, found: (damage: LogDamage) => void) {
    this.#disk = disk;
    this.#engine = engine;
    this.#snapshots = snapshotDirectory;
    this.#found = found;
  }

  /** How often all data has been read. */
  get rounds(): number {
    return this.#rounds;
  }

  /** Checks the next piece. Never throws: damage is reported to the callback. */
  step(): void {
    const target = this.#target ?? this.#begin();
    if (target === null) return;
    this.#target = target;
    try {
      if (target.next()) return;
    } catch (error) {
      // After any other error, the file has been removed meanwhile, or the disk has a problem that the next regular
      // access will report.
      if (error instanceof Rot) this.#tell(error.damage);
    }
    target.close();
    this.#target = null;
  }

  close(): void {
    this.#target?.close();
    this.#target = null;
    this.#queue = [];
  }

  #begin(): Target | null {
    if (this.#engine.damage !== null) return null;
    if (this.#queue.length === 0) {
      this.#rounds++;
      this.#queue = this.#plan();
    }
    while (this.#queue.length > 0) {
      try {
        const target = this.#queue.shift()!();
        if (target !== null) return target;
      } catch (error) {
        if (error instanceof Rot) this.#tell(error.damage);
      }
    }
    return null;
  }

  #plan(): (() => Target | null)[] {
    const plan: (() => Target | null)[] = this.#engine.image.segments.map(
      (segment) => () => this.#segment(segment),
    );
    for (const name of this.#snapshotNames()) plan.push(() => this.#snapshot(`${this.#snapshots}/${name}`));
    plan.push(() => {
      this.#engine.checkVotes(this.#disk, (reason, file) => this.#tell({ file, offset: 0, reason }));
      return null;
    });
    return plan;
  }

  /** If the directory cannot be listed now, it is checked in the next round. */
  #snapshotNames(): string[] {
    try {
      return this.#disk.readdir(this.#snapshots).filter((name) => parseSnapshotName(name) !== undefined);
    } catch {
      return [];
    }
  }

  #segment(segment: Segment): Target | null {
    const { image } = this.#engine;
    if (!image.segments.includes(segment)) return null;
    const { path, header } = segment;
    const reader = this.#reading(path, 0, () => new SegmentReader(this.#disk, path, PIECE_BYTES));
    let block = header.firstBlock;
    // Only up to the blocks written by now: the reader may hold bytes that later blocks overwrite.
    const successor = image.segments[image.segments.indexOf(segment) + 1];
    const until = successor?.header.firstBlock ?? this.#engine.lastBlock + 1;
    const next = (): boolean => {
      // The segment was compacted away meanwhile: the file may now hold anything.
      if (!image.segments.includes(segment)) return false;
      const end = reader.position + PIECE_BYTES;
      while (block < until && reader.position < end) {
        const { position } = reader;
        if (this.#reading(path, position, () => reader.next(block)) === null) {
          throw new Rot({
            file: path,
            offset: position,
            reason: `block ${block} no longer matches its checksum`,
          });
        }
        block++;
      }
      return block < until;
    };
    try {
      const found = this.#reading(path, 0, () => reader.readHeader());
      if (typeof found === 'string') throw new Rot({ file: path, offset: 0, reason: found });
    } catch (error) {
      reader.close();
      throw error;
    }
    return { next, close: () => reader.close() };
  }

  #snapshot(path: string): Target | null {
    if (!this.#reading(path, 0, () => this.#disk.exists(path))) return null;
    const reader = this.#reading(path, 0, () => new SnapshotFileReader(this.#disk, path));
    let offset = 0;
    return {
      next: () => {
        // The snapshot was removed meanwhile. Stop reading it, because its space is freed only when it is closed.
        if (!this.#reading(path, offset, () => this.#disk.exists(path))) return false;
        const length = this.#reading(path, offset, () => reader.read(offset, PIECE_BYTES).length);
        offset += length;
        return length > 0;
      },
      close: () => reader.close(),
    };
  }

  /** Runs a read; an error that means rot is thrown as `Rot`. */
  #reading<T>(file: string, offset: number, read: () => T): T {
    try {
      return read();
    } catch (error) {
      if (CordwoodError.is(error) && error.code === 'SNAPSHOT_DAMAGED') {
        throw new Rot({ file, offset, reason: error.message });
      }
      if (diskErrorCode(error) === 'EIO') {
        throw new Rot({ file, offset, reason: UNREADABLE });
      }
      throw error;
    }
  }

  #tell(found: LogDamage): void {
    const damage = this.#engine.leave(found);
    // Damage is reported again once its segment can be removed: at first there may have been no room for that.
    const key = `${damage.file} ${damage.offset} ${damage.coveredBy === undefined}`;
    if (this.#told.has(key)) return;
    this.#told.add(key);
    this.#found(damage);
  }
}

class Rot extends Error {
  readonly damage: LogDamage;

  constructor(damage: LogDamage) {
    super(damage.reason);
    this.damage = damage;
  }
}
