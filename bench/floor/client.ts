import type { Socket } from 'node:net';
import { Fifo } from '../../lib/util/fifo.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { endOf, POP, PUSH, writeHeader } from './frames.ts';
import { flush, readFrames } from './sockets.ts';

type Answer = Uint8Array | undefined;

/** A connection to the floor's leader. Each call has a promise, and the calls of one tick share a write. */
export class FloorClient implements Disposable {
  readonly #socket: Socket;
  readonly #requests = new ByteWriter();
  readonly #waiting = new Fifo<(answer: Answer) => void>();

  /** An error of the socket ends the process. */
  constructor(socket: Socket) {
    this.#socket = socket;
    readFrames(socket, (bytes, start, end) => {
      for (let at = start, next; at < end; at = next) {
        const body = at + FRAME_HEADER_BYTES;
        next = endOf(bytes, at);
        this.#waiting.shift()!(next === body ? undefined : Buffer.from(bytes.subarray(body, next)));
      }
    });
    socket.on('end', () => socket.destroy(new Error("the floor's leader has ended")));
  }

  /** Copies the value before it returns. */
  push(value: Uint8Array): Promise<Answer> {
    const answer = this.#begin(PUSH, value.length);
    this.#requests.bytes(value);
    return answer;
  }

  /** Resolves to undefined if the stack is empty. */
  pop(): Promise<Answer> {
    return this.#begin(POP, 0);
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  #begin(kind: number, valueBytes: number): Promise<Answer> {
    if (this.#requests.position === 0) process.nextTick(this.#flush);
    writeHeader(this.#requests, kind, valueBytes);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  readonly #flush = (): void => flush(this.#requests, this.#socket);
}
