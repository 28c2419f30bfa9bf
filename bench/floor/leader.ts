import type { Socket } from 'node:net';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { batchOf, MAX_BATCH_BYTES, tagOf } from './frames.ts';
import type { Log } from './log.ts';
import { flush, listen, readFrames } from './sockets.ts';
import { ValueStack } from './value-stack.ts';

/** The second follower gets small batches together, within the limits that the product has for a spare follower. */
const HOLD_MS = 48;
const MAX_HELD_BATCHES = 64;
const MAX_HELD_BYTES = 256 << 10;
const MAX_HELD_BATCH_BYTES = 64 << 10;

/** As in the product, acks return on a connection of their own. */
export type LeaderPorts = Readonly<Record<'clients' | 'batches' | 'acks', number>>;

/** Consecutive requests of one client. `end` counts from the first request of their batch. */
interface RequestRun {
  readonly client: Socket;
  readonly end: number;
}

interface Batch {
  readonly bytes: Buffer;
  readonly runs: readonly RequestRun[];
  isAcked: boolean;
}

/** Answers requests once they are durable in its own log and in a follower's. One batch is in flight while the next one grows. */
export class Leader {
  readonly stack: ValueStack = new ValueStack();
  readonly #log: Log;
  readonly #followers: Socket[] = [];
  readonly #requests = new ByteWriter();
  #runs: RequestRun[] = [];
  #inFlight: Batch | null = null;
  /** The number of the last batch that was sent. */
  #number = 0;
  readonly #held = new ByteWriter();
  #heldBatches = 0;
  #heldUntilMs = 0;
  readonly #answers = new ByteWriter();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Both followers must connect before the first client does. */
  async listen(): Promise<LeaderPorts> {
    return {
      clients: await listen((client) => this.#serve(client)),
      batches: await listen((follower) => this.#followers.push(follower)),
      acks: await listen((follower) =>
        readFrames(follower, (bytes, _start, end) => this.#onAck(tagOf(bytes, end - FRAME_HEADER_BYTES))),
      ),
    };
  }

  #serve(client: Socket): void {
    readFrames(client, (bytes, start, end) => {
      this.#requests.bytes(bytes, start, end);
      this.#runs.push({ client, end: this.#requests.position });
      this.#propose();
    });
  }

  #propose(): void {
    if (this.#inFlight !== null || this.#runs.length === 0) return;
    // A follower that is far behind must catch up first. Its next ack leads here again.
    if (this.#followers.some(({ writableLength }) => writableLength > MAX_BATCH_BYTES)) return;
    const bytes = batchOf(++this.#number, this.#requests);
    this.#log.append(bytes, 0, bytes.length, this.#number);
    this.#followers[0]!.write(bytes);
    this.#sendToSpare(bytes);
    this.#inFlight = { bytes, runs: this.#runs, isAcked: false };
    this.#requests.clear();
    this.#runs = [];
  }

  #sendToSpare(batch: Buffer): void {
    const spare = this.#followers[1]!;
    const isLarge = batch.length > MAX_HELD_BATCH_BYTES;
    const nowMs = performance.now();
    if (!isLarge) {
      this.#held.bytes(batch);
      const hasRoom = ++this.#heldBatches < MAX_HELD_BATCHES && this.#held.position < MAX_HELD_BYTES;
      if (hasRoom && nowMs < this.#heldUntilMs) return;
    }
    if (this.#heldBatches > 0) flush(this.#held, spare);
    if (isLarge) spare.write(batch);
    this.#heldBatches = 0;
    this.#heldUntilMs = nowMs + HOLD_MS;
  }

  #onAck(number: number): void {
    const batch = this.#inFlight;
    if (batch === null) this.#propose();
    else if (number === this.#number && !batch.isAcked) {
      batch.isAcked = true;
      if (this.#log.isDurable(number)) this.#commit(batch);
      else void this.#log.untilDurable(number).then(() => this.#commit(batch));
    }
  }

  #commit({ bytes, runs }: Batch): void {
    let start = 0;
    for (const { client, end } of runs) {
      this.stack.apply(bytes, FRAME_HEADER_BYTES + start, FRAME_HEADER_BYTES + end, this.#answers);
      flush(this.#answers, client);
      start = end;
    }
    this.#inFlight = null;
    this.#propose();
  }
}
