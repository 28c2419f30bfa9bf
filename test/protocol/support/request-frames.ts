// Requests that a client may send, and that the library writes by other means or not at all.
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  beginFrame,
  beginWrite,
  endFrame,
  readMistake,
  writeStaleness,
} from '../../../protocol/client/client-codec.ts';
import { Kind, Limits, ReadLevel, Status } from '../../../protocol/constants.ts';

/** Writes a command that runs only once, however often its key is used (within the lifetime of keys). */
export function encodeKeyedCommand(
  out: ByteWriter,
  requestId: number,
  key: Uint8Array,
  body: Uint8Array,
): void {
  if (key.length === 0 || key.length > Limits.maxIdempotencyKeyBytes) {
    throw new RangeError(
      `an idempotency key must have 1 to ${Limits.maxIdempotencyKeyBytes} bytes, not ${key.length}`,
    );
  }
  const frame = beginWrite(out, Kind.keyedCommand, requestId);
  out.u16(key.length).bytes(key).bytes(body);
  endFrame(out, frame);
}

/**
 * Writes a request that keeps a session alive. If `seq` is the next number the client will use and `window` = `seq` −
 * its lowest unanswered one, the cluster may also forget the answers that the client already has.
 */
export function encodeKeepAlive(
  out: ByteWriter,
  requestId: number,
  session: number,
  seq = 0,
  window = 0,
): void {
  endFrame(out, beginWrite(out, Kind.keepAlive, requestId, session, seq, window));
}

/** Same as `encodeQuery` at level `bounded`. `maxStalenessMs`: 1 to 65,535; 0 stands for 1000. */
export function encodeBoundedQuery(
  out: ByteWriter,
  requestId: number,
  maxStalenessMs: number,
  body: Uint8Array,
): void {
  const frame = beginFrame(out, Kind.query, ReadLevel.bounded, requestId);
  writeStaleness(out, frame, maxStalenessMs);
  out.bytes(body);
  endFrame(out, frame);
}

export function encodeStatusRequest(out: ByteWriter, requestId: number): void {
  endFrame(out, beginFrame(out, Kind.status, 0, requestId));
}

/** Same as `checkWriteFrame`, for all other requests. */
export function checkReadFrame(bytes: Uint8Array, start: number, end: number): Status {
  return readMistake(bytes, start, end)?.status ?? Status.ok;
}
