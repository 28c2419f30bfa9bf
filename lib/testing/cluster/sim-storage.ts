import type { Random } from '../../core/random.ts';
import type { NodeId } from '../../core/types.ts';
import type { Disk } from '../../log/disk/disk.ts';
import type { DirectStep } from '../../log/engine/direct-log-store.ts';
import { recoverLog } from '../../log/recovery/log-recovery.ts';
import { MemoryDisk } from '../../log/disk/memory-disk.ts';
import { PeerFile } from '../../log/directory/peer-file.ts';
import { below } from '../scenario.ts';
import { attempt, systemError } from '../../log/disk/disk-error.ts';
import { LOG_DIRECTORY, PAGE_DIRECTORY, SNAPSHOT_DIRECTORY } from '../../log/directory-layout.ts';
import { inspectSnapshots } from '../../log/snapshots/snapshot-files.ts';

/** How a disk call can fail: with an error, after a few bytes only, or by a power failure halfway through. */
export type DiskFault = 'EIO' | 'ENOSPC' | 'short' | 'power';

/** Ways in which bytes at rest can change. */
export type Rot = 'flip' | 'zeros' | 'misdirected';

/** The data directory of every simulated node; each has a disk of its own. */
export const DATA_PATH = 'data';
const SECTOR_BYTES = 512;

/** Where to damage a file, and where the damage must end. */
interface Place {
  readonly path: string;
  readonly offset: number;
  readonly endOffset: number;
}

/** The disk of one simulated host and its faults. All faults are drawn from `random`. */
export class SimStorage {
  /** The content of the disk, for checks from outside. Processes use the disk that `powerOn` returns. */
  disk!: MemoryDisk;
  /** Holds the digests of the answers. Faults do not reach it, so that it does not shift those of older seeds. */
  answers: MemoryDisk = new MemoryDisk();
  /** Number of data directories so far: each `wipe` begins another one. */
  generation = 0;
  /**
   * An error was injected since the last start, so the node may stop itself and report it. Also set for as
   * long as the disk is full.
   */
  faulty = false;
  /** Bytes at rest were changed since all data was last found undamaged, or the directory was wiped. */
  tainted = false;
  /** How often bytes were changed at rest. */
  damages = 0;
  /** @internal The step of a log store that is making calls on the disk; null if other code is. */
  step: DirectStep | null = null;
  #full = false;
  #random: Random;
  #onPowerLoss: () => void;
  /** The disk of the process that is running. */
  #lent: Disk | null = null;
  #callsToFault = Infinity;
  #fault: DiskFault = 'EIO';

  constructor(random: Random, onPowerLoss: () => void) {
    this.#random = random;
    this.#onPowerLoss = onPowerLoss;
    this.#renew();
  }

  /** Makes the `calls`-th call from now fail with `fault`. With `Infinity`, no call fails. */
  failAfter(calls: number, fault: DiskFault): void {
    this.#callsToFault = calls;
    this.#fault = fault;
    if (fault === 'EIO' || fault === 'ENOSPC') this.faulty = true;
  }

  /** Called when a process starts on this host; cancels faults planned for the last one. Returns its disk. */
  powerOn(): Disk {
    this.#callsToFault = Infinity;
    this.faulty = this.#full;
    const { disk } = this;
    // Once the process has ended, its remaining code can no longer change the disk. The kernel has closed its files.
    const lent: Disk = new Proxy(disk, {
      get: (_, call: keyof Disk) => {
        if (this.#lent === lent || call === 'exists' || call === 'space') return disk[call].bind(disk);
        if (call === 'close') return () => undefined;
        throw systemError('EIO', 'EIO: the process has ended');
      },
    });
    return (this.#lent = lent);
  }

  /** Cuts the power: each write that was not synced is kept, lost or torn. */
  losePower(): void {
    this.#lent = null;
    this.disk.crash((limit) => below(this.#random, limit));
  }

  /** Ends the process only; the host keeps running. */
  kill(): void {
    this.#lent = null;
    this.disk.kill();
  }

  /** Fills the disk with other data except for `freeBytes`, until `empty` is called. */
  fill(freeBytes: number): void {
    const { totalBytes, freeBytes: free } = this.disk.space();
    this.disk.capacityBytes = totalBytes - free + freeBytes;
    this.#full = true;
    this.faulty = true;
  }

  empty(): void {
    if (!this.#full) return;
    this.disk.capacityBytes = 2 ** 40;
    this.#full = false;
  }

  /** Removes everything, so that the next start finds an empty disk. The process must be down. */
  wipe(): void {
    this.answers = new MemoryDisk();
    this.tainted = true;
    this.#full = false;
    this.#renew();
  }

  /** Whether this host would still recognise the data directory of node `id`, even after a crash. */
  hasMet(id: NodeId): boolean {
    return typeof attempt(() => new PeerFile(this.#afterCrash(), DATA_PATH).incarnationOf(id)) === 'string';
  }

  /**
   * Damages one sector of the data at rest: changes a byte, clears the sector, or overwrites it with another one.
   * Spares the last block of the log: if exactly that block is damaged before anything is written after it, the result
   * cannot be distinguished from an unfinished write (docs/internals/testing.md, "What is not tolerated"). Returns a
   * description of the damage; empty if there is nothing to damage.
   */
  damage(rot: Rot): string {
    const page = this.#choosePage();
    const place = page ?? this.#choosePlace();
    if (place === null) return '';
    const { path, offset } = place;
    const { disk } = this;
    const from = offset - (offset % SECTOR_BYTES);
    if (rot === 'flip') {
      disk.corrupt(path, offset, 1 << below(this.#random, 8));
    } else {
      const old = disk.content(path);
      const source = rot === 'zeros' ? null : this.#anySector();
      const end = Math.min(old.length, from + SECTOR_BYTES, place.endOffset);
      for (let at = from; at < end; at++) {
        const byte = source?.[at - from] ?? 0;
        if (byte !== old[at]) disk.corrupt(path, at, byte ^ old[at]!);
      }
    }
    this.tainted = true;
    this.damages++;
    // A node that is alone stops, even if a restart is all that it needs.
    if (page !== null) this.faulty = true;
    return `${rot} in ${path} at ${offset}`;
  }

  /** Whether a snapshot names a damaged page file. A start does not notice that. */
  hasDamagedPages(): boolean {
    if (!this.disk.exists(`${DATA_PATH}/${PAGE_DIRECTORY}`)) return false;
    const reports = inspectSnapshots(this.disk.fork(), `${DATA_PATH}/${SNAPSHOT_DIRECTORY}`, 0);
    return reports.some(({ problem }) => problem !== null);
  }

  /** Chooses a place in a page file, half of the time if there are any. */
  #choosePage(): Place | null {
    const files = this.disk.files().filter((path) => path.startsWith(`${DATA_PATH}/${PAGE_DIRECTORY}/`));
    if (files.length === 0 || this.#random.next() < 0.5) return null;
    const path = files[below(this.#random, files.length)]!;
    const endOffset = this.disk.content(path).length;
    return endOffset === 0 ? null : { path, offset: below(this.#random, endOffset), endOffset };
  }

  #choosePlace(): Place | null {
    const view = this.#afterCrash();
    const log = attempt(() => recoverLog(view, `${DATA_PATH}/${LOG_DIRECTORY}`, 0));
    if (log === null || log.damage !== null) return null;
    const tail = { path: log.image.current.path, offset: log.lastBlockOffset };
    const files = view.files().filter((path) => this.disk.exists(path));
    const path = files[below(this.#random, files.length)];
    if (path === undefined) return null;
    // If directory entries are not durable yet, an older segment may come back at the end of the log.
    const isSegment = path.startsWith(`${DATA_PATH}/${LOG_DIRECTORY}/`);
    if (isSegment && path > tail.path) return null;
    const length = Math.min(view.content(path).length, this.disk.content(path).length);
    const endOffset = path === tail.path ? Math.min(tail.offset, length) : length;
    if (endOffset === 0) return null;
    // The beginnings of files matter most, because they hold the headers and the oldest data.
    const share = this.#random.next() < 0.5 ? this.#random.next() : this.#random.next() ** 4;
    return { path, offset: Math.floor(share * endOffset), endOffset };
  }

  #anySector(): Uint8Array | null {
    const files = this.disk.files();
    const path = files[below(this.#random, files.length)];
    if (path === undefined) return null;
    const bytes = this.disk.content(path);
    const sectors = Math.max(1, Math.floor(bytes.length / SECTOR_BYTES));
    const at = below(this.#random, sectors) * SECTOR_BYTES;
    return bytes.subarray(at, at + SECTOR_BYTES);
  }

  /** The state of the disk that is certain after a crash. */
  #afterCrash(): MemoryDisk {
    const copy = this.disk.fork();
    copy.crash(() => 0);
    return copy;
  }

  #renew(): void {
    this.generation++;
    this.disk = new MemoryDisk();
    this.disk.onCall = () => this.#called();
  }

  #called(): number | undefined {
    if (--this.#callsToFault > 0) return undefined;
    this.#callsToFault = Infinity;
    if (this.#fault === 'short') return 1 + below(this.#random, 64);
    if (this.#fault === 'power') {
      this.#onPowerLoss();
      throw systemError('EIO', 'EIO: the power is gone');
    }
    throw systemError(this.#fault, `${this.#fault}: the simulated disk`);
  }
}
