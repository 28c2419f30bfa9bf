import { randomInt } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { receiveMessageOnPort } from 'node:worker_threads';
import { copyBytes } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Absence, JobState, PageDevice, PageJob, PageRange } from '../../bytes/paging/page-device.ts';
import { lackedDescriptors } from '../../util/open-files.ts';
import { attempt, diskError, logClosed } from '../disk/disk-error.ts';
import { NodeDisk } from '../disk/node-disk.ts';
import { absenceOf, pageFilesIn, removePageFiles, RETRY_MS } from '../pages/page-directory.ts';
import { readLater } from '../pages/read-later.ts';
import { COPIES, JOB_RANGE, PageChannel, Stage, Word } from './page-channel.ts';
import { fromPlainError, type PlainError } from './thread-messages.ts';
import { WorkerThread } from './worker-thread.ts';

/** A wait is counted in slices, so that a process that was suspended in the middle of one does not blame its disk. */
const SLICES = 20;
/** Even a spinning disk needs less for one read. */
const SLOW_READ_MS = 25;
/**
 * How long a command retries failing disk reads. Giving up costs the node its cache, and a replay of its log.
 */
const MAX_RETRY_MS = 2000;

/** The pause before another start of a thread for which there were no descriptors. */
const RESTART_MS = 1000;

/** The thread says when it has started, when a job has ended (null), and why a request has failed. */
type Message = 'up' | null | PlainError;

/** The page thread as seen from the main thread. It starts when it is needed, so a node with little data has none. */
export class PageThread implements PageDevice {
  readonly lastFile: number;
  slowReadMs = 0;
  waitedMs = 0;
  readonly #path: string;
  readonly #timeoutMs: number;
  #running: { readonly thread: WorkerThread; readonly channel: PageChannel } | null = null;
  #onEnd: () => void = () => undefined;
  #failure: Error | null = null;
  #isHung = false;
  /** Resolves when the thread serves requests, or never will. */
  #started = Promise.resolve();
  #onStarted: () => void = () => undefined;
  #restart: NodeJS.Timeout | undefined;

  /** `path` is the data directory. `timeoutMs` bounds each wait for the disk. */
  constructor(path: string, timeoutMs: number) {
    this.#path = path;
    this.#timeoutMs = timeoutMs;
    this.lastFile = Math.max(0, ...onDisk((disk) => pageFilesIn(disk, path)));
    // Start the thread now, while the snapshot is being checked: loading the snapshot will need it.
    if (this.lastFile > 0) this.#channel();
  }

  get lackedDescriptor(): boolean {
    return this.#running?.channel.words[Word.lackedDescriptor] === 1;
  }

  newSeed(): number {
    return randomInt(2 ** 32);
  }

  async open(): Promise<void> {
    this.#channel();
    await this.#started;
    if (this.#failure !== null) throw this.#failure;
  }

  start({ file, position, bytes, seal }: PageJob, onEnd: () => void): void {
    const channel = this.#channel();
    this.#onEnd = onEnd;
    if (bytes !== null) copyBytes(bytes, 0, bytes.length, channel.toWrite, 0);
    channel.setRange(JOB_RANGE, { file, position, length: bytes?.length ?? -1 });
    channel.words[Word.seed] = seal?.seed ?? 0;
    channel.words[Word.parityAt] = seal?.parityAt ?? 0;
    ask(channel, Word.job);
  }

  state(wait: boolean): JobState {
    const channel = this.#channel();
    // A thread needs this thread's event loop to start.
    const stage = this.#stageOf(channel, Word.job, wait && Atomics.load(channel.words, Word.isUp) === 1);
    if (stage === Stage.asked) return 'running';
    return stage === Stage.done ? 'done' : 'full';
  }

  read(file: number, position: number, length: number, mayRetry = false): Uint8Array {
    for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
      const bytes = this.readMany([{ file, position, length }])[0]!;
      if (bytes.length === length || !mayRetry || waitedMs >= MAX_RETRY_MS) return bytes;
      this.#channel().waitWhile(Word.read, Stage.done, RETRY_MS);
    }
  }

  readCopies(file: number, position: number): Uint8Array {
    return this.readMany([{ file, position, length: COPIES }])[0]!;
  }

  absenceOf(range: PageRange): Absence | null {
    return onDisk((disk) => absenceOf(disk, this.#path, range));
  }

  readMany(ranges: readonly PageRange[]): Uint8Array[] {
    const channel = this.#channel();
    for (const [i, range] of ranges.entries()) channel.setRange(i, range);
    channel.words[Word.ranges] = ranges.length;
    const askedMs = performance.now();
    ask(channel, Word.read);
    this.#stageOf(channel, Word.read, true);
    const waitedMs = performance.now() - askedMs;
    this.waitedMs += waitedMs;
    let end = 0;
    const found = ranges.map(({ length }, i) => {
      const start = end;
      end += length;
      return channel.read.subarray(start, start + channel.range(i).length);
    });
    if (waitedMs > SLOW_READ_MS && waitedMs > SLOW_READ_MS * found.filter(({ length }) => length > 0).length)
      this.slowReadMs += waitedMs;
    return found;
  }

  readLater(ranges: readonly PageRange[]): Promise<Uint8Array[]> {
    return readLater(this.#path, ranges);
  }

  /** Ends the thread, and removes the files that are not to be kept. If the disk hangs, both are left behind. */
  async close(keeps: (file: number) => boolean = () => true): Promise<void> {
    const hasFailed = this.#failure !== null;
    this.#failure ??= logClosed();
    clearTimeout(this.#restart);
    if (this.#restart !== undefined) this.#onStarted();
    if (this.#running === null) return;
    const { thread, channel } = this.#running;
    Atomics.store(channel.words, Word.isClosed, 1);
    ring(channel);
    const ended = thread.join();
    if (this.#isHung) return void ended.catch(() => undefined);
    await ended;
    this.#onEnd();
    if (hasFailed) return;
    onDisk((disk) => {
      // If they cannot be listed now, the next start finds them.
      const unwanted = (attempt(() => pageFilesIn(disk, this.#path)) ?? []).filter((file) => !keeps(file));
      removePageFiles(disk, this.#path, unwanted);
    });
  }

  #channel(): PageChannel {
    if (this.#failure !== null) throw this.#failure;
    if (this.#running !== null) return this.#running.channel;
    const channel = new PageChannel();
    this.#startThread(channel);
    this.#started = new Promise((resolve) => (this.#onStarted = resolve));
    return channel;
  }

  #startThread(channel: PageChannel): void {
    const thread = new WorkerThread('page-worker', { path: this.#path, memory: channel.memory });
    thread.port.once('message', () => this.#onStarted());
    thread.port.on('message', (error: Message) => {
      if (error === 'up') return;
      if (error !== null) this.#failure ??= diskError(fromPlainError(error));
      this.#onEnd();
    });
    const fail = (error: unknown): void => {
      this.#failure ??= error as Error;
      setImmediate(this.#onStarted);
      this.#onEnd();
    };
    const restart = (): void => {
      try {
        this.#startThread(channel);
      } catch (error) {
        fail(error);
      }
    };
    thread.ended.catch((error: unknown) => {
      const hasServed = Atomics.load(channel.words, Word.isUp) === 1;
      if (hasServed || this.#failure !== null || !lackedDescriptors(error)) {
        fail(error);
        return;
      }
      // The request stays in the channel, and the data in memory.
      thread.join().catch(() => undefined);
      this.#restart = setTimeout(restart, RESTART_MS);
    });
    this.#running = { thread, channel };
  }

  #stageOf(channel: PageChannel, word: number, wait: boolean): number {
    for (let slice = 1; wait && !channel.waitWhile(word, Stage.asked, this.#timeoutMs / SLICES); slice++) {
      if (slice < SLICES) continue;
      this.#isHung = true;
      const message =
        `The disk has not responded for ${this.#timeoutMs} ms, and a command needs data from the page ` +
        `files in ${this.#path}. No data is lost: check this node's disk, then restart the node.`;
      throw (this.#failure = new CordwoodError('LOG_FAILED', message));
    }
    const stage = Atomics.load(channel.words, word);
    if (stage !== Stage.failed) return stage;
    let error: Message = null;
    while (error === null || error === 'up')
      error = receiveMessageOnPort(this.#running!.thread.port)!.message as Message;
    throw (this.#failure = diskError(fromPlainError(error)));
  }
}

function ask(channel: PageChannel, word: number): void {
  Atomics.store(channel.words, word, Stage.asked);
  ring(channel);
}

function onDisk<T>(action: (disk: NodeDisk) => T): T {
  try {
    return action(new NodeDisk());
  } catch (error) {
    throw diskError(error);
  }
}

function ring(channel: PageChannel): void {
  channel.signal(Word.bell, (channel.words[Word.bell]! + 1) | 0);
}
