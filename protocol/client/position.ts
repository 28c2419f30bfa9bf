import { type ByteWriter, readU64 } from '../byte-writer.ts';
import { FRAME_HEADER_BYTES, Kind, WANTS_POSITIONS } from '../constants.ts';
import { CordwoodError } from '../errors.ts';
import { beginFrame, endFrame } from './client-frame.ts';

/** A committed entry, and the cluster's time at it. Within one history, the time never falls as the index rises. */
export interface Position {
  readonly index: number;
  readonly timeMs: number;
}

const POSITION_BYTES = 16;

export function encodePositionRequest(out: ByteWriter): void {
  endFrame(out, beginFrame(out, Kind.ping, WANTS_POSITIONS, 0));
}

export function encodePositions(out: ByteWriter, positions: readonly Position[]): void {
  const frame = beginFrame(out, Kind.position, 0, 0);
  for (const { index, timeMs } of positions) out.u64(index).u64(timeMs);
  endFrame(out, frame);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodePositions(bytes: Uint8Array, start: number, end: number): Position[] {
  const positions: Position[] = [];
  for (let at = start + FRAME_HEADER_BYTES; at < end; at += POSITION_BYTES) {
    if (at + POSITION_BYTES > end) throw new CordwoodError('PROTOCOL_ERROR', 'a position frame is truncated');
    positions.push({ index: readU64(bytes, at), timeMs: readU64(bytes, at + 8) });
  }
  return positions;
}
