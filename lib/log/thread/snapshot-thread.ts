import { clearTimeout, setTimeout } from 'node:timers';
import { copyBytes, viewOf } from '../../../protocol/byte-writer.ts';
import { diskError, logClosed } from '../disk/disk-error.ts';
import { type OnSnapshotDamage, RemoteSnapshots, type SnapshotCall } from '../snapshots/remote-snapshots.ts';
import type { StoredSnapshot } from '../log-store.ts';
import {
  fromPortBytes,
  type FromSnapshotThread,
  PendingCalls,
  type PortBytes,
  type SnapshotThreadTask,
  type ToSnapshotThread,
} from './thread-messages.ts';
import { WorkerThread, canStartSnapshotsLater } from './worker-thread.ts';

/**
 * A thread uses fewer handles than this, so a handle from a thread that has died is unknown to the next one, and cannot
 * refer to another file there.
 */
const HANDLES_OF_A_THREAD: number = 2 ** 32;

/**
 * The snapshot thread as seen from the main thread. It starts with `warmUp` or with the first call, and ends when it has
 * been idle for a while. If it dies (of too little memory, say), its pending calls fail and its open files are lost; the
 * next call starts another thread.
 */
export class SnapshotThread {
  readonly store: RemoteSnapshots;
  readonly #idleMs: number;
  readonly #calls = new PendingCalls();
  #nextTask: Omit<SnapshotThreadTask, 'port'>;
  #thread: WorkerThread | null = null;
  /** Whether the thread had a writer or a reader when it last answered. */
  #hasOpenFiles = false;
  #idle: NodeJS.Timeout | undefined;
  /** Settles when the last thread that was idle has ended. */
  #ending: Promise<void> = Promise.resolve();
  #closed = false;
  /** Memory of content that has been written, reused for the next piece. */
  #spare: SharedArrayBuffer | null = null;

  /**
   * @param idleMs a thread without work ends after this, if another can start later: it takes 15 MB of memory. A start takes
   *   a tenth of a second of CPU from commits, so a busy node keeps it from one snapshot to the next
   */
  constructor(path: string, owner: number, onDamage: OnSnapshotDamage, idleMs: number = 60_000) {
    this.store = new RemoteSnapshots((call) => this.#call(call), onDamage);
    this.#idleMs = idleMs;
    this.#nextTask = { path, owner, firstHandle: 1 };
  }

  get isRunning(): boolean {
    return this.#thread !== null;
  }

  /** Starts the thread unless it runs, which takes a tenth of a second. Calls must wait until `recovered`. */
  warmUp(): void {
    if (this.#thread !== null) return;
    const task = this.#nextTask;
    this.#nextTask = { ...task, firstHandle: task.firstHandle + HANDLES_OF_A_THREAD };
    const thread = (this.#thread = new WorkerThread('snapshot-worker', task));
    thread.port.on('message', (answer: FromSnapshotThread) => {
      this.#calls.settle(answer);
      this.#hasOpenFiles = answer.hasOpenFiles;
      this.#endWhenIdle();
    });
    thread.ended.catch((error: unknown) => {
      if (this.#thread !== thread) return;
      this.#hasOpenFiles = false;
      if (!this.#closed) {
        this.#thread = null;
        // Stops the rest of its pool. If that fails, nothing depends on it.
        thread.join().catch(() => {});
      }
      this.#calls.rejectAll(diskError(error));
    });
    // Otherwise this thread would consider an older snapshot the newest, and remove all others.
    this.#post({ kind: 'latest', latest: this.store.latest });
  }

  /**
   * Starts the thread unless it can start at any later time. The first snapshot may come weeks later, and by then a
   * deploy tool may have removed or replaced the working directory and the package's files.
   */
  keepAvailable(): void {
    if (canStartSnapshotsLater()) this.#endWhenIdle();
    else this.warmUp();
  }

  /** Sets the newest snapshot, as recovery found it. */
  recovered(latest: StoredSnapshot | null): void {
    this.store.adopt(latest);
    this.#post({ kind: 'latest', latest });
  }

  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#idle);
    await this.#ending;
    this.#post({ kind: 'close' });
    await this.#thread?.join();
    this.#calls.rejectAll(logClosed());
  }

  async #call(call: SnapshotCall): Promise<unknown> {
    if (this.#closed) throw logClosed();
    this.warmUp();
    clearTimeout(this.#idle);
    if (call[0] !== 'write') {
      const result = await this.#calls.add((id) => this.#post({ kind: 'call', id, call }));
      return call[0] === 'read' ? fromPortBytes(result as PortBytes) : result;
    }
    const copy = this.#copyOf(call[2]);
    await this.#calls.add((id) => this.#post({ kind: 'write', id, handle: call[1], content: viewOf(copy) }));
    this.#spare = copy.buffer;
    return undefined;
  }

  #post(message: ToSnapshotThread): void {
    this.#thread?.port.postMessage(message);
  }

  /**
   * Copies a chunk to shared memory, because the caller may change it. Transferring a buffer is no alternative: when a
   * thread detaches a buffer for the first time, V8 discards all code that relied on that never happening, and the code
   * it generates then is slower (applying a push by a fifth). New memory for each chunk would cost more than everything
   * else.
   */
  #copyOf(chunk: Uint8Array): Uint8Array<SharedArrayBuffer> {
    const spare = this.#spare;
    this.#spare = null;
    const fits = spare !== null && spare.byteLength >= chunk.length;
    const copy = new Uint8Array(fits ? spare : new SharedArrayBuffer(chunk.length), 0, chunk.length);
    copyBytes(chunk, 0, chunk.length, copy, 0);
    return copy;
  }

  #endWhenIdle(): void {
    clearTimeout(this.#idle);
    if (this.#closed || this.#hasOpenFiles || !this.#calls.isEmpty || !canStartSnapshotsLater()) return;
    this.#idle = setTimeout(() => {
      if (this.#thread === null) return;
      this.#post({ kind: 'close' });
      this.#ending = this.#thread.join();
      this.#thread = null;
      this.#spare = null;
    }, this.#idleMs).unref();
  }
}
