import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { diskError, logClosed, readError } from '../disk/disk-error.ts';
import type { LogEngine } from './log-engine.ts';
import type { DurableAck, LogSlice, LogWrite } from '../log-store.ts';
import { sendAck } from '../send-ack.ts';
import { bytesOfWrite } from './log-tail.ts';
import type { DiskSpace } from '../disk/disk.ts';

/** The kinds of step a scheduler can take. */
export type LogStep = 'write' | 'sync' | 'read' | 'compact' | 'vacuum' | 'quarantine' | 'repair' | 'prepare';

/** Callbacks of a scheduler, called from within `step`. */
export interface LogSchedulerEvents {
  /** `acked`: the last ticket whose ack has been sent. `owed`: an ack was due with this sync and could not be sent. */
  durable(ticket: number, acked: number, owed: boolean): void;
  /** Called once; nothing is durable after it. */
  failed(error: CordwoodError): void;
  /** The number of segments or their size has changed. */
  changed(): void;
  /** Writes have brought the free space near the low mark, or below it. */
  space(space: DiskSpace): void;
}

/** The arguments of `LogStore.read`. */
export interface ReadRange {
  readonly from: Index;
  readonly to: Index;
  readonly maxBytes: number;
  readonly into: Uint8Array | null;
}

/** Called from within `step` with the result of a request. */
export type OnResult<Result> = (result: Result | Error) => void;

type QueuedWork =
  | { readonly kind: 'write'; readonly write: LogWrite; readonly bytes: number }
  | { readonly kind: 'read'; readonly range: ReadRange; readonly answer: OnResult<LogSlice> }
  | { readonly kind: 'compact'; readonly through: Index }
  | { readonly kind: 'vacuum'; readonly begins: boolean; readonly answer: OnResult<Index | null> }
  | { readonly kind: 'repair'; readonly run: () => void; readonly answer: OnResult<never> }
  | { readonly kind: 'quarantine'; readonly reason: string | null; readonly answer: OnResult<undefined> };

/**
 * Decides the order of a log's operations. Requests queue up; each `step` does the next short piece of work. All writes
 * that are waiting when one is started become one block and one sync. The host only decides when the steps run: the log
 * thread runs them as fast as it can, the simulator when its clock says so.
 */
export class LogScheduler {
  readonly #engine: LogEngine;
  readonly #events: LogSchedulerEvents;
  readonly #maxGroupBytes: number;
  readonly #queue: QueuedWork[] = [];
  /** Ticket that becomes durable with the next sync; -1: none. */
  #unsynced = -1;
  /** The ack of that write, which also covers the writes before it. */
  #ack: DurableAck | null = null;
  #acked = 0;
  #compactThrough: Index = 0;
  /** A piece of compaction is due even if writes are waiting: otherwise a busy log would never shrink. */
  #compactTurn = false;
  #prepared = false;
  #failure: CordwoodError | null = null;
  #segments = 0;
  #blocks = 0;
  #blockBytes = 0;

  constructor(engine: LogEngine, events: LogSchedulerEvents, maxGroupBytes: number) {
    this.#engine = engine;
    this.#events = events;
    this.#maxGroupBytes = maxGroupBytes;
    this.#segments = engine.segments;
  }

  /** Number and size of the blocks written so far, from which the host judges how busy the log is. */
  get blocks(): number {
    return this.#blocks;
  }

  get blockBytes(): number {
    return this.#blockBytes;
  }

  append(write: LogWrite): void {
    this.#queue.push({ kind: 'write', write, bytes: bytesOfWrite(write) });
  }

  read(range: ReadRange, answer: OnResult<LogSlice>): void {
    this.#queue.push({ kind: 'read', range, answer });
  }

  compact(through: Index): void {
    this.#queue.push({ kind: 'compact', through });
  }

  vacuum(begins: boolean, answer: OnResult<Index | null>): void {
    this.#queue.push({ kind: 'vacuum', begins, answer });
  }

  setQuarantine(reason: string | null, answer: OnResult<undefined>): void {
    this.#queue.push({ kind: 'quarantine', reason, answer });
  }

  /** Queues a call of the `LogRebuilder` or the `FileCheck`. An error that it throws ends the log. */
  repair<Result>(call: () => Result, answer: OnResult<Result>): void {
    this.#queue.push({ kind: 'repair', run: () => answer(call()), answer });
  }

  /** What `step` would do next; null: nothing. `prepare` is work ahead, which can wait for everything else. */
  get next(): LogStep | null {
    if (this.#failure !== null) return this.#queue.length > 0 ? 'read' : null;
    if (this.#unsynced >= 0) return 'sync';
    if (this.#compactThrough > 0 && (this.#compactTurn || this.#queue.length === 0)) return 'compact';
    const operation = this.#queue[0];
    if (operation !== undefined) return operation.kind;
    return this.#prepared ? null : 'prepare';
  }

  /** Number of bytes the next step moves: a simulated disk takes time in proportion. */
  get nextBytes(): number {
    const operation = this.#queue[0];
    if (this.next === 'read' && operation?.kind === 'read') return operation.range.maxBytes;
    if (this.next !== 'write') return 0;
    let bytes = 0;
    for (const candidate of this.#queue) {
      if (candidate.kind !== 'write' || (bytes > 0 && bytes + candidate.bytes > this.#maxGroupBytes)) break;
      bytes += candidate.bytes;
    }
    return bytes;
  }

  step(): void {
    const next = this.next;
    if (next === null) return;
    if (this.#failure !== null) {
      this.#refuse(this.#failure);
      return;
    }
    try {
      if (next === 'sync') this.#engine.sync(this.#synced);
      else if (next === 'write') this.#write();
      else if (next === 'read') this.#read();
      else if (next === 'compact') this.#compact();
      else if (next === 'vacuum') this.#vacuum();
      else if (next === 'quarantine') this.#setQuarantine();
      else if (next === 'repair') this.#repair();
      else this.#prepared = !this.#engine.prepare();
    } catch (error) {
      this.#fail(error);
    }
    // A report is a message to another thread, which the ack of a write does not wait for.
    if (this.#unsynced < 0) this.#reportChange();
  }

  /** Checks the free space on the disk at once; null if it is not known, and after a failure. */
  checkSpace(neededBytes?: number): DiskSpace | null {
    if (this.#failure !== null) return null;
    try {
      return this.#engine.checkSpace(neededBytes);
    } catch (error) {
      this.#fail(error);
      return null;
    }
  }

  /**
   * Called while a write waits for space. Drops the oldest segment if a request to compact allows that, wherever it is
   * in the queue. Requests after the write would otherwise never be processed, and all writes would wait for space that
   * is taken up by segments which a snapshot has made superfluous. Returns false if there is nothing to drop.
   *
   * The last two segments are kept: the waiting write may begin the last one, which is then not on disk yet, and the
   * one before it still needs its end mark.
   */
  compactForRoom(): boolean {
    if (this.#engine.segments <= 2) return false;
    let through = this.#compactThrough;
    for (const operation of this.#queue)
      if (operation.kind === 'compact') through = Math.max(through, operation.through);
    return through > 0 && this.#engine.compact(through);
  }

  /** Finishes all waiting work, closes the engine, and refuses later requests. */
  close(): void {
    while (this.next !== null && this.next !== 'prepare') this.step();
    if (this.#failure === null) {
      try {
        this.#engine.close();
      } catch (error) {
        this.#events.failed(diskError(error));
      }
      this.#failure = logClosed();
    } else {
      this.#engine.close();
    }
  }

  #fail(error: unknown): void {
    this.#failure = diskError(error);
    this.#unsynced = -1;
    this.#events.failed(this.#failure);
  }

  #write(): void {
    const writes: LogWrite[] = [];
    let bytes = 0;
    while (this.#queue.length > 0) {
      const operation = this.#queue[0]!;
      // The sum comes first. Otherwise the first group of two writes would reach code that V8 has not compiled.
      if (operation.kind !== 'write' || (bytes + operation.bytes > this.#maxGroupBytes && writes.length > 0))
        break;
      writes.push(operation.write);
      bytes += operation.bytes;
      this.#queue.shift();
    }
    this.#engine.write(writes);
    this.#blocks++;
    this.#blockBytes += bytes;
    const last = writes[writes.length - 1]!;
    this.#unsynced = last.ticket;
    this.#ack = last.ack ?? null;
    this.#prepared = false;
    // Before the sync, so that the node stops accepting writes while it runs. A check is seldom due.
    const space = this.#engine.checkSpaceAfter(bytes);
    if (space !== null) this.#events.space(space);
  }

  readonly #synced = (): void => {
    const ticket = this.#unsynced;
    this.#unsynced = -1;
    this.#compactTurn = true;
    const isSent = this.#ack !== null && sendAck(this.#ack);
    if (isSent) this.#acked = ticket;
    this.#events.durable(ticket, this.#acked, this.#ack !== null && !isSent);
  };

  #read(): void {
    const operation = this.#queue.shift()!;
    if (operation.kind !== 'read') return;
    const { from, to, maxBytes, into } = operation.range;
    let result: LogSlice | Error;
    try {
      result = this.#engine.read(from, to, maxBytes, into);
    } catch (error) {
      // A failed read only affects its caller: the log itself continues.
      result = error instanceof RangeError ? error : readError(error, `entries ${from} to ${to}`);
    }
    operation.answer(result);
  }

  #compact(): void {
    this.#compactTurn = false;
    const operation = this.#queue[0];
    if (this.#compactThrough > 0) {
      if (!this.#engine.compact(this.#compactThrough)) this.#compactThrough = 0;
    } else if (operation?.kind === 'compact') {
      this.#compactThrough = operation.through;
      this.#queue.shift();
    }
  }

  #vacuum(): void {
    const operation = this.#queue[0]!;
    if (operation.kind !== 'vacuum') return;
    // If this throws, the request stays, and is answered with the failure.
    const result = this.#engine.vacuum(operation.begins);
    this.#queue.shift();
    this.#prepared &&= !operation.begins;
    operation.answer(result);
  }

  #repair(): void {
    const operation = this.#queue[0]!;
    // If this throws, the request stays, and is answered with the failure.
    if (operation.kind === 'repair') operation.run();
    this.#queue.shift();
  }

  #setQuarantine(): void {
    const operation = this.#queue.shift()!;
    if (operation.kind !== 'quarantine') return;
    this.#engine.setQuarantine(operation.reason);
    operation.answer(undefined);
  }

  /** After a failure, which was reported, waiting writes are dropped; other requests are answered with the error. */
  #refuse(failure: CordwoodError): void {
    const operation = this.#queue.shift()!;
    if ('answer' in operation) operation.answer(failure);
  }

  #reportChange(): void {
    const { segments } = this.#engine;
    if (segments === this.#segments) return;
    this.#segments = segments;
    this.#events.changed();
  }
}
