// Imported because the global is a getter that is called on each access.
import { performance } from 'node:perf_hooks';
import { type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { faultWaitFor } from '../directory/waiting-disk.ts';
import { keepDescriptors } from '../disk/descriptor-reserve.ts';
import { diskError } from '../disk/disk-error.ts';
import { FileCheck } from '../engine/file-check.ts';
import { LogScheduler, type LogSchedulerEvents } from '../engine/log-scheduler.ts';
import type { LogSizes, LogSlice } from '../log-store.ts';
import { GradualRemoval } from '../disk/gradual-removal.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { type DiskSpace, isWorthReporting, lowMark } from '../disk/disk.ts';
import { SMALL_SHARE } from '../segments/segment-writer.ts';
import { type OpenedLogFiles, openLogFiles } from '../engine/open-log-files.ts';
import { Scrubber } from '../engine/scrubber.ts';
import {
  decodeAppend,
  type FromLogThread,
  fromPortBytes,
  type LogThreadTask,
  type PortSlice,
  type ToLogThread,
  toPlainError,
} from './thread-messages.ts';
import { PreallocationTiming } from './preallocation-timing.ts';
import { RingReader } from './thread-ring.ts';
import type { LogEngine } from '../engine/log-engine.ts';
import type { LogRebuilder } from '../engine/log-rebuilder.ts';
import { SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import { viewOf } from '../../../protocol/byte-writer.ts';
import { takeTask } from './take-task.ts';

export { prepareThread } from '../../util/preloads.ts';

/**
 * The log thread: one task that lasts as long as the log is open. It sleeps on its ring. Once woken, it takes every
 * message that has arrived, does one step, checks the ring again, and continues until nothing is left. Appends that
 * arrive during an fdatasync therefore share one write and one fdatasync, however many they are.
 */
export default function serveLog(task: LogThreadTask): Promise<void> {
  const send = (message: FromLogThread): void => task.port.postMessage(message);
  const disk = new CountingDisk(task.done);
  disk.patient = true;
  const faults = (disk.faults = faultWaitFor(task.path));
  disk.onUnsynced = (directory, { message }) =>
    send({ kind: 'unsynced', where: { directory, reason: message } });
  let thread: LogThread | null = null;
  const options = {
    sizes: task.sizes,
    owner: task.owner,
    peers: task.peers,
    isJournal: task.create,
    waitForRoom: () => thread?.waitForRoom() ?? false,
  };
  let opened: OpenedLogFiles;
  try {
    opened = openLogFiles(disk, task.path, options, task.create, ({ latest }) =>
      send({ kind: 'snapshots', latest }),
    );
    faults.check();
    // Stop waiting out disk faults: from now on, appends would be stuck behind a read that is being retried.
    disk.faults = null;
  } catch (error) {
    send({ kind: 'failed', error: toPlainError(diskError(faults.failure ?? error)) });
    task.port.close();
    return Promise.resolve();
  }
  const { engine, recovery } = opened;
  send({ kind: 'opened', recovery, stats: engine.stats });
  const releaseReserve = keepDescriptors('log');
  return new Promise<void>((resolve) => {
    thread = new LogThread(task, disk, opened, resolve);
  }).finally(releaseReserve);
}

/** Additional time between two checks of the free space while the log is idle. */
const SPACE_REST_MS = 9_000;
/** How long a write that finds no space waits before it is retried. */
const ROOM_INTERVAL_MS = 200;
/** The longest sleep: in between, the thread's own event loop learns whether the node still exists. */
const MAX_SLEEP_MS = 10_000;
/** Pause between two complete readings of the data at rest. */
const SCRUB_REST_MS = 30_000;
/** While no append can be delayed, page files are read so many times faster: 10 GiB in 11 minutes, not in three hours. */
const IDLE_SCRUB_SPEED = 16;

class LogThread {
  readonly #port: MessagePort;
  readonly #ring: RingReader;
  readonly #sizes: LogSizes;
  readonly #disk: NodeDisk;
  readonly #engine: LogEngine;
  readonly #rebuilder: LogRebuilder;
  readonly #scheduler: LogScheduler;
  readonly #scrubber: Scrubber;
  readonly #fileCheck: FileCheck;
  readonly #removal = new GradualRemoval();
  readonly #done: () => void;
  readonly #shared = new Map<number, SharedArrayBuffer>();
  #loose: Uint8Array[] = [];
  #closing = false;
  readonly #scrubbing: PeriodicTask;
  readonly #spaceChecks: PeriodicTask;
  readonly #timing: PreallocationTiming;
  /** When this round of the scrubber began, in milliseconds since 1970. */
  #roundMs = 0;
  /** For how long this round of the scrubber has run at the higher speed. It rests for as long again. */
  #hurriedMs = 0;
  /** The free space that the node was last told of. */
  #reportedBytes = Infinity;
  /** See `LogStore.checkSpace`. It is not done on arrival, which may be in the middle of a write. */
  #neededBytes = 0;
  #isSpaceWanted = false;
  readonly #never = new Int32Array(new SharedArrayBuffer(4));

  /** Begins to work in the next turn, and calls `done` when the log is closed. */
  constructor(
    { create, owner, port, ring, path, sizes }: LogThreadTask,
    disk: NodeDisk,
    { engine, rebuilder }: OpenedLogFiles,
    done: () => void,
  ) {
    this.#port = port;
    this.#ring = new RingReader(ring);
    this.#sizes = sizes;
    this.#disk = disk;
    disk.removal = this.#removal;
    this.#engine = engine;
    this.#rebuilder = rebuilder;
    this.#done = done;
    const events: LogSchedulerEvents = {
      durable: (ticket, acked, owed) => this.#ring.durable(ticket, acked, owed),
      failed: (error) => this.#send({ kind: 'failed', error: toPlainError(error) }),
      changed: () => this.#send({ kind: 'stats', stats: engine.stats }),
      space: (space) => this.#reportSpace(space),
    };
    this.#scheduler = new LogScheduler(engine, events, sizes.maxGroupBytes);
    this.#timing = new PreallocationTiming(this.#scheduler, sizes.fillBytes / SMALL_SHARE);
    this.#fileCheck = new FileCheck(new NodeDisk(), engine, path, owner, create);
    this.#scrubber = new Scrubber(new NodeDisk(), engine, `${path}/${SNAPSHOT_DIRECTORY}`, (damage) => {
      this.#send({ kind: 'damage', damage });
    });
    const now = performance.now();
    const { scrubIntervalMs, spaceIntervalMs } = sizes;
    this.#scrubbing = new PeriodicTask(scrubIntervalMs, now + scrubIntervalMs, this.#scrub);
    this.#spaceChecks = new PeriodicTask(spaceIntervalMs, now, this.#checkSpace);
    // The node's thread ended without closing the log: its appends are kept, as they would be after a crash.
    this.#port.on('close', () => {
      this.#closing = true;
    });
    setImmediate(this.#run);
  }

  /**
   * Blocks this thread while the disk is full, as a slow disk would, except that it can still compact. The wait ends
   * when there is space or the log is closed.
   */
  waitForRoom(): boolean {
    const space = this.#engine.checkSpace();
    if (space !== null) this.#reportSpace(space);
    Atomics.wait(this.#never, 0, 0, ROOM_INTERVAL_MS);
    this.#drain();
    return this.#scheduler.compactForRoom() || !this.#closing;
  }

  readonly #scrub = (nowMs: number): number => {
    const { scrubIntervalMs } = this.#sizes;
    const before = this.#scrubber.rounds;
    this.#scrubber.step();
    // A small log is read in no time: without a pause, scrubbing would cause most of an idle node's CPU use.
    if (this.#scrubber.rounds !== before) {
      if (before > 0) this.#send({ kind: 'verified', sinceMs: this.#roundMs });
      this.#roundMs = Date.now();
      const restMs = SCRUB_REST_MS + this.#hurriedMs;
      this.#hurriedMs = 0;
      return restMs;
    }
    if (!this.#scrubber.isInPages || nowMs - this.#timing.workedMs < scrubIntervalMs) return 0;
    this.#hurriedMs += scrubIntervalMs / IDLE_SCRUB_SPEED;
    return scrubIntervalMs / IDLE_SCRUB_SPEED - scrubIntervalMs;
  };

  readonly #checkSpace = (nowMs: number): number => {
    this.#isSpaceWanted = false;
    const space = this.#scheduler.checkSpace(this.#neededBytes);
    if (space === null) return 0;
    const { lowSpaceBytes, spaceIntervalMs } = this.#sizes;
    this.#reportSpace(space);
    // An idle log does not fill the disk; if another program does, that is noticed soon after the next write.
    const isIdle = nowMs - this.#timing.workedMs > spaceIntervalMs;
    return isIdle && space.freeBytes >= lowMark(space, lowSpaceBytes) ? SPACE_REST_MS : 0;
  };

  #reportSpace(space: DiskSpace): void {
    if (!isWorthReporting(space, this.#reportedBytes, this.#sizes.lowSpaceBytes)) return;
    this.#reportedBytes = space.freeBytes;
    this.#send({ kind: 'space', space });
  }

  /** Works until there has been nothing to do for a while, then yields to the event loop. */
  readonly #run = (): void => {
    this.#workUntilTaskIsDue();
    if (this.#closing) {
      this.#finish();
      return;
    }
    for (const task of [this.#scrubbing, this.#spaceChecks]) task.runIfDue(performance.now());
    setImmediate(this.#run);
  };

  /**
   * Also returns when the log is closing. The loop has a function of its own, because V8 would discard its compiled code
   * when a periodic task first runs.
   */
  #workUntilTaskIsDue(): void {
    for (let asleep = false; !asleep;) {
      const worked = this.#work();
      if (this.#closing) return;
      const now = performance.now();
      if (worked) {
        this.#timing.worked(now);
        // After an idle time, the next check may be ten seconds away, and writes can fill the disk sooner.
        this.#spaceChecks.hurry(now);
      }
      if (this.#isSpaceWanted) this.#checkSpace(now);
      if (now >= this.#removal.dueMs) this.#removal.step();
      const isPreparing = this.#scheduler.next === 'prepare';
      if (isPreparing && this.#timing.admitsStep(now)) {
        // No caller waits for preparation, but appends would have to wait for it.
        this.#disk.patient = false;
        this.#scheduler.step();
        this.#disk.patient = true;
        continue;
      }
      const taskMs = Math.min(now + MAX_SLEEP_MS, this.#scrubbing.dueMs, this.#spaceChecks.dueMs);
      const wakeMs = Math.min(taskMs, this.#removal.dueMs, isPreparing ? this.#timing.quietAtMs : Infinity);
      asleep = wakeMs <= now || (this.#ring.sleep(wakeMs - now) && performance.now() >= taskMs);
    }
  }

  #handleOther(message: ToLogThread): void {
    switch (message.kind) {
      case 'share':
        this.#shared.set(message.id, message.buffer);
        break;
      case 'forget':
        this.#shared.delete(message.id);
        break;
      case 'loose':
        this.#loose.push(fromPortBytes(message.bytes));
        break;
      case 'read': {
        const into = message.into === null ? null : fromPortBytes(message.into);
        this.#scheduler.read({ ...message.range, into }, (result) => this.#answer(message.id, result));
        break;
      }
      case 'compact':
        this.#scheduler.compact(message.through);
        break;
      case 'vacuum':
        this.#scheduler.vacuum(message.begins, (result) => this.#answer(message.id, result));
        break;
      case 'checkSpace':
        this.#reportedBytes = Infinity;
        this.#neededBytes = message.neededBytes;
        this.#isSpaceWanted = true;
        break;
      case 'checkFiles':
        this.#repair(message.id, () => this.#fileCheck.run(message.needed));
        break;
      case 'offer':
        this.#repair(message.id, () => this.#rebuilder.offer(message.range));
        break;
      case 'rebuild':
        this.#repair(message.id, () => this.#rebuilder.rebuild(message.help));
        break;
      case 'quarantine':
        this.#rebuilder.release();
        this.#scheduler.setQuarantine(message.reason, (result) => this.#answer(message.id, result));
        break;
      case 'close':
        this.#closing = true;
        break;
    }
  }

  #repair(id: number, call: () => object): void {
    this.#scheduler.repair(call, (result) => {
      this.#send({ kind: 'stats', stats: this.#engine.stats });
      this.#send({
        kind: 'answer',
        id,
        ...(result instanceof Error ? { error: toPlainError(result) } : { result }),
      });
    });
  }

  #drain(): void {
    for (let fields = this.#ring.read(); fields !== null; fields = this.#ring.read()) {
      if (fields.length > 0) {
        this.#scheduler.append(decodeAppend(fields, this.#shared, this.#loose));
        continue;
      }
      const received = receiveMessageOnPort(this.#port);
      if (received !== undefined) this.#handleOther(received.message as ToLogThread);
    }
    if (this.#ring.starved) this.#send({ kind: 'room' });
  }

  /** Does all pending work. Returns whether any writes became durable. */
  #work(): boolean {
    this.#drain();
    for (let worked = false; ;) {
      const next = this.#scheduler.next;
      if (next === null || next === 'prepare') return worked;
      this.#scheduler.step();
      if (next === 'sync') worked = true;
      // There is nothing to decide between a write and its sync: messages that arrive meanwhile wait for the next
      // block.
      if (next !== 'write') this.#drain();
    }
  }

  #finish(): void {
    this.#scrubber.close();
    this.#scheduler.close();
    this.#removal.finish();
    // Deno's ports have no such method.
    if ('removeAllListeners' in this.#port) this.#port.removeAllListeners();
    this.#port.close();
    this.#done();
  }

  #answer(id: number, result: LogSlice | Error | number | null | undefined): void {
    if (result instanceof Error) this.#send({ kind: 'answer', id, error: toPlainError(result) });
    else if (typeof result !== 'object' || result === null) this.#send({ kind: 'answer', id, result });
    else {
      const { buffer } = result.bytes;
      const slice: PortSlice = { ...result, bytes: viewOf(result.bytes) };
      this.#send({ kind: 'answer', id, result: slice }, buffer instanceof SharedArrayBuffer ? [] : [buffer]);
    }
  }

  #send(message: FromLogThread, transfer: ArrayBuffer[] = []): void {
    this.#port.postMessage(message, transfer);
  }
}

/** A task of the log thread that is repeated at intervals. */
export class PeriodicTask {
  dueMs: number;
  readonly #intervalMs: number;
  readonly #run: (nowMs: number) => number;

  /** A task without an interval never runs. `run` returns how long to pause beyond the interval. */
  constructor(intervalMs: number, firstMs: number, run: (nowMs: number) => number) {
    this.#intervalMs = intervalMs > 0 ? intervalMs : Infinity;
    this.dueMs = intervalMs > 0 ? firstMs : Infinity;
    this.#run = run;
  }

  /** Ends a longer pause: the task runs at most one interval from now. */
  hurry(nowMs: number): void {
    this.dueMs = Math.min(this.dueMs, nowMs + this.#intervalMs);
  }

  runIfDue(nowMs: number): void {
    if (this.dueMs <= nowMs) this.dueMs = nowMs + this.#intervalMs + this.#run(nowMs);
  }
}

/** Counts the bytes read in memory that another thread can see: `memory` holds one float64. */
class CountingDisk extends NodeDisk {
  readonly #done: Float64Array;

  constructor(memory: SharedArrayBuffer) {
    super();
    this.#done = new Float64Array(memory);
  }

  override read(fd: number, into: Uint8Array, offset: number, length: number, position: number): number {
    const bytes = super.read(fd, into, offset, length, position);
    this.#done[0]! += bytes;
    return bytes;
  }
}

takeTask('log-worker', serveLog);
