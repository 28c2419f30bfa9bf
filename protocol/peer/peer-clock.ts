import type { ByteWriter } from '../byte-writer.ts';
import { PEER_HEADER_BYTES, PeerKind } from '../constants.ts';
import { beginPeerFrame, checkPeerFrame, peerError, readField, sealPeerFrame } from './peer-frame.ts';

/**
 * What a node's clocks show. Two nodes compare their clocks with three of these: a question, an answer that is a
 * question too, and its answer.
 */
export interface ClockReading {
  /** The sender's wall clock, in milliseconds since 1970. */
  readonly wallMs: number;
  /** The cluster's clock; 0 if the sender does not know it. */
  readonly clusterMs: number;
  /** A number that the answer repeats; 0: no answer is wanted. */
  readonly question: number;
  /** The `question` to which this is the answer; 0: none. */
  readonly answers: number;
}

const CLOCK_BYTES = PEER_HEADER_BYTES + 32;

export function encodeClock(out: ByteWriter, { wallMs, clusterMs, question, answers }: ClockReading): void {
  const start = beginPeerFrame(out, PeerKind.clock);
  out.u64(wallMs).u64(clusterMs).u64(question).u64(answers);
  sealPeerFrame(out, start);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeClock(bytes: Uint8Array, start: number, end: number): ClockReading {
  if (end - start !== CLOCK_BYTES) throw peerError('a clock frame has another length');
  checkPeerFrame(bytes, start, end, end);
  const field = (place: number): number => readField(bytes, start + PEER_HEADER_BYTES + 8 * place);
  return { wallMs: field(0), clusterMs: field(1), question: field(2), answers: field(3) };
}
