import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, statfsSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { isDiskFull } from '../../../lib/log/disk/disk-error.ts';
import type { TestCluster } from '../../support/cluster/test-cluster.ts';
import type { TestNode } from '../../support/cluster/test-node.ts';

/** What a data type adds to `npm run chaos:disk-full`. It gets two of the nodes, and leaves all disks with room. */
export type FullDiskStory = (
  disks: SmallDisks,
  cluster: TestCluster,
  first: TestNode,
  second: TestNode,
) => Promise<void>;

const BALLAST = 'ballast';

/** A file system of its own for each node, small enough to be filled to the brim. Needs the right to mount. */
export class SmallDisks {
  readonly #base: string;
  readonly #count: number;

  /** Throws where mounting is not permitted. */
  constructor(count: number, mebibytes: number) {
    this.#count = count;
    this.#base = mkdtempSync(path.join(tmpdir(), 'cordwood-disks-'));
    for (let id = 1; id <= count; id++) {
      mkdirSync(this.#path(id));
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'tmpfs', this.#path(id)], {
        stdio: ['ignore', 'ignore', 'pipe'],
      });
    }
  }

  /** Lets node N of a cluster find its data on disk N. */
  link(dir: string): void {
    for (let id = 1; id <= this.#count; id++) symlinkSync(this.#path(id), path.join(dir, String(id)));
  }

  /** Fills a disk with something that is not the node's until only so many bytes are free. */
  fill(id: number, leaveBytes: number): void {
    this.empty(id);
    this.topUp(id, leaveBytes);
  }

  /** Takes the space that the node has released since. */
  topUp(id: number, leaveBytes = 0): void {
    const bytes = Math.max(0, this.freeBytes(id) - leaveBytes);
    try {
      appendFileSync(path.join(this.#path(id), BALLAST), Buffer.alloc(bytes, 1));
    } catch (error) {
      // The node may have written meanwhile.
      if (!isDiskFull(error)) throw error;
    }
  }

  /** Takes that away again. */
  empty(id: number): void {
    rmSync(path.join(this.#path(id), BALLAST), { force: true });
  }

  freeBytes(id: number): number {
    const { bavail, bsize } = statfsSync(this.#path(id));
    return bavail * bsize;
  }

  close(): void {
    for (let id = 1; id <= this.#count; id++) {
      try {
        execFileSync('umount', [this.#path(id)], { stdio: 'ignore' });
      } catch {
        // It was never mounted.
      }
    }
    rmSync(this.#base, { recursive: true, force: true });
  }

  #path(id: number): string {
    return path.join(this.#base, String(id));
  }
}
