import { type ByteWriter, readU16 } from '../byte-writer.ts';
import { beginFrame, beginWrite, endFrame } from './client-frame.ts';
import { Kind, ReadLevel, type Status } from '../constants.ts';
import { CordwoodError } from '../errors.ts';
import { decodeValue, writeValue } from '../msgpack/msgpack.ts';
import { encodeValueFrame } from './client-control.ts';

export * from './client-control.ts';
export * from './client-frame.ts';

/*
 * Requests of clients and their answers. The fields of a frame are in client-frame.ts; frames about the connection as a
 * whole are in client-control.ts.
 */

const DEFAULT_STALENESS_MS = 1000;

/** Writes a command with the body `body[start, end)`. `window` = `seq` − lowest sequence number still unanswered. */
export function encodeCommand(
  out: ByteWriter,
  requestId: number,
  session: number,
  seq: number,
  window: number,
  body: Uint8Array,
  start = 0,
  end: number = body.length,
): void {
  const frame = beginWrite(out, Kind.command, requestId, session, seq, window);
  out.bytes(body, start, end);
  endFrame(out, frame);
}

export interface OpenSessionOptions {
  /** The session ends after being unused for this long. Rounded up to one of a few lifetimes; default 1 h. */
  readonly ttlMs?: number | undefined;
  /** A random value: repeating it within the session's life returns the same session. At most 64 bytes encoded. */
  readonly nonce?: number | string | Uint8Array | undefined;
  /** From engine level 7 on, the response is then `[session, engineLevel]` instead of the session ID alone. */
  readonly withLevel?: boolean | undefined;
}

export function encodeOpenSession(
  out: ByteWriter,
  requestId: number,
  options: OpenSessionOptions = {},
): void {
  const frame = beginWrite(out, Kind.openSession, requestId);
  writeValue(out, options);
  endFrame(out, frame);
}

export interface OpenedSession {
  readonly id: number;
  /** 0 if the response does not name it. */
  readonly engineLevel: number;
}

/**
 * Reads the body of a successful response to `openSession`.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeOpenedSession(bytes: Uint8Array, start: number, end: number): OpenedSession {
  const body = decodeValue(bytes, start, end);
  const [id, engineLevel] = Array.isArray(body) ? (body as unknown[]) : [body, 0];
  if (typeof id !== 'number' || !Number.isSafeInteger(id) || id < 1 || typeof engineLevel !== 'number')
    throw new CordwoodError('PROTOCOL_ERROR', 'the response to openSession contains no valid session ID');
  return { id, engineLevel };
}

export function encodeCloseSession(out: ByteWriter, requestId: number, session: number): void {
  endFrame(out, beginWrite(out, Kind.closeSession, requestId, session));
}

export function encodeQuery(out: ByteWriter, requestId: number, level: ReadLevel, body: Uint8Array): void {
  const frame = beginFrame(out, Kind.query, level, requestId);
  out.bytes(body);
  endFrame(out, frame);
}

/** Writes the staleness limit into the header of the query that begins at `frame`. */
export function writeStaleness(out: ByteWriter, frame: number, maxStalenessMs: number): void {
  if (!Number.isInteger(maxStalenessMs) || maxStalenessMs < 0 || maxStalenessMs > 0xffff)
    throw new RangeError(`maxStalenessMs must be a whole number from 0 to 65535, not ${maxStalenessMs}`);
  out.buffer[frame + 6] = maxStalenessMs;
  out.buffer[frame + 7] = maxStalenessMs >>> 8;
}

/** How old the answer to the bounded query at `at` may be, in milliseconds. */
export function queryStalenessMs(bytes: Uint8Array, at: number): number {
  const given = readU16(bytes, at + 6);
  return given === 0 ? DEFAULT_STALENESS_MS : given;
}

/** Writes a ping. `flags` may have `AWAITS_COMMIT`, and with it `ASKS_FOR_DELAY` if the node's welcome has `delays`. */
export function encodePing(out: ByteWriter, requestId: number, flags = 0): void {
  endFrame(out, beginFrame(out, Kind.ping, flags, requestId));
}

/** Writes a request about the cluster itself: a map with `op`, see protocol/admin.md. */
export function encodeAdminRequest(out: ByteWriter, requestId: number, request: object): void {
  encodeValueFrame(out, Kind.admin, 0, requestId, request);
}

/** Writes a whole response. The body must already be encoded; without one, it is nil. */
export function encodeResponse(out: ByteWriter, requestId: number, status: Status, body?: Uint8Array): void {
  const frame = beginFrame(out, Kind.response, status, requestId);
  if (body !== undefined) out.bytes(body);
  endFrame(out, frame);
}

/** Writes a response with one of the error statuses. */
export function encodeErrorResponse(
  out: ByteWriter,
  requestId: number,
  status: Status,
  code: string,
  message: string,
  alone = false,
): void {
  encodeValueFrame(
    out,
    Kind.response,
    status,
    requestId,
    alone ? { code, message, alone } : { code, message },
  );
}
