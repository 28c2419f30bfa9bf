import type { Writable } from 'node:stream';
import { rescue, type Taken, visibleText } from '../terminal/print.ts';

/** Collected output is written once it reaches this size, even in the middle of a turn. */
const WRITE_BYTES = 64 << 10;

/** A reply that holds what its line has taken from the cluster. */
export interface TakenReply {
  readonly text: string;
  readonly what: Taken;
}

/** The place of a reply in the output; null until the reply is there. */
export interface DueReply {
  reply: string | TakenReply | null;
}

export interface ReplyWriterEvents {
  /** Called when every reply that was due has been written. */
  onReply(): void;
  /** Called when replies have been written or the output has room again. */
  onWritten(): void;
}

/** Writes replies in the order in which their places were reserved, in whatever order they come. */
export class ReplyWriter {
  readonly #output: Writable;
  readonly #events: ReplyWriterEvents;
  /** Replies that are due, in order; those at the front that have come are written. */
  readonly #due: DueReply[] = [];
  #first = 0;
  #gathered: string[] = [];
  #gatheredBytes = 0;
  /** Those of the collected replies that exist nowhere else. */
  #taken: TakenReply[] = [];
  /** Whether any reply so far was one of those. */
  #hasTaken = false;
  #scheduled = false;
  #blocked = false;

  constructor(output: Writable, events: ReplyWriterEvents) {
    this.#output = output;
    this.#events = events;
    const onRoom = (): void => {
      this.#blocked = false;
      this.#write();
      // These may have been the last replies, and nothing else would check for that.
      events.onWritten();
    };
    // An output that has ended takes everything, and tells the writer that it is lost.
    for (const event of ['drain', 'error', 'close']) output.on(event, onRoom);
  }

  /** Number of replies that have not come, or that wait for an earlier one. */
  get due(): number {
    return this.#due.length - this.#first;
  }

  /** Whether the output is not being read. */
  get isBlocked(): boolean {
    return this.#blocked;
  }

  /** Whether every reply has been handed to the output. */
  get isDone(): boolean {
    return this.due === 0 && this.#gathered.length === 0 && !this.#blocked;
  }

  /** Reserves the next place. */
  reserve(): DueReply {
    const due: DueReply = { reply: null };
    this.#due.push(due);
    return due;
  }

  settle(due: DueReply, reply: string | TakenReply): void {
    due.reply = reply;
    if (this.#due[this.#first] !== due) return;
    while (this.#first < this.#due.length) {
      const { reply } = this.#due[this.#first]!;
      if (reply === null) break;
      const text = typeof reply === 'string' ? reply : reply.text;
      if (typeof reply !== 'string') this.#taken.push(reply);
      this.#gathered.push(text);
      this.#gatheredBytes += text.length + 1;
      this.#first++;
    }
    if (this.#first > 1_024 && this.#first * 2 > this.#due.length) {
      this.#due.splice(0, this.#first);
      this.#first = 0;
    }
    if (this.#gatheredBytes >= WRITE_BYTES) this.#write();
    else if (!this.#scheduled) {
      // Replies that arrive together are sent in one write.
      this.#scheduled = true;
      setImmediate(() => {
        this.#scheduled = false;
        this.#write();
        this.#events.onWritten();
      });
    }
  }

  #write(): void {
    if (this.#blocked || this.#gathered.length === 0) return;
    const text = `${this.#gathered.join('\n')}\n`;
    const taken = this.#taken;
    if (taken.length > 0) this.#hasTaken = true;
    this.#taken = [];
    this.#gathered = [];
    this.#gatheredBytes = 0;
    const output = this.#output;
    const isTerminal = 'isTTY' in output && output.isTTY === true;
    const onWritten = (error: Error | null | undefined): void => {
      if (!error) return;
      rescue(
        error,
        taken.map(({ text, what }) => ({ text: `${text}\n`, what })),
      );
    };
    const isRoom = output.write(
      isTerminal ? visibleText(text) : text,
      // Also without anything taken in this write: earlier replies may still be in the pipe.
      this.#hasTaken ? onWritten : undefined,
    );
    if (!isRoom) this.#blocked = true;
    if (this.due === 0) this.#events.onReply();
  }
}
