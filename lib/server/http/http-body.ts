import { IncomingMessage, type ServerResponse } from 'node:http';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';

interface BodyLimits {
  readonly maxBytes: number;
  /** A request that has taken capacity and sends nothing for this long loses it as soon as others wait for capacity. */
  readonly silenceMs: number;
}

const RECHECK_MS = 500;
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
  limits: BodyLimits,
  reservation: BodyReservation,
): Promise<Uint8Array> {
  const { headers } = incoming;
  const announced = Number(headers['content-length'] ?? 0);
  // A body that is announced as too large is not read at all; one without an announced size is read up to the limit.
  if (announced > limits.maxBytes) throw tooLarge(limits.maxBytes);
  // Its 'close' event has already fired, so waiting for it would never end.
  if (incoming.destroyed) throw clientGone();
  // Node stops reading at its high-water mark, so only a body below that arrives without being asked for.
  const isSmall = announced < Math.min(incoming.readableHighWaterMark, FREE_BYTES);
  if (!isSmall || headers['transfer-encoding'] !== undefined)
    return streamBody(incoming, limits, reservation);
  void reservation.reserve(announced);
  return new Promise((resolve, reject) => {
    const finish = (): void => resolve((incoming.read() as Buffer | null) ?? NO_BODY);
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

function streamBody(
  incoming: IncomingMessage,
  limits: BodyLimits,
  reservation: BodyReservation,
): Promise<Uint8Array> {
  const { maxBytes, silenceMs } = limits;
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    let silence: NodeJS.Timeout | undefined;
    let isWhole = false;
    const fail = (error: Error): void => {
      clearTimeout(silence);
      incoming.removeAllListeners('data');
      incoming.pause();
      chunks.length = 0;
      reservation.giveBack();
      reject(error);
    };
    const silent = (): void => {
      if (reservation.isWanted)
        fail(
          new CordwoodError(
            'BUSY',
            'the upload of the request body stalled, and other requests need its buffer memory: retry the request',
          ),
        );
      else silence = setTimeout(silent, Math.min(silenceMs, RECHECK_MS));
    };
    const listen = (): void => {
      clearTimeout(silence);
      // The body may have ended while its last piece waited for capacity.
      if (reservation.held > 0 && !isWhole) silence = setTimeout(silent, silenceMs);
    };
    incoming.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > maxBytes) {
        fail(tooLarge(maxBytes));
        return;
      }
      chunks.push(chunk);
      const wait = reservation.reserve(chunk.length);
      if (wait === null) {
        listen();
        return;
      }
      clearTimeout(silence);
      incoming.pause();
      wait.then(() => {
        listen();
        incoming.resume();
      }, fail);
    });
    incoming.once('end', () => {
      isWhole = true;
      clearTimeout(silence);
      resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks));
    });
    const lost = (): void => {
      // Every request closes at its end, and an error costs several microseconds.
      if (isWhole) return;
      clearTimeout(silence);
      reject(clientGone());
    };
    incoming.once('error', lost);
    incoming.once('close', lost);
  });
}

function tooLarge(maxBytes: number): CordwoodError {
  return new CordwoodError('TOO_LARGE', `the body is larger than ${maxBytes} bytes`);
}

function clientGone(): CordwoodError {
  return new CordwoodError('CONNECTION_LOST', 'the client disconnected');
}

/** This much of each body is free: commands are small, and large uploads must not keep them out. */
const FREE_BYTES: number = 64 << 10;

interface Waiter {
  readonly reservation: BodyReservation;
  readonly bytes: number;
  readonly proceed: () => void;
}

/**
 * Limits the memory for the bodies of all HTTP requests together, whatever the number of clients. Capacity is taken as
 * the bytes arrive: a client that only announces a body takes none from others.
 *
 * Several uploads that each have a part of their capacity could all wait forever for the rest. So the capacity for one
 * whole body is set aside for the first upload that finds no other capacity, until its reply is finished; then for the
 * next.
 */
export class BodyBudget {
  readonly #sharedBytes: number;
  readonly #waiting = new Set<Waiter>();
  #held = 0;
  #favourite: BodyReservation | null = null;

  constructor(maxBytes: number, maxBodyBytes: number) {
    this.#sharedBytes = Math.max(0, maxBytes - maxBodyBytes);
  }

  /** Number of bytes taken. */
  get held(): number {
    return this.#held + (this.#favourite?.held ?? 0);
  }

  /** Whether a request is waiting for capacity. */
  get isShort(): boolean {
    return this.#waiting.size > 0;
  }

  /** Creates the capacity for the body of one request. It is released when the reply is finished, if not before. */
  open(outgoing: ServerResponse, timeoutMs: number): BodyReservation {
    return new BodyReservation(this, outgoing, timeoutMs);
  }

  /** Takes capacity if there is some at once; returns whether there was. */
  reserve(reservation: BodyReservation, bytes: number): boolean {
    if (reservation !== this.#favourite) {
      if (this.#waiting.size > 0 || this.#held + bytes > this.#sharedBytes) return false;
      this.#held += bytes;
    }
    reservation.held += bytes;
    return true;
  }

  /** Waits for capacity, and resolves once it has been taken. */
  wait(reservation: BodyReservation, bytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        clearTimeout(timer);
        reservation.outgoing.off('close', gone);
        this.#waiting.delete(waiter);
      };
      const fail = (error: CordwoodError): void => {
        leave();
        reject(error);
        this.giveBack(reservation);
      };
      const gone = (): void => fail(clientGone());
      const busy = (): void =>
        fail(new CordwoodError('BUSY', 'too many large requests are in progress: retry later'));
      const proceed = (): void => {
        leave();
        resolve();
      };
      const waiter: Waiter = { reservation, bytes, proceed };
      const timer = setTimeout(busy, reservation.timeoutMs);
      reservation.outgoing.once('close', gone);
      this.#waiting.add(waiter);
      this.#letIn();
    });
  }

  giveBack(reservation: BodyReservation): void {
    if (reservation === this.#favourite) this.#favourite = null;
    else this.#held -= reservation.held;
    reservation.held = 0;
    this.#letIn();
  }

  #letIn(): void {
    for (const { reservation, bytes, proceed } of this.#waiting) {
      if (this.#held + bytes <= this.#sharedBytes) this.#held += bytes;
      else if (this.#favourite === null) {
        this.#favourite = reservation;
        this.#held -= reservation.held;
      } else return;
      reservation.held += bytes;
      proceed();
    }
  }
}

/** The share of a `BodyBudget` that one body takes. */
export class BodyReservation {
  readonly outgoing: ServerResponse;
  readonly timeoutMs: number;
  /** Bytes taken; maintained by the budget. */
  held = 0;
  readonly #budget: BodyBudget;
  #arrived = 0;

  constructor(budget: BodyBudget, outgoing: ServerResponse, timeoutMs: number) {
    this.#budget = budget;
    this.outgoing = outgoing;
    this.timeoutMs = timeoutMs;
  }

  /** Whether other requests are waiting for capacity. */
  get isWanted(): boolean {
    return this.#budget.isShort;
  }

  /**
   * Takes capacity for `bytes` more. Returns null if there was capacity. Otherwise read no further until the promise
   * resolves; it rejects with `BUSY` if there is no capacity in time, and with `CONNECTION_LOST` if the client has
   * disconnected.
   */
  reserve(bytes: number): Promise<void> | null {
    const before = Math.max(this.#arrived, FREE_BYTES);
    this.#arrived += bytes;
    const more = this.#arrived - before;
    if (more <= 0) return null;
    // A body may still be decompressed after its client has gone, and nothing would give that capacity back.
    if (this.outgoing.destroyed) return Promise.reject(clientGone());
    if (before === FREE_BYTES) this.outgoing.once('close', () => this.giveBack());
    return this.#budget.reserve(this, more) ? null : this.#budget.wait(this, more);
  }

  giveBack(): void {
    if (this.held > 0) this.#budget.giveBack(this);
  }
}
