import { type ByteWriter, readU32 } from '../byte-writer.ts';
import { PEER_HEADER_BYTES, PeerKind } from '../constants.ts';
import { beginPeerFrame, checkPeerFrame, peerError, readField, sealPeerFrame } from './peer-frame.ts';

/** `finishing`: workers have stopped taking jobs, and still have to acknowledge some. */
export type WorkPhase = 'running' | 'finishing';

/** What a node's disk and memory still accept. */
export interface PeerRoom {
  /** A 32-bit hash that is equal for nodes that share their free disk space; 0 if it is unknown. */
  readonly volumeId: number;
  readonly diskRefusesCaches: boolean;
  readonly memoryRefusesCaches: boolean;
  /** Its disk is so full that it stores no further writes. */
  readonly diskRefusesEntries?: boolean | undefined;
}

/** A node's regular report to its peers: free space on its disk, its health, and a checksum of its answers. */
export interface PeerReport {
  /** Its disk is nearly full, so it should not lead. */
  readonly low: boolean;
  /**
   * Its disk is stalled, or its process was stalled recently. A leader that steps down because of its own health does
   * not choose this node.
   */
  readonly unwell: boolean;
  /**
   * It has lost a part of its log and does not vote until it has fetched that part again, so it does not count towards
   * a quorum.
   */
  readonly quarantined: boolean;
  /** Its memory is full, so the data must not grow. */
  readonly memoryFull?: boolean | undefined;
  /** What the workers in its process do, if it has any. */
  readonly work?: WorkPhase | undefined;
  /** It has begun a planned stop. */
  readonly stopping?: boolean | undefined;
  /** Set once, by a leader, for a receiver that is `stopping`: no accepted write needs the receiver any longer. */
  readonly released?: boolean | undefined;
  readonly room: PeerRoom;
  readonly freeBytes: number;
  /** Index of the entry after which `answersHash` was computed; 0: not computed yet. */
  readonly checkIndex: number;
  /** A 32-bit hash of the answers to all commands up to `checkIndex`; equal replicas have equal hashes. */
  readonly answersHash: number;
  /** A 32-bit hash of the client identities that it accepts. Absent if it checks none. */
  readonly identities?: number | undefined;
}

const REPORT_BYTES = PEER_HEADER_BYTES + 32;
const LOW = 1;
const UNWELL = 2;
const QUARANTINED = 4;
const MEMORY_FULL = 8;
const WORKERS = 16;
const FINISHING = 32;
const STOPPING = 64;
const RELEASED = 128;
const DISK_REFUSES_CACHES = 1;
const MEMORY_REFUSES_CACHES = 2;
const DISK_REFUSES_ENTRIES = 4;

export function encodeReport(out: ByteWriter, report: PeerReport): void {
  const flags =
    (report.low ? LOW : 0) |
    (report.unwell ? UNWELL : 0) |
    (report.quarantined ? QUARANTINED : 0) |
    (report.memoryFull === true ? MEMORY_FULL : 0) |
    (report.work === undefined ? 0 : WORKERS) |
    (report.work === 'finishing' ? FINISHING : 0) |
    (report.stopping === true ? STOPPING : 0) |
    (report.released === true ? RELEASED : 0);
  const start = beginPeerFrame(out, PeerKind.report, flags, report.identities ?? 0);
  out.u64(report.freeBytes).u64(report.checkIndex).u64(report.answersHash);
  const { room } = report;
  out
    .u32(room.volumeId)
    .u32(
      (room.diskRefusesCaches ? DISK_REFUSES_CACHES : 0) |
        (room.memoryRefusesCaches ? MEMORY_REFUSES_CACHES : 0) |
        (room.diskRefusesEntries === true ? DISK_REFUSES_ENTRIES : 0),
    );
  sealPeerFrame(out, start);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeReport(bytes: Uint8Array, start: number, end: number): PeerReport {
  if (end - start !== REPORT_BYTES) throw peerError('a report frame has an invalid length');
  checkPeerFrame(bytes, start, end, end);
  const flags = bytes[start + 5]!;
  const at = start + PEER_HEADER_BYTES;
  const answersHash = readField(bytes, at + 16);
  if (answersHash > 0xffffffff) throw peerError('a hash is too large');
  const identities = readU32(bytes, start + 12);
  return {
    low: (flags & LOW) !== 0,
    unwell: (flags & UNWELL) !== 0,
    quarantined: (flags & QUARANTINED) !== 0,
    ...((flags & MEMORY_FULL) === 0 ? {} : { memoryFull: true }),
    ...((flags & WORKERS) === 0 ? {} : { work: (flags & FINISHING) === 0 ? 'running' : 'finishing' }),
    ...((flags & STOPPING) === 0 ? {} : { stopping: true }),
    ...((flags & RELEASED) === 0 ? {} : { released: true }),
    freeBytes: readField(bytes, at),
    checkIndex: readField(bytes, at + 8),
    answersHash,
    ...(identities === 0 ? {} : { identities }),
    room: readRoom(bytes, at + 24),
  };
}

function readRoom(bytes: Uint8Array, at: number): PeerRoom {
  const flags = readU32(bytes, at + 4);
  return {
    volumeId: readU32(bytes, at),
    diskRefusesCaches: (flags & DISK_REFUSES_CACHES) !== 0,
    memoryRefusesCaches: (flags & MEMORY_REFUSES_CACHES) !== 0,
    ...((flags & DISK_REFUSES_ENTRIES) === 0 ? {} : { diskRefusesEntries: true }),
  };
}

/* oxlint-disable cordwood/words -- the protocol and its vectors name the fields of a clock reading */

/**
 * What a node's clocks show. Two nodes compare their clocks with three of these: a query, an answer that is
 * also a query, and its answer.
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
  if (end - start !== CLOCK_BYTES) throw peerError('a clock frame has an invalid length');
  checkPeerFrame(bytes, start, end, end);
  const field = (place: number): number => readField(bytes, start + PEER_HEADER_BYTES + 8 * place);
  return { wallMs: field(0), clusterMs: field(1), question: field(2), answers: field(3) };
}

/* oxlint-enable cordwood/words */
