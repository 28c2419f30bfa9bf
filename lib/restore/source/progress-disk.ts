import { readdirSync, statSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { LOG_DIRECTORY, PAGE_DIRECTORY, SNAPSHOT_DIRECTORY } from '../../log/directory-layout.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { NodeDisk } from '../../log/disk/node-disk.ts';
import { oneLine } from '../../util/text.ts';

/** A step that takes no longer than this is not reported. */
const QUIET_MS = 2_000;
/** Interval between two reports on a terminal, and between two lines elsewhere. */
const TERMINAL_MS = 200;
const LINE_MS = 10_000;
const MIB = 1 << 20;

/** Says on stderr how far a long step has come. It needs no timer, because such steps do not yield. */
export class StepProgress {
  readonly #what: string;
  readonly #totalBytes: number | null;
  readonly #stream: Pick<NodeJS.WriteStream, 'isTTY' | 'write'>;
  #doneBytes = 0;
  #nextMs: number = performance.now() + QUIET_MS;
  #isShown = false;

  /** `totalBytes` may be an estimate, or null if there is none. */
  constructor(
    what: string,
    totalBytes: number | null,
    stream: Pick<NodeJS.WriteStream, 'isTTY' | 'write'> = process.stderr,
  ) {
    this.#what = oneLine(what);
    this.#totalBytes = totalBytes;
    this.#stream = stream;
  }

  add(bytes: number, nowMs: number = performance.now()): void {
    this.#doneBytes += bytes;
    if (nowMs < this.#nextMs) return;
    const { isTTY } = this.#stream;
    this.#nextMs = nowMs + (isTTY ? TERMINAL_MS : LINE_MS);
    const amount =
      this.#totalBytes === null
        ? `${Math.floor(this.#doneBytes / MIB)} MiB`
        : `${Math.min(99, Math.floor((100 * this.#doneBytes) / this.#totalBytes))} %`;
    this.#stream.write(isTTY ? `\r${this.#what}: ${amount}\x1b[K` : `${this.#what}: ${amount}\n`);
    this.#isShown = isTTY;
  }

  /** Clears the line on a terminal. */
  end(): void {
    if (this.#isShown) this.#stream.write('\r\x1b[K');
    this.#isShown = false;
  }
}

/** A disk that reports how much has been read during a step. Whatever is written is read back, so that counts, too. */
export class ProgressDisk extends NodeDisk {
  #progress: StepProgress | null = null;

  /** Runs `step`, which is expected to read `totalBytes`. */
  async during<T>(what: string, totalBytes: number, step: () => T | Promise<T>): Promise<T> {
    this.#progress = new StepProgress(what, totalBytes);
    try {
      return await step();
    } finally {
      this.#progress.end();
      this.#progress = null;
    }
  }

  /** Counts bytes that the step has got elsewhere. */
  add(bytes: number): void {
    this.#progress?.add(bytes);
  }

  override read(fd: number, into: Uint8Array, offset: number, length: number, position: number): number {
    const bytes = super.read(fd, into, offset, length, position);
    this.#progress?.add(bytes);
    return bytes;
  }
}

/** Returns how much `inspectDirectory` reads: the page files and snapshots once, and the log twice. */
export function inspectedBytes(directory: string): number {
  const bytesIn = (folder: string): number => {
    const names = attempt(() => readdirSync(`${directory}/${folder}`)) ?? [];
    return names.reduce(
      (sum, name) => sum + (attempt(() => statSync(`${directory}/${folder}/${name}`).size) ?? 0),
      0,
    );
  };
  return bytesIn(PAGE_DIRECTORY) + bytesIn(SNAPSHOT_DIRECTORY) + 2 * bytesIn(LOG_DIRECTORY);
}
