import type { MessagePort } from 'node:worker_threads';
import { MAX_TRANSFER_BYTES } from '../../bytes/paging/page-device.ts';

/** The words that the node and the page thread share. */
export const Word = {
  /** Changes with each request, so that the thread can wait for all kinds at once. */
  bell: 0,
  /** 1 once the thread serves requests, and 1 once it is to end. */
  isUp: 1,
  isClosed: 2,
  /** The first words of two requests, which can be open at the same time. */
  job: 4,
  read: 8,
} as const;

/** The words of a request. For a job, a length of −1 asks to remove the file. A read gets back how much it has read. */
export const Field = { stage: 0, position: 1, length: 2 } as const;

/** After `failed`, the error is the last message on the port. */
export const Stage = { done: 0, asked: 1, full: 2, failed: 3 } as const;

const WORDS = 16;
const HEAD_BYTES = (4 + 8) * WORDS;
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
  /** The file of each request, by its first word. The numbers of files outgrow a word. */
  readonly files: Float64Array;
  readonly toWrite: Uint8Array;
  readonly read: Uint8Array;

  constructor(memory: SharedArrayBuffer = new SharedArrayBuffer(HEAD_BYTES + 2 * MAX_TRANSFER_BYTES)) {
    this.memory = memory;
    this.words = new Int32Array(memory, 0, WORDS);
    this.files = new Float64Array(memory, 4 * WORDS, WORDS);
    this.toWrite = new Uint8Array(memory, HEAD_BYTES, MAX_TRANSFER_BYTES);
    this.read = new Uint8Array(memory, HEAD_BYTES + MAX_TRANSFER_BYTES, MAX_TRANSFER_BYTES);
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
