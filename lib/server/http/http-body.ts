import { IncomingMessage, type ServerResponse } from 'node:http';
import { CordwoodError } from '../../../protocol/errors.ts';
import { FREE_BYTES, type InputMemory, Upload } from '../memory/input-memory.ts';
import { waitForMemory } from '../routes/wait-for-memory.ts';

const NO_BODY = Buffer.alloc(0);

/**
 * A request that says when it has arrived as a whole. Node announces it as soon as it has parsed the headers, although a
 * small body is nearly always in the same packet. To read that as a stream would take four listeners and several ticks.
 */
export class ArrivingRequest extends IncomingMessage {
  onComplete: (() => void) | null = null;
  /** How much of the body has arrived. */
  bodyBytes = 0;

  override push(chunk: unknown, encoding?: BufferEncoding): boolean {
    const hasRoom = super.push(chunk, encoding);
    if (chunk === null) this.onComplete?.();
    else this.bodyBytes += (chunk as Buffer).length;
    return hasRoom;
  }
}

/**
 * Reads a request's body, as far as there is capacity for it. Throws or rejects with `CordwoodError`: `TOO_LARGE`,
 * `BUSY`, `CONNECTION_LOST`, `MALFORMED`; the rest of the body is then not read.
 */
export function readBody(
  incoming: ArrivingRequest,
  maxBytes: number,
  reservation: BodyReservation,
): Promise<Uint8Array> {
  const { headers } = incoming;
  const announced = Number(headers['content-length'] ?? 0);
  // A body that is announced as too large is not read at all; one without an announced size is read up to the limit.
  if (announced > maxBytes) throw tooLarge(maxBytes);
  // Its 'close' event has already fired, so waiting for it would never end.
  if (incoming.destroyed) throw clientGone();
  // Node stops reading at its high-water mark, so only a body below that arrives without being asked for.
  const isSmall = announced < Math.min(incoming.readableHighWaterMark, FREE_BYTES);
  if (!isSmall || headers['transfer-encoding'] !== undefined)
    return streamBody(incoming, maxBytes, reservation);
  return new Promise((resolve, reject) => {
    const finish = (): void => {
      const body = bufferedBody(incoming);
      if (body.length === announced) resolve(body);
      else reject(notWhole(body.length, announced));
    };
    if (incoming.complete) {
      finish();
      return;
    }
    incoming.onComplete = finish;
    incoming.on('close', () => {
      if (!incoming.complete) reject(clientGone());
    });
  });
}

/** Returns the body of a request that has arrived completely. Each `read` returns only the bytes of one packet. */
function bufferedBody(incoming: IncomingMessage): Buffer {
  const first = (incoming.read() as Buffer | null) ?? NO_BODY;
  if (incoming.readableLength === 0) return first;
  const chunks = [first];
  while (incoming.readableLength > 0) chunks.push(incoming.read() as Buffer);
  return Buffer.concat(chunks);
}

function streamBody(
  incoming: IncomingMessage,
  maxBytes: number,
  reservation: BodyReservation,
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    let isWhole = false;
    const fail = (error: Error): void => {
      incoming.removeAllListeners('data');
      incoming.pause();
      chunks.length = 0;
      reservation.release();
      reject(error);
    };
    reservation.onStall = () => {
      const why = 'the upload of the request body stalled, and other requests need its buffer memory';
      if (!isWhole) fail(new CordwoodError('BUSY', `${why}: retry the request`));
    };
    incoming.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > maxBytes) {
        fail(tooLarge(maxBytes));
        return;
      }
      chunks.push(chunk);
      const wait = reservation.reserve(chunk.length);
      if (wait === null) return;
      incoming.pause();
      wait.then(() => incoming.resume(), fail);
    });
    incoming.once('end', () => {
      isWhole = true;
      const body = chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
      chunks.length = 0;
      const announced = Number(incoming.headers['content-length'] ?? body.length);
      if (body.length === announced) resolve(body);
      else reject(notWhole(body.length, announced));
    });
    const lost = (): void => {
      // Every request closes at its end, and an error costs several microseconds.
      if (!isWhole) reject(clientGone());
    };
    incoming.once('error', lost);
    incoming.once('close', lost);
  });
}

function tooLarge(maxBytes: number): CordwoodError {
  return new CordwoodError('TOO_LARGE', `the body is larger than ${maxBytes} bytes`);
}

/** Node's parser passes only whole bodies, so this guards against a change in how Node hands them over. */
function notWhole(bytes: number, announced: number): CordwoodError {
  const message = `${bytes} bytes of the body were read, but Content-Length is ${announced}. The request was not executed`;
  return new CordwoodError('MALFORMED', message);
}

function clientGone(): CordwoodError {
  return new CordwoodError('CONNECTION_LOST', 'the client disconnected');
}

/** The memory of one body, before and after its decompression. It is released when the reply is finished, if not before. */
export class BodyReservation {
  onStall: (() => void) | null = null;
  readonly #memory: InputMemory;
  readonly #outgoing: ServerResponse;
  readonly #maxBytes: number;
  readonly #maxWaitMs: number;
  #bytes = 0;
  #upload: Upload | null = null;

  constructor(memory: InputMemory, outgoing: ServerResponse, maxBytes: number, maxWaitMs: number) {
    this.#memory = memory;
    this.#outgoing = outgoing;
    this.#maxBytes = maxBytes;
    this.#maxWaitMs = maxWaitMs;
  }

  /** Takes memory for `bytes` more. Returns null if there was some. Otherwise read no further until the promise resolves. */
  reserve(bytes: number): Promise<void> | null {
    const outgoing = this.#outgoing;
    this.#bytes += bytes;
    if (this.#bytes <= FREE_BYTES) return null;
    // A body may still be decompressed after its client has gone, and nothing would give that memory back.
    if (outgoing.destroyed) return Promise.reject(clientGone());
    if (this.#upload === null) {
      this.#upload = new Upload(this.#memory, () => this.onStall?.());
      outgoing.once('close', () => this.release());
    }
    const { 'content-length': length, 'content-encoding': coding } = outgoing.req.headers;
    const wholeBytes = length === undefined || coding !== undefined ? this.#maxBytes : Number(length);
    const wait = this.#upload.growTo(this.#bytes, wholeBytes);
    return wait && waitForMemory(wait, outgoing, this.#maxWaitMs);
  }

  release(): void {
    this.#upload?.release();
  }
}
