import { type ByteWriter, readU32 } from '../byte-writer.ts';
import { Lane, PEER_HEADER_BYTES, PeerKind } from '../constants.ts';
import { beginPeerFrame, checkPeerFrame, peerError, sealPeerFrame } from './peer-frame.ts';

/** Maximum time for which a member can be asked to accept no changes. */
const MAX_CLOSED_MS = 60_000;

/** Writes a frame with CRDT data. Only the service of the CRDTs interprets the content. */
export function encodeMerged(
  out: ByteWriter,
  kind:
    | typeof PeerKind.mergedQuestion
    | typeof PeerKind.mergedChanges
    | typeof PeerKind.mergedClosed
    | typeof PeerKind.mergedKeys,
  parts: readonly Uint8Array[],
  handOver = 0,
): void {
  const start = beginPeerFrame(out, kind, handOver);
  for (const part of parts) out.bytes(part);
  sealPeerFrame(out, start);
}

/**
 * Returns the offset at which the content of such a frame begins.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeMerged(bytes: Uint8Array, start: number, end: number): number {
  checkPeerFrame(bytes, start, end, end);
  return start + PEER_HEADER_BYTES;
}

/** Asks a member to accept no changes of CRDTs for at least `forMs`; 0 cancels the hand-over. */
export function encodeMergedClose(out: ByteWriter, forMs: number, handOver = 0): void {
  sealPeerFrame(out, beginPeerFrame(out, PeerKind.mergedClose, handOver, forMs));
}

/** A leader numbers its hand-overs from 1 to this, and then begins again. */
export const MAX_HAND_OVER = 255;

/** Returns the hand-over to which a `mergedClose` or `mergedClosed` belongs. */
export function handOverOf(bytes: Uint8Array, start: number): number {
  return bytes[start + 5]!;
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeMergedClose(bytes: Uint8Array, start: number, end: number): number {
  checkPeerFrame(bytes, start, end, end);
  const forMs = readU32(bytes, start + 12);
  if (end - start !== PEER_HEADER_BYTES || forMs > MAX_CLOSED_MS) throw peerError('mergedClose is malformed');
  return forMs;
}

/** A member's request to accept changes again, or the leader's grant of that request. */
export interface MergedReopen {
  readonly isGranted: boolean;
  readonly requestId: number;
}

export function encodeMergedReopen(out: ByteWriter, { isGranted, requestId }: MergedReopen): void {
  sealPeerFrame(out, beginPeerFrame(out, PeerKind.mergedReopen, isGranted ? 1 : 0, requestId));
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeMergedReopen(bytes: Uint8Array, start: number, end: number): MergedReopen {
  checkPeerFrame(bytes, start, end, end);
  if (end - start !== PEER_HEADER_BYTES) throw peerError('mergedReopen is malformed');
  return { isGranted: bytes[start + 5] === 1, requestId: readU32(bytes, start + 12) };
}

/** Follows CRDT data on a lane. The receiver confirms it on the control lane. */
export interface MergedProbe {
  readonly lane: Lane;
  readonly confirms: boolean;
}

export function encodeMergedProbe(out: ByteWriter, { lane, confirms }: MergedProbe): void {
  sealPeerFrame(out, beginPeerFrame(out, PeerKind.mergedProbe, confirms ? 1 : 0, lane));
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeMergedProbe(bytes: Uint8Array, start: number, end: number): MergedProbe {
  checkPeerFrame(bytes, start, end, end);
  const lane = readU32(bytes, start + 12);
  if (end - start !== PEER_HEADER_BYTES || lane > Lane.bulk) throw peerError('mergedProbe is malformed');
  return { lane: lane as Lane, confirms: bytes[start + 5] === 1 };
}
