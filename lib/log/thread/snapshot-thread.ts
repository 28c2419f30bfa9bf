import { clearTimeout, setTimeout } from 'node:timers';
import { copyBytes } from '../../../protocol/byte-writer.ts';
import { diskError, logClosed } from '../disk/disk-error.ts';
import type { SnapshotCall, SnapshotReply } from '../snapshots/snapshot-calls.ts';
import type { StoredSnapshot } from '../log-store.ts';
import {
  fromPlainError,
  type FromSnapshotThread,
  type SnapshotThreadTask,
  type ToSnapshotThread,
} from './thread-messages.ts';
import { WorkerThread, canStartSnapshotsLater } from './worker-thread.ts';

/**
 * A thread uses fewer handles than this, so a handle from a thread that has died is unknown to the next one, and cannot
 * refer to another file there.
 */
const HANDLES_OF_A_THREAD: number = 2 ** 32;

interface Waiting {
  readonly call: SnapshotCall;
  /** Memory that holds the content to be written; null: the call writes nothing. */
  readonly memory: SharedArrayBuffer | null;
  resolve(reply: SnapshotReply): void;
  reject(error: Error): void;
}

/**
 * The snapshot thread as seen from the main thread. It starts with `warmUp` or with the first call, and ends when it has
 * been idle for a while. If it dies (of too little memory, say), its pending calls fail and its open files are lost; the
 * next call starts another thread.
 */
export class SnapshotThread {
  readonly #start: () => WorkerThread;
  readonly #idleMs: number;
  #thread: WorkerThread | null = null;
  readonly #waiting = new Map<number, Waiting>();
  /** Writers and readers in the thread. */
  readonly #handles = new Set<number>();
  #idle: NodeJS.Timeout | undefined;
  /** Settles when the last thread that was idle has ended. */
  #ending: Promise<void> = Promise.resolve();
  #nextId = 1;
  #closed = false;
  #latest: StoredSnapshot | null = null;
  #known = false;
  /** Memory of content that has been written, reused for the next piece. */
  #spare: SharedArrayBuffer | null = null;

  /** @param idleMs a thread without work ends after this, if another can start later: it takes 15 MB of memory */
  constructor(path: string, owner: number, idleMs: number = 10_000) {
    this.#idleMs = idleMs;
    let firstHandle = 1;
    this.#start = () => {
      const task: Omit<SnapshotThreadTask, 'port'> = { path, owner, firstHandle };
      firstHandle += HANDLES_OF_A_THREAD;
      return new WorkerThread('snapshot-worker', task);
    };
  }

  get isRunning(): boolean {
    return this.#thread !== null;
  }

  /** Starts the thread, which takes a tenth of a second. Calls must wait until `recovered`. */
  warmUp(): void {
    this.#running();
  }

  /**
   * Starts the thread unless it can start at any later time. The first snapshot may come weeks later, and by then a
   * deploy tool may have removed or replaced the working directory and the package's files.
   */
  keepAvailable(): void {
    if (canStartSnapshotsLater()) this.#endWhenIdle();
    else this.#running();
  }

  /** Sets the newest snapshot, as recovery found it. */
  recovered(latest: StoredSnapshot | null): void {
    this.#latest = latest;
    this.#known = true;
    this.#thread?.port.postMessage({ kind: 'latest', latest } satisfies ToSnapshotThread);
  }

  readonly call = async (call: SnapshotCall): Promise<SnapshotReply> => {
    if (this.#closed) throw logClosed();
    const thread = this.#running();
    clearTimeout(this.#idle);
    const id = this.#nextId++;
    return new Promise((resolve, reject) => {
      let sent = call;
      let memory: SharedArrayBuffer | null = null;
      if (call.kind === 'write') {
        const content = this.#copyOf(call.content);
        memory = content.buffer;
        sent = { ...call, content };
      }
      this.#waiting.set(id, { call, memory, resolve, reject });
      thread.port.postMessage({ kind: 'call', id, call: sent } satisfies ToSnapshotThread);
    });
  };

  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#idle);
    await this.#ending;
    const thread = this.#thread;
    if (thread === null) return;
    thread.port.postMessage({ kind: 'close' } satisfies ToSnapshotThread);
    await thread.join();
    this.#fail(logClosed());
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

  #running(): WorkerThread {
    if (this.#thread !== null) return this.#thread;
    const thread = (this.#thread = this.#start());
    thread.port.on('message', (message: FromSnapshotThread) => {
      const waiting = this.#waiting.get(message.id);
      this.#waiting.delete(message.id);
      if (waiting === undefined) return;
      this.#noteHandle(waiting.call, message.kind === 'reply' ? message.reply.handle : undefined);
      if (message.kind === 'reply') {
        this.#spare = waiting.memory ?? this.#spare;
        // Otherwise the next thread would consider an older snapshot the newest, and remove all others.
        if (waiting.call.kind === 'commit') this.#noteCommitted(message.reply);
        waiting.resolve(message.reply);
      } else waiting.reject(fromPlainError(message.error));
      this.#endWhenIdle();
    });
    thread.ended.catch((error: unknown) => {
      if (this.#thread !== thread) return;
      this.#handles.clear();
      if (!this.#closed) {
        this.#thread = null;
        // Stops the rest of its pool. If that fails, nothing depends on it.
        thread.join().catch(() => {});
      }
      this.#fail(diskError(error));
    });
    if (this.#known)
      thread.port.postMessage({ kind: 'latest', latest: this.#latest } satisfies ToSnapshotThread);
    return thread;
  }

  #noteHandle(call: SnapshotCall, opened: number | undefined): void {
    if (opened !== undefined) this.#handles.add(opened);
    else if (call.kind === 'commit' || call.kind === 'abort' || call.kind === 'release')
      this.#handles.delete(call.handle);
  }

  #endWhenIdle(): void {
    clearTimeout(this.#idle);
    if (this.#closed || this.#waiting.size > 0 || this.#handles.size > 0 || !canStartSnapshotsLater()) return;
    this.#idle = setTimeout(() => {
      const thread = this.#thread;
      if (thread === null) return;
      this.#thread = null;
      this.#spare = null;
      thread.port.postMessage({ kind: 'close' } satisfies ToSnapshotThread);
      this.#ending = thread.join();
    }, this.#idleMs).unref();
  }

  #noteCommitted({ snapshot }: SnapshotReply): void {
    if (snapshot === undefined) return;
    if (this.#latest === null || this.#latest.meta.index <= snapshot.meta.index) this.#latest = snapshot;
  }

  #fail(error: Error): void {
    for (const waiting of this.#waiting.values()) waiting.reject(error);
    this.#waiting.clear();
  }
}
