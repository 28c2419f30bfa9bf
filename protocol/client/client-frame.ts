import { type ByteWriter, readU16, readU32, readU64, setU64 } from '../byte-writer.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, ReadLevel, Status, WRITE_HEADER_BYTES } from '../constants.ts';

/*
 * Reads and writes the fixed fields of frames between clients and nodes directly at their offsets, without creating an
 * object for each frame. constants.ts shows the layout, PROTOCOL.md explains it.
 */

/** Returns the kind of the frame at `at`. */
export function frameKind(bytes: Uint8Array, at: number): number {
  return bytes[at + 4]!;
}

/** Returns the flags of the frame at `at`: a query's level, or a response's status. */
export function frameFlags(bytes: Uint8Array, at: number): number {
  return bytes[at + 5]!;
}

export function frameRequestId(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + 8);
}

/** Changes the request id of the frame that starts at `at` in `out`. */
export function patchRequestId(out: ByteWriter, at: number, requestId: number): void {
  out.patchU32(at + 8, requestId);
}

/** Returns `window` of the write frame at `at`: how far its `seq` is ahead of the lowest unanswered one. */
export function frameWindow(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + 12);
}

export function frameSession(bytes: Uint8Array, at: number): number {
  return readU64(bytes, at + 16);
}

export function frameSeq(bytes: Uint8Array, at: number): number {
  return readU64(bytes, at + 24);
}

/** Whether a frame kind is a write, which is replicated verbatim. */
export function isWriteKind(kind: number): boolean {
  return (kind & 0xf0) === 0x10;
}

/** Whether a frame kind is about merged data. */
export function isMergedKind(kind: number): boolean {
  return kind >= Kind.mergedWrite && kind <= Kind.keyedMergedWrite;
}

/**
 * Checks the fixed fields of the whole write frame `bytes[start, end)`. Returns `Status.ok`, or the error status for
 * the reply. If the result is `ok`, replicas can read the fields at their offsets without checking them again.
 */
export function checkWriteFrame(bytes: Uint8Array, start: number, end: number): Status {
  if (end - start < WRITE_HEADER_BYTES) return Status.malformed;
  // Flags and reserved bytes are for later versions. If a node ignored them, it would carry out such a request
  // incorrectly.
  if (bytes[start + 5] !== 0 || bytes[start + 6] !== 0 || bytes[start + 7] !== 0) return Status.malformed;
  const window = readU32(bytes, start + 12);
  const session = readU64(bytes, start + 16);
  const seq = readU64(bytes, start + 24);
  if (session > Number.MAX_SAFE_INTEGER || seq > Number.MAX_SAFE_INTEGER) return Status.malformed;
  switch (bytes[start + 4]) {
    case Kind.command:
      return numbersFit(session, seq, window) ? Status.ok : Status.malformed;
    case Kind.openSession:
      return session === 0 && seq === 0 && window === 0 ? Status.ok : Status.malformed;
    case Kind.closeSession:
      return session !== 0 && seq === 0 && window === 0 && end - start === WRITE_HEADER_BYTES
        ? Status.ok
        : Status.malformed;
    case Kind.keepAlive:
      // `seq` is the next number the client will use, so the unanswered ones begin at `seq` − `window`; both may be 0.
      return session !== 0 &&
        seq >= window &&
        window <= Limits.maxSessionWindow &&
        end - start === WRITE_HEADER_BYTES
        ? Status.ok
        : Status.malformed;
    case Kind.keyedCommand: {
      if (!numbersFit(session, seq, window)) return Status.malformed;
      if (end - start < WRITE_HEADER_BYTES + 2) return Status.malformed;
      const keyBytes = readU16(bytes, start + WRITE_HEADER_BYTES);
      if (keyBytes === 0 || keyBytes > Limits.maxIdempotencyKeyBytes) return Status.malformed;
      return start + WRITE_HEADER_BYTES + 2 + keyBytes <= end ? Status.ok : Status.malformed;
    }
    default:
      return Status.unsupported;
  }
}

/** A command without a session has no sequence number either: it runs each time it is sent, or once for its key. */
function numbersFit(session: number, seq: number, window: number): boolean {
  if (session === 0) return seq === 0 && window === 0;
  return seq > window && window <= Limits.maxSessionWindow;
}

/** Same as `checkWriteFrame`, for all other requests. */
export function checkReadFrame(bytes: Uint8Array, start: number, end: number): Status {
  if (end - start < FRAME_HEADER_BYTES) return Status.malformed;
  const kind = bytes[start + 4];
  const bounded = kind === Kind.query && bytes[start + 5] === ReadLevel.bounded;
  if (!bounded && (bytes[start + 6] !== 0 || bytes[start + 7] !== 0)) return Status.malformed;
  switch (kind) {
    case Kind.query:
      return bytes[start + 5]! <= ReadLevel.local ? Status.ok : Status.unsupported;
    case Kind.ping:
    case Kind.status:
    case Kind.admin:
    case Kind.login:
    case Kind.mergedWrite:
    case Kind.mergedRead:
    case Kind.keyedMergedWrite:
      return bytes[start + 5] === 0 ? Status.ok : Status.malformed;
    default:
      return Status.unsupported;
  }
}

/**
 * Begins a frame. Write its body to `out`, then call `endFrame` with the returned position.
 *
 * @example
 * const start = beginFrame(out, Kind.response, Status.ok, requestId);
 * writeValue(out, 42);
 * endFrame(out, start);
 */
export function beginFrame(out: ByteWriter, kind: Kind, flags: number, requestId: number): number {
  const start = out.position;
  out.ensure(FRAME_HEADER_BYTES);
  setFrameHeader(out.view, start, kind, flags, requestId);
  out.position = start + FRAME_HEADER_BYTES;
  return start;
}

/** Writes the header of the frame at `at`, except for its length, which `endFrame` adds. */
export function setFrameHeader(
  view: DataView,
  at: number,
  kind: Kind,
  flags: number,
  requestId: number,
): void {
  // The two bytes after kind and flags are 0.
  view.setUint32(at + 4, kind | (flags << 8), true);
  setRequestId(view, at, requestId);
}

/** Same as `beginFrame`, for a write frame. */
export function beginWrite(
  out: ByteWriter,
  kind: Kind,
  requestId: number,
  session = 0,
  seq = 0,
  window = 0,
): number {
  const start = beginFrame(out, kind, 0, requestId);
  out.u32(window).u64(session).u64(seq);
  return start;
}

/** Sets the request id of the frame at `at`, once it is known on which connection it will be sent. */
export function setRequestId(view: DataView, at: number, requestId: number): void {
  view.setUint32(at + 8, requestId, true);
}

/** Sets the position in a session of the write frame at `at`, once it has one. `window`: see `WRITE_HEADER_BYTES`. */
export function setSession(view: DataView, at: number, session: number, seq: number, window: number): void {
  view.setUint32(at + 12, window, true);
  setU64(view, at + 16, session);
  setU64(view, at + 24, seq);
}

/** Completes the frame that begins at `start`: everything written since is its body. */
export function endFrame(out: ByteWriter, start: number): void {
  out.patchU32(start, out.position - start - 4);
}
