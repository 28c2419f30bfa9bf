import type { MessagePort } from 'node:worker_threads';
import { MAX_READS, MAX_TRANSFER_BYTES, type PageRange } from '../../bytes/paging/page-device.ts';

/** The words that the node and the page thread share. */
export const Word = {
  /** Changes with each request, so that the thread can wait for all kinds at once. */
  bell: 0,
  /** 1 once the thread serves requests, and 1 once it is to end. */
  isUp: 1,
  isClosed: 2,
  /** The stages of two requests, which can be open at the same time. */
  job: 3,
  read: 4,
  /** How many ranges are to be read. */
  ranges: 5,
  /** The `BlockSeal` of the job. If it has none, `parityAt` is 0. */
  seed: 6,
  parityAt: 7,
  /** 1 if the last read failed because no file descriptor was free. */
  lackedDescriptor: 8,
} as const;

/**
 * The ranges of the requests, by number. For a job, a length of −1 asks to remove the file. A read gets back how much it
 * has read, and one that is alone may ask for `COPIES`.
 */
export const JOB_RANGE: number = MAX_READS;
/** As a length: the second copies of the record at that position. */
export const COPIES = -2;
const RANGE_FIELDS = 3;

/** After `failed`, the error is the last message on the port. */
export const Stage = { done: 0, asked: 1, full: 2, failed: 3 } as const;

const WORDS = 16;
const FIELDS = RANGE_FIELDS * (MAX_READS + 1);
const HEAD_BYTES = 4 * WORDS + 8 * FIELDS;
/** How often a side looks for the other before it sleeps. Waking a thread takes longer than a read from the kernel's cache. */
const SPINS = 1000;

export interface PageThreadTask {
  readonly port: MessagePort;
  readonly path: string;
  readonly memory: SharedArrayBuffer;
}

/** The memory through which the node talks to its page thread. It needs no event loop, so a command can wait for a page. */
export class PageChannel {
  readonly memory: SharedArrayBuffer;
  readonly words: Int32Array;
  readonly toWrite: Uint8Array;
  readonly read: Uint8Array;
  /** The numbers of files outgrow a word. */
  readonly #ranges: Float64Array;

  constructor(memory: SharedArrayBuffer = new SharedArrayBuffer(HEAD_BYTES + 2 * MAX_TRANSFER_BYTES)) {
    this.memory = memory;
    this.words = new Int32Array(memory, 0, WORDS);
    this.#ranges = new Float64Array(memory, 4 * WORDS, FIELDS);
    this.toWrite = new Uint8Array(memory, HEAD_BYTES, MAX_TRANSFER_BYTES);
    this.read = new Uint8Array(memory, HEAD_BYTES + MAX_TRANSFER_BYTES, MAX_TRANSFER_BYTES);
  }

  range(number: number): PageRange {
    const at = RANGE_FIELDS * number;
    const ranges = this.#ranges;
    return { file: ranges[at]!, position: ranges[at + 1]!, length: ranges[at + 2]! };
  }

  setRange(number: number, { file, position, length }: PageRange): void {
    const at = RANGE_FIELDS * number;
    this.#ranges[at] = file;
    this.#ranges[at + 1] = position;
    this.#ranges[at + 2] = length;
  }

  /** Sets a word, and wakes the side that waits for it. */
  signal(word: number, value: number): void {
    Atomics.store(this.words, word, value);
    Atomics.notify(this.words, word);
  }

  /** Waits until a word no longer has `value`. Returns false if it still has after `timeoutMs`. */
  waitWhile(word: number, value: number, timeoutMs: number): boolean {
    const { words } = this;
    for (let spins = 0; spins < SPINS; spins++) if (Atomics.load(words, word) !== value) return true;
    // A wake-up may be a late one for the request before.
    while (Atomics.load(words, word) === value)
      if (Atomics.wait(words, word, value, timeoutMs) === 'timed-out') return false;
    return true;
  }
}
