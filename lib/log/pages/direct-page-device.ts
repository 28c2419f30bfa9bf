import {
  COPY_BYTES,
  type JobState,
  MAX_COPIES,
  type PageDevice,
  type PageJob,
  type PageRange,
} from '../../bytes/paging/page-device.ts';
import type { Disk } from '../disk/disk.ts';
import { attempt, diskError } from '../disk/disk-error.ts';
import { absenceOf, PageDirectory, pageFilesIn, RETRY_MS } from './page-directory.ts';

const MAX_WAITS = 3;

/** Calls `run` when the disk has dealt with `bytes`, and a further `afterMs` have passed. */
type Schedule = (bytes: number, run: () => void, afterMs: number) => void;

/**
 * Page files without a thread, for the simulator. A job is executed when `schedule` says so, or when it is
 * waited for.
 */
export class DirectPageDevice implements PageDevice {
  readonly lastFile: number;
  readonly slowReadMs: number = 0;
  readonly waitedMs: number = 0;
  readonly newSeed: () => number;
  readonly absenceOf: PageDevice['absenceOf'];
  readonly #directory: PageDirectory;
  readonly #schedule: Schedule;
  #job: PageJob | null = null;
  #waits = 0;
  #outcome: JobState | Error = 'done';

  constructor(disk: Disk, dataPath: string, schedule: Schedule, newSeed: () => number) {
    this.lastFile = Math.max(0, ...pageFilesIn(disk, dataPath));
    this.newSeed = newSeed;
    this.absenceOf = (range) => absenceOf(disk, dataPath, range);
    this.#directory = new PageDirectory(disk, dataPath);
    this.#schedule = schedule;
  }

  get lackedDescriptor(): boolean {
    return this.#directory.lackedDescriptor;
  }

  open(): Promise<void> {
    return Promise.resolve();
  }

  start(given: PageJob, onEnd: () => void): void {
    const { bytes } = given;
    const job = { ...given, bytes: bytes && new Uint8Array(bytes) };
    this.#job = job;
    this.#waits = 0;
    this.#outcome = 'running';
    const run = (): void => {
      if (this.#job === job) this.#perform(job);
      if (this.#job === job) this.#schedule(0, run, RETRY_MS);
      else onEnd();
    };
    this.#schedule(bytes?.length ?? 0, run, 0);
  }

  state(wait: boolean): JobState {
    // Limit the attempts: no time passes during a simulated wait, so more would only use up the retries that
    // are meant to outlast a fault.
    if (wait && this.#job !== null && this.#waits++ < MAX_WAITS) this.#perform(this.#job);
    if (typeof this.#outcome !== 'string') throw this.#outcome;
    return this.#outcome;
  }

  read(file: number, position: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    try {
      return bytes.subarray(0, this.#directory.read(file, position, bytes, length));
    } catch (error) {
      throw diskError(error);
    }
  }

  readCopies(file: number, position: number): Uint8Array {
    const bytes = new Uint8Array(MAX_COPIES * COPY_BYTES);
    return bytes.subarray(0, this.#directory.readCopies(file, position, bytes));
  }

  readMany(ranges: readonly PageRange[]): Uint8Array[] {
    return ranges.map(({ file, position, length }) => this.read(file, position, length));
  }

  readLater(ranges: readonly PageRange[]): Promise<Uint8Array[]> {
    const read = (): Uint8Array[] =>
      attempt(() => this.readMany(ranges)) ?? ranges.map(() => new Uint8Array(0));
    return new Promise((resolve) => this.#schedule(0, () => resolve(read()), 0));
  }

  #perform(job: PageJob): void {
    try {
      this.#directory.removeLeftovers();
      this.#outcome = this.#directory.perform(job);
    } catch (error) {
      this.#outcome = diskError(error);
    }
    if (this.#outcome !== 'running') this.#job = null;
  }
}
