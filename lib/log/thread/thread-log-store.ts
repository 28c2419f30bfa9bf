import { clearInterval, setInterval } from 'node:timers';
import fs from 'node:fs';
import { copyBytes, viewOf } from '../../../protocol/byte-writer.ts';
import type { EntriesOffer, EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { diskError, diskErrorCode, logClosed } from '../disk/disk-error.ts';
import { outlastFault } from '../disk/fault-wait.ts';
import {
  type CheckedFiles,
  defaultLogSizes,
  type DurableAck,
  type LogEvents,
  type LogHelp,
  type LogSizes,
  type LogSlice,
  type LogStats,
  type LogStore,
  type LogWrite,
  type RebuildProgress,
  type Recovery,
  type RecoveryProgress,
  type SegmentStats,
} from '../log-store.ts';
import { fetchUnread } from '../repair/fetch-unread.ts';
import { type RemoteSnapshots, snapshotDamage } from '../snapshots/remote-snapshots.ts';
import { sendAck } from '../send-ack.ts';
import { segmentSequence } from '../segments/segment-format.ts';
import { parseSnapshotName } from '../snapshots/snapshot-format.ts';
import {
  encodeAppend,
  type FromLogThread,
  fromPlainError,
  fromPortBytes,
  type LogThreadTask,
  PendingCalls,
  type PortSlice,
  type ToLogThread,
} from './thread-messages.ts';
import { RingWriter, ringMemory } from './thread-ring.ts';
import { SnapshotThread } from './snapshot-thread.ts';
import { WorkerThread } from './worker-thread.ts';
import { LOG_DIRECTORY, JOURNAL_DIRECTORY, PAGE_DIRECTORY, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';

export interface LogStoreOptions {
  /** The node's data directory, which already has an identity. */
  readonly directory: { readonly path: string; readonly owner: number };
  /** See `OpenOptions.peers`. */
  readonly peers?: readonly NodeId[] | undefined;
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
  return ThreadLogStore.open(options, false);
}

/**
 * The journal's data is small, and snapshots replace its records all the time. So it takes about as much space after a million
 * changes as after one.
 */
const JOURNAL_SIZES: Partial<LogSizes> = {
  minSegmentBytes: 1 << 20,
  maxSegmentBytes: 4 << 20,
  spareSegments: 2,
  reserveBytes: 1 << 20,
};

/**
 * Opens the journal of a node, and makes an empty one if there is none. It has the format of the log, with
 * a thread of its own.
 */
export function openJournalStore({
  directory: { path, owner },
  events,
  sizes,
}: LogStoreOptions): Promise<LogStore> {
  const directory = { path: `${path}/${JOURNAL_DIRECTORY}`, owner };
  return ThreadLogStore.open({ directory, events, sizes: { ...JOURNAL_SIZES, ...sizes } }, true);
}

/** Interval between two reports of the thread's progress. */
const PROGRESS_MS = 100;

/** The log in a thread of its own: the calling thread never waits for the disk. */
class ThreadLogStore implements LogStore {
  /** Set before `open` resolves. */
  recovery!: Recovery;
  fetchEntry?: NonNullable<LogStore['fetchEntry']>;
  readonly #path: string;
  readonly #events: LogEvents;
  readonly #thread: WorkerThread;
  readonly #ring: RingWriter;
  readonly #snapshotThread: SnapshotThread;
  readonly #shared = new SharedBuffers((message) => this.#post(message));
  readonly #calls = new PendingCalls();
  #onOpened: () => void = () => {};
  /** Rejects `open`, and tells the node once the log is open. */
  #onFailure: (error: Error) => void = () => {};
  #stats: SegmentStats = { segments: 0, logBytes: 0 };
  #verified: Pick<LogStats, 'verifiedMs'> = {};
  #durable = 0;
  /** The ack of the newest write, `#newestTicket`, if only this thread can send on its channel. */
  #localAck: DurableAck | null = null;
  #newestTicket = 0;
  /** The last ticket whose ack this thread has sent. */
  #ackedLocally = 0;
  #announces = true;
  #failure: Error | null = null;
  #closing: Promise<void> | null = null;
  #closed = false;

  /** With `create`, a directory without a log gets an empty one. */
  static async open(options: LogStoreOptions, create: boolean): Promise<ThreadLogStore> {
    const expected = readableBytes(options.directory.path);
    const done = new SharedArrayBuffer(8);
    const store = new ThreadLogStore(options, create, done);
    const watch = watchProgress(options, new Float64Array(done), expected.log + 2 * expected.snapshot);
    try {
      if (expected.snapshot > 0) store.#snapshotThread.warmUp();
      await new Promise<void>((resolve, reject) => {
        store.#onOpened = resolve;
        store.#onFailure = reject;
      });
      if (store.#failure !== null) throw store.#failure;
      store.#snapshotThread.keepAvailable();
    } catch (error) {
      // If it is the snapshot thread that could not start, the log thread is working and must be asked to end.
      await store.close();
      throw diskError(error);
    } finally {
      clearInterval(watch);
    }
    store.#onFailure = (error) => options.events.onFailure(error);
    store.#awaitDurable();
    return store;
  }

  private constructor(options: LogStoreOptions, create: boolean, done: SharedArrayBuffer) {
    const { path, owner } = options.directory;
    const sizes = { ...defaultLogSizes, ...options.sizes };
    const ring = ringMemory();
    const task: Omit<LogThreadTask, 'port'> = {
      path,
      owner,
      sizes,
      create,
      ring,
      done,
      peers: options.peers,
    };
    this.#path = path;
    this.#events = options.events;
    this.#ring = new RingWriter(ring);
    this.#snapshotThread = new SnapshotThread(`${path}/${SNAPSHOT_DIRECTORY}`, owner, (reason, pageFile) =>
      this.#events.onDamage?.(snapshotDamage(path, reason, pageFile)),
    );
    this.#thread = new WorkerThread('log-worker', task);
    this.#thread.port.on('message', (message: FromLogThread) => this.#receive(message));
    this.#thread.ended.catch((error: unknown) => this.#fail(diskError(error)));
  }

  get snapshots(): RemoteSnapshots {
    return this.#snapshotThread.store;
  }

  get stats(): LogStats {
    return { ...this.#stats, snapshotBytes: this.snapshots.bytes, ...this.#verified };
  }

  append(write: LogWrite): void {
    if (this.#closing !== null || this.#failure !== null) return;
    const lent = write.ack?.channel?.shared ?? null;
    this.#localAck = lent === null ? (write.ack ?? null) : null;
    this.#newestTicket = write.ticket;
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
        this.#post({ kind: 'loose', bytes: viewOf(bytes) });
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
    const acked = Math.max(this.#ring.acked, this.#ackedLocally);
    if (this.#failure === null) this.#events.onDurable(durable, this.#ring.durableForMs, acked);
  }

  announce(wanted: boolean): void {
    if (wanted === this.#announces) return;
    this.#announces = wanted;
    this.#ring.wanted = wanted;
    // Reports writes that became durable before the log thread could see the change.
    if (wanted && this.#ring.durable !== this.#durable) this.#ring.interrupt();
  }

  async read(from: Index, to: Index, maxBytes: number, memory: Uint8Array | null = null): Promise<LogSlice> {
    const range = { from, to, maxBytes };
    const into = memory === null ? null : viewOf(memory);
    const ask = (): Promise<unknown> => this.#request((id) => ({ kind: 'read', id, range, into }));
    try {
      // During a start, no peer can stand in for the disk.
      const slice = this.fetchEntry ? ask() : outlastFault(ask, undefined, () => this.#failure === null);
      const { first, last, bytes } = (await slice) as PortSlice;
      return { first, last, bytes: fromPortBytes(bytes) };
    } catch (error) {
      return fetchUnread(error, from, this, this.#path, (damage) => this.#events.onDamage?.(damage));
    }
  }

  compact(through: Index): void {
    if (this.#closing === null) this.#post({ kind: 'compact', through });
  }

  checkSpace(neededBytes: number): void {
    if (this.#closing === null) this.#post({ kind: 'checkSpace', neededBytes });
  }

  vacuum(begins: boolean): Promise<Index | null> {
    return this.#request((id) => ({ kind: 'vacuum', id, begins })) as Promise<Index | null>;
  }

  async setQuarantine(reason: string | null): Promise<void> {
    await this.#request((id) => ({ kind: 'quarantine', id, reason }));
  }

  checkFiles(committedIndex: Index, allPages: boolean): Promise<CheckedFiles> {
    return this.snapshots.checkWith(
      (needed) =>
        this.#request((id) => ({
          kind: 'checkFiles',
          id,
          needed: { ...needed, committedIndex },
        })) as Promise<CheckedFiles>,
      allPages,
      () => fs.promises.readdir(`${this.#path}/${PAGE_DIRECTORY}`),
    );
  }

  offer(range: EntryRange): Promise<EntriesOffer> {
    return this.#request((id) => ({ kind: 'offer', id, range })) as Promise<EntriesOffer>;
  }

  async rebuild(help: LogHelp): Promise<RebuildProgress> {
    const progress = (await this.#request((id) => ({ kind: 'rebuild', id, help }))) as RebuildProgress;
    this.recovery = progress.recovery ?? this.recovery;
    return progress;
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
    this.#calls.rejectAll(logClosed());
  }

  #request(message: (id: number) => ToLogThread): Promise<unknown> {
    if (this.#closing !== null) return Promise.reject(logClosed());
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return this.#calls.add((id) => this.#post(message(id)));
  }

  /** The port carries the message; the ring marks its place among the others. */
  #post(message: ToLogThread): void {
    this.#thread.port.postMessage(message);
    this.#ring.write(null);
  }

  readonly #awaitDurable = (): void => {
    while (!this.#closed) {
      const { durable } = this.#ring;
      if (!this.#sendLocalAck(durable) || this.#announces) this.poll();
      const next = this.#ring.durableAfter(durable);
      if (next === null) continue;
      void next.then(this.#awaitDurable);
      return;
    }
  };

  /**
   * Sends the ack that the log thread could not send, as on an encrypted connection, and saves the node a turn. It does
   * so only for the newest write: a later one may be a vote or an overwrite, after which the ack is no longer true.
   */
  #sendLocalAck(durable: number): boolean {
    const ack = this.#localAck;
    if (ack === null || durable !== this.#newestTicket) return false;
    this.#localAck = null;
    // A node that knows of the write sends the ack itself.
    if (durable === this.#durable || this.#failure !== null || this.#closing !== null || !sendAck(ack))
      return false;
    this.#ackedLocally = durable;
    return true;
  }

  #receive(message: FromLogThread): void {
    switch (message.kind) {
      case 'snapshots':
        // The opening has failed already.
        if (this.#closing !== null) break;
        this.#snapshotThread.recovered(message.latest);
        this.#events.onSnapshots?.(this.snapshots);
        break;
      case 'opened':
        this.recovery = message.recovery;
        this.#stats = message.stats;
        this.#onOpened();
        break;
      case 'answer':
        this.#calls.settle(message);
        break;
      case 'verified':
        this.#verified = { verifiedMs: message.sinceMs };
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
    }
  }

  #fail(error: Error): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#calls.rejectAll(error);
    this.#onFailure(error);
  }
}

/**
 * Reports the bytes counted by the thread. The total counts the snapshot twice, because it is read again after
 * recovery, to restore the state.
 */
function watchProgress(
  { onProgress }: LogStoreOptions,
  done: Float64Array,
  totalBytes: number,
): NodeJS.Timeout | undefined {
  if (onProgress === undefined) return undefined;
  return setInterval(
    () => onProgress({ doneBytes: Math.min(done[0]!, totalBytes), totalBytes }),
    PROGRESS_MS,
  );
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
  readonly #post: (message: ToLogThread) => void;
  #nextId = 1;
  #bytes = 0;
  #lastBuffer: SharedArrayBuffer | null = null;
  #lastId = 0;

  constructor(post: (message: ToLogThread) => void) {
    this.#post = post;
  }

  /** Returns the buffer's number; announces the buffer if it is new. */
  idOf(buffer: SharedArrayBuffer): number {
    if (buffer === this.#lastBuffer) return this.#lastId;
    let id = this.#ids.get(buffer);
    if (id === undefined) {
      id = this.#nextId++;
      this.#post({ kind: 'share', id, buffer });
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
    while (this.#ids.size > MAX_BUFFERS || (this.#ids.size > 1 && this.#bytes > MAX_BYTES)) {
      const [buffer, id] = this.#ids.entries().next().value!;
      this.#ids.delete(buffer);
      this.#bytes -= buffer.byteLength;
      this.#post({ kind: 'forget', id });
    }
  }
}

/** Number of bytes a start will read: the segments and the newest snapshot. */
function readableBytes(directory: string): { readonly log: number; readonly snapshot: number } {
  const sizesOf = (folder: string, counts: (name: string) => boolean): number[] => {
    const path = `${directory}/${folder}`;
    if (!fs.existsSync(path)) return [];
    try {
      const names = fs.readdirSync(path).filter(counts).sort();
      return names.map((name) => fs.statSync(`${path}/${name}`, { throwIfNoEntry: false })?.size ?? 0);
    } catch (error) {
      // The sizes only serve to show progress, and the thread waits for the disk.
      if (diskErrorCode(error) !== 'EIO') throw error;
      return [];
    }
  };
  const segments = sizesOf(LOG_DIRECTORY, (name) => segmentSequence(name) !== undefined);
  const snapshots = sizesOf(SNAPSHOT_DIRECTORY, (name) => parseSnapshotName(name) !== undefined);
  return { log: segments.reduce((sum, size) => sum + size, 0), snapshot: snapshots.at(-1) ?? 0 };
}
