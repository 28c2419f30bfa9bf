import type { IncomingMessage } from 'node:http';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { type BodyRoom, FREE_BYTES } from './body-budget.ts';

export interface BodyLimits {
  readonly maxBytes: number;
  /** A request that has taken room and sends nothing for this long loses it as soon as others wait for room. */
  readonly silenceMs: number;
}

const RECHECK_MS = 500;
const NO_BODY = Buffer.alloc(0);

/**
 * Reads a request's body, as far as there is room for it. Throws `CordwoodError`: `TOO_LARGE`, `BUSY`,
 * `CONNECTION_LOST`, `MALFORMED`; the rest of the body is then not read.
 */
export async function readBody(
  incoming: IncomingMessage,
  limits: BodyLimits,
  room: BodyRoom,
): Promise<Uint8Array> {
  const { maxBytes } = limits;
  // A body that is announced as too large is not read at all; one without an announced size is read up to the limit.
  if (Number(incoming.headers['content-length'] ?? 0) > maxBytes) throw tooLarge(maxBytes);
  // Node announces a request in the middle of parsing what it has read. By the next microtask, a small body is there.
  if (!incoming.complete) await Promise.resolve();
  // Its 'close' event has already fired, so waiting for it would never end.
  if (incoming.destroyed) throw clientGone();
  if (!incoming.complete || incoming.readableLength > Math.min(maxBytes, FREE_BYTES))
    return streamBody(incoming, limits, room);
  const body = (incoming.read() as Buffer | null) ?? NO_BODY;
  void room.take(body.length);
  return body;
}

function streamBody(incoming: IncomingMessage, limits: BodyLimits, room: BodyRoom): Promise<Uint8Array> {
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
      room.giveBack();
      reject(error);
    };
    const silent = (): void => {
      if (room.isWanted)
        fail(new CordwoodError('BUSY', 'the body stalled, and other requests need its memory'));
      else silence = setTimeout(silent, Math.min(silenceMs, RECHECK_MS));
    };
    const listen = (): void => {
      clearTimeout(silence);
      if (room.held > 0) silence = setTimeout(silent, silenceMs);
    };
    incoming.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > maxBytes) {
        fail(tooLarge(maxBytes));
        return;
      }
      chunks.push(chunk);
      const wait = room.take(chunk.length);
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
  return new CordwoodError('CONNECTION_LOST', 'the client went away');
}
