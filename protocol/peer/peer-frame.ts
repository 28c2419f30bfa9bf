import { ByteWriter, readU32, readU64, writeU32 } from '../byte-writer.ts';
import { PEER_HEADER_BYTES, PEER_MAGIC, PeerKind, type VersionRange } from '../constants.ts';
import { crcOf } from '../crc.ts';
import { CordwoodError } from '../errors.ts';
import { decodeFields, type DecodedMap, writeValue } from '../msgpack/msgpack.ts';
import { encodePreamble } from '../client/client-codec.ts';

/** Begins a frame to a peer and returns its start; `sealPeerFrame` completes it. */
export function beginPeerFrame(out: ByteWriter, kind: PeerKind, flags = 0, extra = 0): number {
  const start = out.position;
  out.ensure(PEER_HEADER_BYTES);
  const b = out.buffer;
  b[start + 4] = kind;
  b[start + 5] = flags;
  b[start + 6] = 0;
  b[start + 7] = 0;
  writeU32(b, start + 12, extra);
  out.position = start + PEER_HEADER_BYTES;
  return start;
}

/**
 * Writes length and checksum of the frame that begins at `start`. A further `attachedBytes` bytes follow the frame;
 * they are not written to `out` and not covered by the checksum.
 */
export function sealPeerFrame(out: ByteWriter, start: number, attachedBytes = 0): void {
  writeU32(out.buffer, start, out.position - start - 4 + attachedBytes);
  writeU32(out.buffer, start + 8, peerFrameCrc(out.buffer, start, out.position));
}

/**
 * Checks header and checksum of the frame `bytes[start, end)`. The checksum covers the bytes up to `coveredEnd`.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function checkPeerFrame(bytes: Uint8Array, start: number, end: number, coveredEnd: number): void {
  if (coveredEnd > end || coveredEnd - start < PEER_HEADER_BYTES) throw peerError('frame is truncated');
  if (readU32(bytes, start) !== end - start - 4) throw peerError('frame length does not match');
  if (readU32(bytes, start + 8) !== peerFrameCrc(bytes, start, coveredEnd))
    throw peerError('frame checksum does not match');
  if (bytes[start + 6] !== 0 || bytes[start + 7] !== 0) throw peerError('reserved bytes are not zero');
}

/** Returns the frame that `encode` writes, in the form that `Transport.send` takes. For rare frames: it allocates. */
export function peerFrame<Fields extends unknown[]>(
  encode: (out: ByteWriter, ...fields: Fields) => void,
  ...fields: Fields
): Uint8Array[] {
  const out = new ByteWriter(64);
  encode(out, ...fields);
  return [out.buffer.subarray(0, out.position)];
}

/** Checks the header, the checksum over the whole frame, and that there is no `extra`. */
export function checkPlainFrame(bytes: Uint8Array, start: number, end: number): void {
  checkPeerFrame(bytes, start, end, end);
  if (readU32(bytes, start + 12) !== 0) throw peerError('reserved bytes are not zero');
}

/** Writes a frame whose body is a map. */
export function encodeMap(out: ByteWriter, kind: PeerKind, map: object): void {
  const frame = beginPeerFrame(out, kind);
  writeValue(out, map);
  sealPeerFrame(out, frame);
}

/** Returns a frame whose body is a map. */
export function mapFrame(kind: PeerKind, map: object): Uint8Array {
  const out = new ByteWriter(512);
  encodeMap(out, kind, map);
  return out.take();
}

/** Like `mapFrame`, for the first frame of a connection: the preamble comes before it. */
export function openingFrame(kind: PeerKind, map: object, { lowest, highest }: VersionRange): Uint8Array {
  return Buffer.concat([encodePreamble(PEER_MAGIC, lowest, highest), mapFrame(kind, map)]);
}

/** Checks that a frame is of this kind, whose body is a map, and returns its fields. */
export function decodeMap(
  bytes: Uint8Array,
  start: number,
  end: number,
  kind: keyof typeof PeerKind,
  maxBytes?: number,
): DecodedMap {
  if (end - start < PEER_HEADER_BYTES || peerFrameKind(bytes, start) !== PeerKind[kind])
    throw peerError(`no ${kind} frame`);
  checkPeerFrame(bytes, start, end, end);
  return decodeFields(bytes, start + PEER_HEADER_BYTES, end, kind, maxBytes);
}

export function peerFrameKind(bytes: Uint8Array, start: number): number {
  return bytes[start + 4]!;
}

export function peerError(message: string): CordwoodError {
  return new CordwoodError('PROTOCOL_ERROR', `peer: ${message}`);
}

/** Returns a field that must be one of `words`. */
export function oneOf<Word extends string>(fields: DecodedMap, name: string, words: readonly Word[]): Word {
  const word = words.find((each) => each === fields.get(name));
  if (word === undefined) throw peerError(`${name} is unknown`);
  return word;
}

/** Reads a u64 field; refuses numbers above 2^53 − 1. */
export function readField(bytes: Uint8Array, at: number): number {
  const value = readU64(bytes, at);
  if (value > Number.MAX_SAFE_INTEGER) throw peerError('a number is above 2^53 − 1');
  return value;
}

/** Writes milliseconds with fractions as a little-endian IEEE double. */
export function writeFloat(out: ByteWriter, value: number): void {
  out.ensure(8);
  out.view.setFloat64(out.position, value, true);
  out.position += 8;
}

const float = new DataView(new ArrayBuffer(8));

export function readFloat(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < 8; i++) float.setUint8(i, bytes[at + i]!);
  const value = float.getFloat64(0, true);
  if (!Number.isFinite(value)) throw peerError('a time is not a number');
  return value;
}

export function peerFrameCrc(bytes: Uint8Array, start: number, coveredEnd: number): number {
  return crcOf(bytes, start + 12, coveredEnd, crcOf(bytes, start, start + 8));
}
