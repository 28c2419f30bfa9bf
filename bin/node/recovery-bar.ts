import type { SingleBar } from 'cli-progress';
import type { RecoveryProgress } from '../../lib/log/log-store.ts';
import type { Logger } from '../../lib/util/logger.ts';

/** A recovery that takes no longer than this is not reported. */
const QUIET_MS = 1_000;
/** Interval between two lines if there is no terminal. */
const LINE_MS = 10_000;
const MIB = 1 << 20;

/** Shows how far a node has read its directory: as a bar on a terminal, otherwise as occasional lines in the log. */
export class RecoveryBar {
  readonly #logger: Pick<Logger, 'info'>;
  readonly #stream: NodeJS.WriteStream;
  #bar: SingleBar | null = null;
  #nextMs: number = performance.now() + QUIET_MS;

  constructor(logger: Pick<Logger, 'info'>, stream: NodeJS.WriteStream = process.stderr) {
    this.#logger = logger;
    this.#stream = stream;
  }

  update({ doneBytes, totalBytes }: RecoveryProgress): void {
    const [done, total] = [Math.floor(doneBytes / MIB), Math.ceil(totalBytes / MIB)];
    if (this.#bar !== null) this.#bar.update(done);
    if (performance.now() < this.#nextMs) return;
    this.#nextMs += LINE_MS;
    if (this.#stream.isTTY) {
      // If the package for the bar is missing, the node starts without it.
      if (this.#bar === null) this.#begin(total, done).catch(() => undefined);
    } else {
      const text = `reading the data directory: ${done} of ${total} MiB`;
      this.#logger.info({ percent: total === 0 ? 100 : Math.floor((100 * done) / total) }, text);
    }
  }

  /** Clears the bar, so that other output can use its line. Idempotent. */
  end(): void {
    this.#bar?.stop();
    this.#bar = null;
    this.#nextMs = Infinity;
  }

  /** The package is loaded only for a bar: it takes 15 ms, and most starts are over before. */
  async #begin(total: number, done: number): Promise<void> {
    const { SingleBar } = await import('cli-progress');
    if (this.#nextMs === Infinity || this.#bar !== null) return;
    this.#bar = new SingleBar({
      format: 'reading the data directory [{bar}] {percentage} %, {value} of {total} MiB',
      barsize: 30,
      stream: this.#stream,
      clearOnComplete: true,
      stopOnComplete: false,
      hideCursor: true,
    });
    this.#bar.start(total, done);
  }
}
