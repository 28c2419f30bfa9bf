import type { JobState, PageDevice, PageJob, PageRange } from '../../bytes/paging/page-device.ts';
import type { Disk } from '../disk/disk.ts';
import { diskError } from '../disk/disk-error.ts';
import { PageDirectory, pageFilesIn } from './page-directory.ts';

/** Page files without a thread, for the simulator. A job is carried out when `schedule` says so, or when it is waited for. */
export class DirectPageDevice implements PageDevice {
  readonly lastFile: number;
  readonly slowReadMs: number = 0;
  readonly newSeed: () => number;
  readonly #directory: PageDirectory;
  readonly #schedule: (bytes: number, run: () => void) => void;
  #job: PageJob | null = null;
  #outcome: JobState | Error = 'done';

  constructor(
    disk: Disk,
    dataPath: string,
    schedule: (bytes: number, run: () => void) => void,
    newSeed: () => number,
  ) {
    this.lastFile = Math.max(0, ...pageFilesIn(disk, dataPath));
    this.newSeed = newSeed;
    this.#directory = new PageDirectory(disk, dataPath);
    this.#schedule = schedule;
  }

  open(): Promise<void> {
    return Promise.resolve();
  }

  start({ file, position, bytes }: PageJob, onEnd: () => void): void {
    const job = { file, position, bytes: bytes && new Uint8Array(bytes) };
    this.#job = job;
    this.#outcome = 'running';
    this.#schedule(bytes?.length ?? 0, () => {
      if (this.#job === job) this.#perform(job);
      onEnd();
    });
  }

  state(wait: boolean): JobState {
    if (wait && this.#job !== null) this.#perform(this.#job);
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

  readMany(ranges: readonly PageRange[]): Uint8Array[] {
    return ranges.map(({ file, position, length }) => this.read(file, position, length));
  }

  #perform(job: PageJob): void {
    this.#job = null;
    try {
      this.#outcome = this.#directory.perform(job) ? 'done' : 'full';
    } catch (error) {
      this.#outcome = diskError(error);
    }
  }
}
