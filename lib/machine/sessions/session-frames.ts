/**
 * Handles all write frames except the plain commands of a session: those that open and keep a session, and commands
 * with a key.
 */
import { createHash } from 'node:crypto';
import { type ByteWriter, readU16, readU32, readU64 } from '../../../protocol/byte-writer.ts';
import { Kind, Limits, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { KeyedAnswers } from './keyed-answers.ts';
import {
  headerBytes,
  mapLength,
  msgpackEnd,
  readUint,
  writeNil,
  writeUint,
} from '../../bytes/msgpack-in-place.ts';
import { malformed } from './response-frame.ts';
import type { SessionLimits } from './session-limits.ts';
import type { SessionTable } from './session-table.ts';
import { roundTtl, type Session } from './session.ts';

/** The state that these frames use. */
export interface SessionState {
  readonly sessions: SessionTable;
  readonly keyed: KeyedAnswers;
  readonly limits: SessionLimits;
  /** The cluster's clock. */
  readonly timeMs: number;
  /** Lets the machine run the command in `[start, end)` and returns its status. */
  readonly run: (start: number, end: number) => number;
}

/** Handles a frame that is neither a plain command nor keeps a session. Returns the status. */
export function otherFrame(
  state: SessionState,
  kind: number,
  bytes: Uint8Array,
  at: number,
  end: number,
  out: ByteWriter,
): number {
  const id = readU64(bytes, at + 16);
  const start = at + WRITE_HEADER_BYTES;
  if (kind === Kind.closeSession) return closeSession(state, id, out);
  if (kind === Kind.keepAlive) return malformed(out, 'keepAlive needs a session');
  if (kind === Kind.keyedCommand) return keyedCommand(state, bytes, start, end, out);
  if (id !== 0) return malformed(out, 'this kind of frame has session 0');
  if (kind === Kind.openSession) return openSession(state, bytes, start, end, out);
  return malformed(out, 'unknown kind of frame');
}

function closeSession({ sessions }: SessionState, id: number, out: ByteWriter): number {
  const session = sessions.get(id);
  writeNil(out);
  if (session === undefined) return Status.sessionExpired;
  sessions.remove(session);
  return Status.ok;
}

/** Opens a session, or finds the one that was opened with the same nonce. Answers with its number. */
function openSession(
  { sessions, limits, timeMs }: SessionState,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
): number {
  const request = readOpenRequest(bytes, start, end);
  if (request === undefined) return malformed(out, 'openSession takes a map of ttlMs and nonce');
  let session = request.nonce === '' ? undefined : sessions.byNonce(request.nonce);
  if (session !== undefined) sessions.use(session, timeMs);
  else {
    if (sessions.count >= limits.maxSessions) sessions.evictOldest();
    session = sessions.open(roundTtl(request.ttlMs ?? limits.defaultTtlMs), request.nonce, timeMs);
  }
  writeUint(out, session.id);
  return Status.ok;
}

/** Renews the session, and drops the answers that the client already has: all those below seq − window. */
export function keepAlive(session: Session, bytes: Uint8Array, at: number, out: ByteWriter): number {
  const seq = readU64(bytes, at + 24);
  if (seq > Number.MAX_SAFE_INTEGER - 1) return malformed(out, 'seq is too large');
  session.acknowledge(seq - readU32(bytes, at + 12));
  session.trim();
  writeNil(out);
  return Status.ok;
}

/** Runs a command only once, however many frames contain its key. */
function keyedCommand(
  { keyed, limits, timeMs, run }: SessionState,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
): number {
  const keyBytes = end - start < 2 ? 0 : readU16(bytes, start);
  const body = start + 2 + keyBytes;
  if (keyBytes === 0 || keyBytes > Limits.maxIdempotencyKeyBytes || body > end) {
    return malformed(out, 'an idempotency key has 1 to 255 bytes');
  }
  const key = Buffer.from(bytes.subarray(start + 2, body)).toString('latin1');
  const digest = createHash('sha256').update(bytes.subarray(body, end)).digest('binary');
  const known = keyed.get(key);
  if (known !== undefined) {
    if (known.digest !== digest) {
      writeNil(out);
      return Status.keyReused;
    }
    out.bytes(known.body);
    return known.status;
  }
  const bodyStart = out.position;
  const status = run(body, end);
  const answer = Buffer.from(out.buffer.subarray(bodyStart, out.position));
  keyed.makeRoom(key.length + answer.length, limits.maxKeys, limits.maxKeyBytes);
  keyed.add(key, digest, status, answer, timeMs);
  return status;
}

/** Maximum length of a nonce, in bytes as msgpack. */
const MAX_NONCE_BYTES = 64;

/** A client's request to open a session. */
export interface OpenRequest {
  /** Undefined if the client accepts the default. */
  readonly ttlMs: number | undefined;
  /** The nonce's msgpack bytes as latin1; empty if there is none. */
  readonly nonce: string;
}

/**
 * Reads the body of `openSession`: nothing, or a msgpack map `{ttlMs?: uint, nonce?: any scalar}`; other keys are
 * ignored. Returns undefined if it is malformed.
 */
function readOpenRequest(bytes: Uint8Array, start: number, end: number): OpenRequest | undefined {
  let ttlMs: number | undefined;
  let nonce = '';
  if (start === end) return { ttlMs, nonce };
  const pairs = mapLength(bytes, start, end);
  if (pairs < 0 || msgpackEnd(bytes, start, end, 8) !== end) return undefined;
  let at = start + headerBytes(bytes[start]!);
  for (let i = 0; i < pairs; i++) {
    const valueAt = msgpackEnd(bytes, at, end, 8);
    const after = msgpackEnd(bytes, valueAt, end, 8);
    const nil = bytes[valueAt] === 0xc0;
    if (isText(bytes, at, valueAt, 'ttlMs') && !nil) {
      ttlMs = readUint(bytes, valueAt, after);
      if (ttlMs < 0) return undefined;
    } else if (isText(bytes, at, valueAt, 'nonce') && !nil) {
      if (after - valueAt > MAX_NONCE_BYTES) return undefined;
      nonce = Buffer.from(bytes.subarray(valueAt, after)).toString('latin1');
    }
    at = after;
  }
  return { ttlMs, nonce };
}

/** Whether the msgpack value in `bytes[start, end)` is the short ASCII str `text`. */
function isText(bytes: Uint8Array, start: number, end: number, text: string): boolean {
  if (end - start !== text.length + 1 || bytes[start] !== (0xa0 | text.length)) return false;
  for (let i = 0; i < text.length; i++) if (bytes[start + 1 + i] !== text.charCodeAt(i)) return false;
  return true;
}
