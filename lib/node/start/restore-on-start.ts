import { CordwoodError } from '../../../protocol/errors.ts';
import type { LogStore, PagedSnapshotStore, SnapshotStore } from '../../log/log-store.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { NodeOptions } from '../0-base/options/node-options.ts';
import { readNewest } from '../3-apply-writes/snapshots/snapshot-content.ts';

/** Gives a starting node the state of its newest snapshot, if possible while its log is still being read. */
export class RestoreOnStart {
  readonly state: ReplicatedState;
  /** How long loading the snapshot took. */
  tookMs = 0;
  readonly #runtime: Runtime;
  #touched = false;
  readonly #onProgress: NonNullable<NodeOptions['onProgress']>;
  #running: Promise<void> | null = null;
  #logBytes = 0;
  #restoredBytes = 0;
  #totalBytes = 0;

  constructor(state: ReplicatedState, runtime: Runtime, onProgress: NodeOptions['onProgress']) {
    this.state = state;
    this.#runtime = runtime;
    this.#onProgress = onProgress ?? (() => undefined);
  }

  /** Whether the machine may have been given a state. */
  get touched(): boolean {
    return this.#touched;
  }

  /** Called with the progress of reading the log. */
  readonly readLog: NonNullable<NodeOptions['onProgress']> = ({ doneBytes, totalBytes }) => {
    this.#logBytes = doneBytes;
    this.#totalBytes = totalBytes;
    this.#report();
  };

  /** Called when the snapshots are known. */
  begin(snapshots: PagedSnapshotStore): void {
    if (this.#running !== null) return;
    const { pager } = this.state;
    if (pager.isConnected) snapshots.pinWith((numbers) => pager.pin(numbers));
    this.#running = this.#restore(snapshots);
    // `end` reports a failure to its caller. If the log cannot be opened, `end` is never called.
    this.#running.catch(() => undefined);
  }

  /** Resolves when the state is that of the newest snapshot. Called when the log is open. */
  async end({ recovery, snapshots, stats }: LogStore): Promise<void> {
    this.begin(snapshots);
    snapshots.pinUntilNext(recovery.doubtfulPages ?? []);
    this.state.pager.files?.skipNumbers(recovery.lastMissingPage ?? 0);
    // Both have been read once by now, to check them for damage.
    this.#logBytes = stats.logBytes + stats.snapshotBytes;
    this.#totalBytes = this.#logBytes + stats.snapshotBytes;
    await this.#running;
  }

  async #restore(snapshots: SnapshotStore): Promise<void> {
    if (snapshots.latest === null) return;
    this.#touched = true;
    const startedMs = this.#runtime.now();
    const index = await readNewest(snapshots, this.#runtime, (pieces, { pages = [] }) =>
      this.state.restoreWithPages(this.#watched(pieces), pages),
    );
    this.tookMs = this.#runtime.now() - startedMs;
    if (this.state.appliedIndex !== index) {
      const text = `the file is named for index ${index}, but holds the state at index ${this.state.appliedIndex}`;
      throw new CordwoodError('SNAPSHOT_DAMAGED', `snapshot: ${text}`);
    }
  }

  async *#watched(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      yield piece;
      this.#restoredBytes += piece.length;
      this.#report();
    }
  }

  #report(): void {
    if (this.#totalBytes === 0) return;
    const doneBytes = Math.min(this.#logBytes + this.#restoredBytes, this.#totalBytes);
    this.#onProgress({ doneBytes, totalBytes: this.#totalBytes });
  }
}
