import { clearInterval, setInterval } from 'node:timers';
import fs from 'node:fs';
import { copyBytes } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { diskError } from '../disk/disk-error.ts';
import { defaultLogSizes, type LogSizes } from '../log-options.ts';
import type {
  LogEvents,
  LogSlice,
  LogStats,
  LogStore,
  LogWrite,
  Recovery,
  RecoveryProgress,
} from '../log-store.ts';
import { LOG_DIRECTORY, MERGED_DIRECTORY, SNAPSHOT_DIRECTORY } from '../engine/open-log-files.ts';
import { RemoteSnapshots } from '../snapshots/snapshot-calls.ts';
import type { DataDirectory } from '../directory/data-directory.ts';
import { segmentSequence } from '../segments/segment-format.ts';
import { parseSnapshotName } from '../snapshots/snapshot-format.ts';
import {
  encodeAppend,
  type FromLogThread,
  fromPlainError,
  type LogThreadTask,
  type ToLogThread,
} from './thread-messages.ts';
import { RingWriter, ringMemory } from './thread-ring.ts';
import { SnapshotThread } from './thread-snapshots.ts';
import { WorkerThread } from './worker-thread.ts';

export interface ThreadLogOptions {
  /** The node's data directory, which already has an identity. */
  readonly path: string;
  readonly owner: number;
  readonly sizes: LogSizes;
  readonly events: LogEvents;
  /** Whether a directory without a log gets an empty one; otherwise that is an error. Default false. */
  readonly create?: boolean;
  /** Called now and then while the directory is being read. */
  readonly onProgress?: ((progress: RecoveryProgress) => void) | undefined;
}

/** Interval between two reports of the thread's progress. */
const PROGRESS_MS = 100;

interface Waiting {
  resolve(slice: LogSlice): void;
  reject(error: Error): void;
}

type Opened = Extract<FromLogThread, { readonly kind: 'opened' }>;

/** The log in a thread of its own: the calling thread never waits for the disk. */
class ThreadLogStore implements LogStore {
  readonly recovery: Recovery;
  readonly snapshots: RemoteSnapshots;
  readonly #path: string;
  readonly #thread: WorkerThread;
  readonly #ring: RingWriter;
  readonly #snapshotThread: SnapshotThread;
  readonly #events: LogEvents;
  readonly #shared: SharedBuffers;
  readonly #reads = new Map<number, Waiting>();
  readonly #marks = new Map<number, { resolve(): void; reject(error: Error): void }>();
  #stats: Pick<LogStats, 'segments' | 'logBytes'>;
  #nextRead = 1;
  #durable = 0;
  #announces = true;
  #failure: Error | null = null;
  #closing: Promise<void> | null = null;
  #closed = false;

  /** Starts the thread; resolves when it has recovered the directory. */
  static async open(options: ThreadLogOptions): Promise<ThreadLogStore> {
    const { path, owner, sizes, create = false } = options;
    const ring = ringMemory();
    const done = new SharedArrayBuffer(8);
    const task: Omit<LogThreadTask, 'port'> = { path, owner, sizes, create, ring, done };
    const snapshots = new SnapshotThread(`${path}/${SNAPSHOT_DIRECTORY}`, owner);
    const expected = readableBytes(path);
    const thread = new WorkerThread('log-worker', task);
    const watch = watchProgress(options, new Float64Array(done), expected.log + 2 * expected.snapshot);
    const found: { snapshots: RemoteSnapshots | null } = { snapshots: null };
    let settle: (message: FromLogThread) => void = () => {};
    const opened = new Promise<FromLogThread>((resolve) => {
      settle = (message) => {
        if (message.kind === 'unsynced') {
          options.events.onUnsynced?.(message.where);
          return;
        }
        if (message.kind !== 'snapshots') {
          resolve(message);
          return;
        }
        const { latest, snapshotBytes } = message;
        snapshots.recovered(latest);
        found.snapshots = new RemoteSnapshots(latest, snapshotBytes, snapshots.call, (reason) => {
          options.events.onDamage?.({ file: `${path}/${SNAPSHOT_DIRECTORY}`, offset: 0, reason });
        });
        options.events.onSnapshots?.(found.snapshots);
      };
    });
    // This listener stays until another one is attached: without a listener, a port does not keep the process alive,
    // and its end would go unnoticed.
    thread.port.on('message', settle);
    try {
      if (expected.snapshot > 0) snapshots.warmUp();
      const message = await Promise.race([opened, thread.ended.then(() => opened)]);
      if (message.kind === 'failed') throw fromPlainError(message.error);
      const remote = found.snapshots;
      if (message.kind !== 'opened' || remote === null) throw new TypeError('the log thread did not start');
      const store = new ThreadLogStore(thread, snapshots, remote, new RingWriter(ring), message, options);
      thread.port.off('message', settle);
      snapshots.keepAvailable();
      return store;
    } catch (error) {
      // Not `join`: if the other thread could not start, this one is working and has not been asked to end.
      await Promise.all([thread.stop(), snapshots.close()]);
      throw diskError(error);
    } finally {
      clearInterval(watch);
    }
  }

  private constructor(
    thread: WorkerThread,
    snapshots: SnapshotThread,
    remote: RemoteSnapshots,
    ring: RingWriter,
    opened: Opened,
    options: ThreadLogOptions,
  ) {
    this.recovery = opened.recovery;
    this.#stats = opened.stats;
    this.#thread = thread;
    this.#ring = ring;
    this.#events = options.events;
    this.#snapshotThread = snapshots;
    this.#path = options.path;
    this.snapshots = remote;
    this.#shared = new SharedBuffers(
      (id, buffer) => {
        this.#post({ kind: 'share', id, buffer });
      },
      (id) => {
        this.#post({ kind: 'forget', id });
      },
    );
    thread.port.on('message', (message: FromLogThread) => {
      this.#receive(message);
    });
    thread.ended.catch((error: unknown) => {
      this.#fail(diskError(error));
    });
    this.#awaitDurable();
  }

  get stats(): LogStats {
    return { ...this.#stats, snapshotBytes: this.snapshots.bytes };
  }

  append(write: LogWrite): void {
    if (this.#closing !== null || this.#failure !== null) return;
    const lent = write.ack?.channel?.shared ?? null;
    const message = encodeAppend(
      write,
      lent,
      lent === null ? 0 : this.#shared.idOf(lent.memory.buffer as SharedArrayBuffer),
    );
    for (const part of write.records) {
      const { buffer } = part;
      if (buffer instanceof SharedArrayBuffer) {
        message.push(this.#shared.idOf(buffer), part.byteOffset, part.length);
      } else {
        // Shared and not transferred: `SnapshotThread` explains how a transfer would slow down this thread's code.
        const bytes = new Uint8Array(new SharedArrayBuffer(part.length));
        copyBytes(part, 0, part.length, bytes, 0);
        this.#post({ kind: 'loose', bytes });
        message.push(0, 0, bytes.length);
      }
    }
    this.#ring.write(message);
    this.#shared.trim();
  }

  poll(): void {
    const { durable } = this.#ring;
    if (durable === this.#durable) return;
    this.#durable = durable;
    if (this.#failure === null) this.#events.onDurable(durable, this.#ring.durableForMs, this.#ring.acked);
  }

  announce(wanted: boolean): void {
    if (wanted === this.#announces) return;
    this.#announces = wanted;
    this.#ring.wanted = wanted;
    // Reports writes that became durable before the log thread could see the change.
    if (wanted && this.#ring.durable !== this.#durable) this.#ring.interrupt();
  }

  read(from: Index, to: Index, maxBytes: number, into: Uint8Array | null = null): Promise<LogSlice> {
    if (this.#closing !== null) return Promise.reject(new CordwoodError('CLOSED', 'the log is closed'));
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const id = this.#nextRead++;
    return new Promise((resolve, reject) => {
      this.#reads.set(id, { resolve, reject });
      this.#post({ kind: 'read', id, from, to, maxBytes, into });
    });
  }

  compact(through: Index): void {
    if (this.#closing === null) this.#post({ kind: 'compact', through });
  }

  setQuarantine(reason: string | null): Promise<void> {
    if (this.#closing !== null) return Promise.reject(new CordwoodError('CLOSED', 'the log is closed'));
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const id = this.#nextRead++;
    return new Promise((resolve, reject) => {
      this.#marks.set(id, { resolve, reject });
      this.#post({ kind: 'quarantine', id, reason });
    });
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#post({ kind: 'close' });
    await Promise.all([this.#thread.join(), this.#snapshotThread.close()]);
    this.poll();
    this.#closed = true;
    this.#ring.interrupt();
    this.#refuseAll(new CordwoodError('CLOSED', 'the log is closed'));
  }

  #refuseAll(error: Error): void {
    for (const waiting of this.#reads.values()) waiting.reject(error);
    for (const waiting of this.#marks.values()) waiting.reject(error);
    this.#reads.clear();
    this.#marks.clear();
  }

  /** The port carries the message; the ring marks its place among the others. */
  #post(message: ToLogThread): void {
    this.#thread.port.postMessage(message);
    this.#ring.write(null);
  }

  readonly #awaitDurable = (): void => {
    while (!this.#closed) {
      this.poll();
      const next = this.#ring.durableAfter(this.#durable);
      if (next === null) continue;
      void next.then(this.#awaitDurable);
      return;
    }
  };

  #receive(message: FromLogThread): void {
    switch (message.kind) {
      case 'slice':
        this.#reads
          .get(message.id)
          ?.resolve({ first: message.first, last: message.last, bytes: message.bytes });
        this.#reads.delete(message.id);
        break;
      case 'unread':
        this.#reads.get(message.id)?.reject(fromPlainError(message.error));
        if (message.error.code === 'LOG_DAMAGED') this.#foundUnreadable(message.error.message);
        this.#reads.delete(message.id);
        break;
      case 'done':
        if (message.error === null) this.#marks.get(message.id)?.resolve();
        else this.#marks.get(message.id)?.reject(fromPlainError(message.error));
        this.#marks.delete(message.id);
        break;
      case 'damage':
        this.#events.onDamage?.(message.damage);
        break;
      case 'space':
        this.#events.onSpace?.(message.space);
        break;
      case 'unsynced':
        this.#events.onUnsynced?.(message.where);
        break;
      case 'stats':
        this.#stats = message.stats;
        break;
      case 'failed':
        this.#fail(fromPlainError(message.error));
        break;
      case 'room':
        this.#ring.refill();
        break;
      case 'snapshots':
      case 'opened':
      case 'closed':
        break;
    }
  }

  #foundUnreadable(reason: string): void {
    this.#events.onDamage?.({ file: `${this.#path}/${LOG_DIRECTORY}`, offset: 0, reason });
  }

  #fail(error: Error): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#refuseAll(error);
    this.#events.onFailure(error);
  }
}

/**
 * Reports the bytes counted by the thread. The total counts the snapshot twice, because it is read again after
 * recovery, to restore the state.
 */
function watchProgress(
  { onProgress }: ThreadLogOptions,
  done: Float64Array,
  totalBytes: number,
): NodeJS.Timeout | undefined {
  if (onProgress === undefined) return undefined;
  return setInterval(() => {
    onProgress({ doneBytes: Math.min(done[0]!, totalBytes), totalBytes });
  }, PROGRESS_MS);
}

export interface LogStoreOptions {
  readonly directory: DataDirectory;
  readonly events: LogEvents;
  readonly sizes?: Partial<LogSizes>;
  /** Called now and then while the directory is being read. */
  readonly onProgress?: ((progress: RecoveryProgress) => void) | undefined;
}

/**
 * Starts the log thread and resolves when the directory has been recovered. Damage is not an error: see
 * `recovery.damage`. Rejects with `LOG_DAMAGED` if the directory holds no log at all, or with the disk's error.
 */
export function openLogStore(options: LogStoreOptions): Promise<LogStore> {
  return ThreadLogStore.open({
    path: options.directory.path,
    owner: options.directory.owner,
    sizes: { ...defaultLogSizes, ...options.sizes },
    events: options.events,
    onProgress: options.onProgress,
  });
}

/**
 * Merged data is small, and snapshots replace its journal all the time. So it takes about as much space after a million
 * changes as after one.
 */
const mergedSizes: LogSizes = {
  ...defaultLogSizes,
  minSegmentBytes: 1 << 20,
  maxSegmentBytes: 4 << 20,
  spareSegments: 2,
  reserveBytes: 1 << 20,
};

export interface MergedStoreOptions {
  /** The node's data directory. */
  readonly path: string;
  readonly owner: number;
  readonly events: LogEvents;
  readonly sizes?: Partial<LogSizes>;
}

/**
 * Opens the journal of a node's merged data, and makes an empty one if there is none. It has the format of the log, with
 * a thread of its own.
 */
export function openMergedStore({ path, owner, events, sizes }: MergedStoreOptions): Promise<LogStore> {
  return ThreadLogStore.open({
    path: `${path}/${MERGED_DIRECTORY}`,
    owner,
    sizes: { ...mergedSizes, ...sizes },
    events,
    create: true,
  });
}

/** Beyond these limits, the least recently used buffers are forgotten: the thread must not keep unused memory alive. */
const MAX_BUFFERS = 64;
const MAX_BYTES: number = 64 << 20;

/**
 * Assigns numbers to the SharedArrayBuffers that the thread knows. A buffer is sent once; after that, its number is
 * enough. Writers reuse a few large buffers, so nearly every append finds its buffer known.
 */
class SharedBuffers {
  readonly #ids = new Map<SharedArrayBuffer, number>();
  readonly #announce: (id: number, buffer: SharedArrayBuffer) => void;
  readonly #forget: (id: number) => void;
  #nextId = 1;
  #bytes = 0;
  #lastBuffer: SharedArrayBuffer | null = null;
  #lastId = 0;

  constructor(announce: (id: number, buffer: SharedArrayBuffer) => void, forget: (id: number) => void) {
    this.#announce = announce;
    this.#forget = forget;
  }

  /** Returns the buffer's number; announces the buffer if it is new. */
  idOf(buffer: SharedArrayBuffer): number {
    if (buffer === this.#lastBuffer) return this.#lastId;
    let id = this.#ids.get(buffer);
    if (id === undefined) {
      id = this.#nextId++;
      this.#announce(id, buffer);
      this.#bytes += buffer.byteLength;
    } else {
      this.#ids.delete(buffer);
    }
    // A Map iterates in insertion order, so the most recently used buffer comes last.
    this.#ids.set(buffer, id);
    this.#lastBuffer = buffer;
    this.#lastId = id;
    return id;
  }

  /**
   * Forgets buffers beyond the limits. Call it only after the message that refers to them was sent, because a message
   * may refer to many.
   */
  trim(): void {
    for (const [buffer, id] of this.#ids) {
      if (this.#ids.size <= 1 || (this.#ids.size <= MAX_BUFFERS && this.#bytes <= MAX_BYTES)) return;
      this.#ids.delete(buffer);
      this.#bytes -= buffer.byteLength;
      this.#forget(id);
    }
  }
}

/** Number of bytes a start will read: the segments and the newest snapshot. */
function readableBytes(directory: string): { readonly log: number; readonly snapshot: number } {
  const sizesOf = (folder: string, counts: (name: string) => boolean): number[] => {
    const path = `${directory}/${folder}`;
    if (!fs.existsSync(path)) return [];
    const names = fs.readdirSync(path).filter(counts).sort();
    return names.map((name) => fs.statSync(`${path}/${name}`, { throwIfNoEntry: false })?.size ?? 0);
  };
  const segments = sizesOf(LOG_DIRECTORY, (name) => segmentSequence(name) !== undefined);
  const snapshots = sizesOf(SNAPSHOT_DIRECTORY, (name) => parseSnapshotName(name) !== undefined);
  return { log: segments.reduce((sum, size) => sum + size, 0), snapshot: snapshots.at(-1) ?? 0 };
}
