import type { PageFileSizes } from '../../../lib/bytes/paging/page-files.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectPageDevice } from '../../../lib/log/pages/direct-page-device.ts';

/** Small, so that files fill up and are cleaned within a test. */
export const SMALL_FILES: PageFileSizes = { blockBytes: 16 << 10, minFileBytes: 64 << 10 };

/** Page files on a disk in memory, whose jobs end when the test says so, or when the pager waits for them. */
export class PagedDisk {
  readonly disk: MemoryDisk = new MemoryDisk();
  readonly device: DirectPageDevice;
  readonly #jobs: (() => void)[] = [];

  #seeds = 0;

  constructor() {
    this.disk.mkdir('data');
    this.device = new DirectPageDevice(
      this.disk,
      'data',
      (_, run) => this.#jobs.push(run),
      () => (++this.#seeds << 20) >>> 0,
    );
  }

  get bytes(): number {
    return this.disk.files().reduce((sum, path) => sum + this.disk.content(path).length, 0);
  }

  /** Ends the jobs that have been started. Returns whether there were any. */
  endJobs(): boolean {
    const jobs = this.#jobs.splice(0);
    for (const run of jobs) run();
    return jobs.length > 0;
  }

  /** Lets a pager work until it has nothing left to do. */
  settle(pager: { work(): boolean }): void {
    while (pager.work() || this.endJobs());
  }

  /** Ends jobs as they are started, until `promise` settles. */
  async during<T>(promise: Promise<T>): Promise<T> {
    const timer = setInterval(() => this.endJobs(), 0);
    return promise.finally(() => clearInterval(timer));
  }
}
