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
): void {
  const start = beginPeerFrame(out, kind);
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

/** Asks a member to accept no changes of CRDTs for `forMs`; 0: it may accept them again. */
export function encodeMergedClose(out: ByteWriter, forMs: number): void {
  sealPeerFrame(out, beginPeerFrame(out, PeerKind.mergedClose, 0, forMs));
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeMergedClose(bytes: Uint8Array, start: number, end: number): number {
  checkPeerFrame(bytes, start, end, end);
  const forMs = readU32(bytes, start + 12);
  if (end - start !== PEER_HEADER_BYTES || forMs > MAX_CLOSED_MS) throw peerError('mergedClose is malformed');
  return forMs;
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
