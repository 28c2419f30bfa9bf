import { copyOf } from '../../../protocol/byte-writer.ts';
import type { EntriesOffer, EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { Index, NodeId } from '../../core/types.ts';
import type { Disk, DiskSpace } from '../disk/disk.ts';
import { diskError, logClosed } from '../disk/disk-error.ts';
import { FileCheck } from './file-check.ts';
import type { LogEngine } from './log-engine.ts';
import type { LogRebuilder } from './log-rebuilder.ts';
import { type OnResult, LogScheduler, type LogStep } from './log-scheduler.ts';
import { Scrubber } from './scrubber.ts';
import {
  type CheckedFiles,
  defaultLogSizes,
  type LogDamage,
  type LogEvents,
  type LogHelp,
  type LogSizes,
  type LogSlice,
  type LogStats,
  type LogStore,
  type LogWrite,
  type RebuildProgress,
  type Recovery,
} from '../log-store.ts';
import { fetchUnread } from '../repair/fetch-unread.ts';
import { openLogFiles } from './open-log-files.ts';
import {
  performSnapshotCall,
  RemoteSnapshots,
  type SnapshotCall,
  snapshotDamage,
} from '../snapshots/remote-snapshots.ts';
import { SnapshotFiles } from '../snapshots/snapshot-files.ts';
import { PAGE_DIRECTORY, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';

/** Work that can be scheduled: a step of the log, a call on snapshots, or the delivery of an answer. */
export type DirectStep = LogStep | 'snapshot' | 'deliver';

export interface DirectLogOptions {
  readonly disk: Disk;
  readonly path: string;
  readonly events: LogEvents;
  /**
   * Decides when a step happens: it must call `run` once, later, never from inside this call. `bytes` is how much the
   * step moves. Steps of one store run in the order in which they were scheduled, except snapshot calls, which have an
   * order of their own. Never calling `run` again simulates a crash.
   */
  readonly schedule: (step: DirectStep, bytes: number, run: () => void) => void;
  /** Fills the array with random bytes; passed in so that a run can be repeated. */
  readonly random: (bytes: Uint8Array) => void;
  readonly sizes?: Partial<LogSizes>;
  /** The checksum stored in every file, see `ownerOf`; default 0. */
  readonly owner?: number;
  /** Whether to create an empty log in a directory that has none; default true. */
  readonly create?: boolean;
  /** See `OpenOptions.peers`. */
  readonly peers?: readonly NodeId[] | undefined;
  readonly isJournal?: boolean;
  /** Called before each step of the log. Work that has arrived since it was scheduled may have taken its turn. */
  readonly onStep?: (step: LogStep | null) => void;
}

/**
 * A `LogStore` without a thread: the same log as in `ThreadLogStore`, run in place over any disk, at times that its
 * owner chooses. For simulators and tests.
 */
export class DirectLogStore implements LogStore {
  recovery: Recovery;
  fetchEntry?: NonNullable<LogStore['fetchEntry']>;
  readonly snapshots: RemoteSnapshots;
  readonly #options: DirectLogOptions;
  readonly #scheduler: LogScheduler;
  readonly #files: SnapshotFiles;
  readonly #scrubber: Scrubber;
  readonly #fileCheck: FileCheck;
  #announces = true;
  /** The last ticket that is durable but not reported yet; 0: none. */
  #unreported = 0;
  #acked = 0;
  #scheduled = false;
  #closed = false;
  readonly #engine: LogEngine;
  readonly #rebuilder: LogRebuilder;

  /** Recovers the directory synchronously; throws the disk's errors. */
  constructor(options: DirectLogOptions) {
    this.#options = options;
    const sizes = { ...defaultLogSizes, reserveBytes: 0, ...options.sizes };
    const owner = options.owner ?? 0;
    const { disk, path, random, events } = options;
    const opened = openLogFiles(
      disk,
      path,
      { sizes, owner, random, peers: options.peers, isJournal: options.isJournal },
      options.create ?? true,
    );
    this.recovery = opened.recovery;
    this.#engine = opened.engine;
    this.#rebuilder = opened.rebuilder;
    const snapshotDirectory = `${path}/${SNAPSHOT_DIRECTORY}`;
    this.#files = new SnapshotFiles(disk, snapshotDirectory, owner, opened.latest);
    this.snapshots = new RemoteSnapshots(
      (call) => this.#snapshot(call),
      (reason, pageFile) => this.#damaged(snapshotDamage(path, reason, pageFile)),
    );
    this.snapshots.adopt(opened.latest);
    this.#scrubber = new Scrubber(disk, opened.engine, snapshotDirectory, (damage) => this.#damaged(damage));
    this.#fileCheck = new FileCheck(disk, opened.engine, path, owner, options.isJournal);
    this.#scheduler = new LogScheduler(
      opened.engine,
      {
        durable: (ticket, acked, owed) => {
          this.#deliver(() => {
            this.#unreported = ticket;
            this.#acked = acked;
            if (this.#announces || owed) this.poll();
          });
        },
        failed: (error) => this.#deliver(() => events.onFailure(error)),
        changed: () => {},
        space: (space) => this.#reportSpace(space),
      },
      sizes.maxGroupBytes,
    );
  }

  get stats(): LogStats {
    return { ...this.#engine.stats, snapshotBytes: this.snapshots.bytes };
  }

  append(write: LogWrite): void {
    if (this.#closed) return;
    this.#scheduler.append(write);
    this.#kick();
  }

  poll(): void {
    const ticket = this.#unreported;
    this.#unreported = 0;
    if (ticket !== 0) this.#options.events.onDurable(ticket, 0, this.#acked);
  }

  announce(wanted: boolean): void {
    this.#announces = wanted;
    if (!wanted || this.#unreported === 0) return;
    this.#deliver(() => this.poll());
  }

  read(from: Index, to: Index, maxBytes: number, into: Uint8Array | null = null): Promise<LogSlice> {
    return this.#request<LogSlice>((answer) =>
      this.#scheduler.read({ from, to, maxBytes, into }, answer),
    ).catch((error: unknown) =>
      fetchUnread(error, from, this, this.#options.path, (damage) => this.#damaged(damage)),
    );
  }

  compact(through: Index): void {
    if (this.#closed) return;
    this.#scheduler.compact(through);
    this.#kick();
  }

  vacuum(begins: boolean): Promise<Index | null> {
    return this.#request((answer) => this.#scheduler.vacuum(begins, answer));
  }

  setQuarantine(reason: string | null): Promise<void> {
    this.#rebuilder.release();
    return this.#request<undefined>((answer) => this.#scheduler.setQuarantine(reason, answer));
  }

  checkFiles(committedIndex: Index, allPages: boolean): Promise<CheckedFiles> {
    return this.snapshots.checkWith(
      (needed) =>
        this.#request((answer) =>
          this.#scheduler.repair(() => this.#fileCheck.run({ ...needed, committedIndex }), answer),
        ),
      allPages,
      async () => this.#options.disk.readdir(`${this.#options.path}/${PAGE_DIRECTORY}`),
    );
  }

  offer(range: EntryRange): Promise<EntriesOffer> {
    return this.#request((answer) => this.#scheduler.repair(() => this.#rebuilder.offer(range), answer));
  }

  rebuild(help: LogHelp): Promise<RebuildProgress> {
    const rebuild = (): RebuildProgress => {
      const progress = this.#rebuilder.rebuild(help);
      this.recovery = progress.recovery ?? this.recovery;
      return progress;
    };
    return this.#request((answer) => this.#scheduler.repair(rebuild, answer));
  }

  /** Checks the free space on the disk and reports it to `onSpace`, or a failure to `onFailure`. */
  checkSpace(neededBytes?: number): void {
    if (this.#closed) return;
    const space = this.#scheduler.checkSpace(neededBytes);
    if (space !== null) this.#reportSpace(space);
  }

  /** Checks the next piece of the data at rest; returns how often all of it has been read. Call it while idle. */
  scrub(): number {
    if (!this.#closed && this.#scheduler.next === null) this.#scrubber.step();
    return this.#scrubber.rounds;
  }

  /** Executes the queued work at once; the results are still delivered as scheduled. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#scrubber.close();
    this.#scheduler.close();
    this.#files.close();
  }

  #kick(): void {
    if (this.#scheduled || this.#closed) return;
    const next = this.#scheduler.next;
    if (next === null) return;
    this.#scheduled = true;
    this.#options.schedule(next, this.#scheduler.nextBytes, () => {
      this.#scheduled = false;
      if (this.#closed) return;
      this.#options.onStep?.(this.#scheduler.next);
      this.#scheduler.step();
      this.#kick();
    });
  }

  #reportSpace(space: DiskSpace): void {
    this.#deliver(() => this.#options.events.onSpace?.(space));
  }

  #deliver(run: () => void): void {
    this.#options.schedule('deliver', 0, run);
  }

  #request<Result>(queue: (answer: OnResult<Result>) => void): Promise<Result> {
    if (this.#closed) return Promise.reject(logClosed());
    return new Promise((resolve, reject) => {
      queue((result) => (result instanceof Error ? reject(result) : resolve(result)));
      this.#kick();
    });
  }

  #damaged(damage: LogDamage): void {
    this.#deliver(() => this.#options.events.onDamage?.(damage));
  }

  #snapshot(call: SnapshotCall): Promise<unknown> {
    if (this.#closed) return Promise.reject(logClosed());
    // The caller may change the chunk after this returns, but the file gets it later.
    const kept: SnapshotCall = call[0] === 'write' ? ['write', call[1], copyOf(call[2])] : call;
    const bytes = call[0] === 'write' ? call[2].length : call[0] === 'read' ? call[3] : 0;
    return new Promise((resolve, reject) => {
      this.#options.schedule('snapshot', bytes, () => {
        try {
          resolve(performSnapshotCall(this.#files, kept));
        } catch (error) {
          reject(diskError(error));
        }
      });
    });
  }
}
