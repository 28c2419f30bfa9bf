import type { SnapshotMeta } from '../../lib/core/types.ts';
import { type ByteWriter, copyOf, readU32, writeU32 } from '../byte-writer.ts';
import { crc32 } from '../crc.ts';
import { decodeConfig, encodeConfig } from './config-codec.ts';
import { MAX_PEER_BODY_BYTES, PEER_HEADER_BYTES, PeerKind, SnapshotStatus } from '../constants.ts';
import { decodeFields } from '../msgpack/msgpack.ts';
import {
  beginPeerFrame,
  checkPlainFrame,
  encodeMap,
  peerError,
  peerFrame,
  peerFrameCrc,
  readField,
  sealPeerFrame,
} from './peer-frame.ts';
import { decodeTermTails, encodeTermTails, type TermTail } from './term-tails.ts';

/*
 * Frames between nodes that the core does not see: forwarded requests and snapshots.
 */

/** Offset of the run in a forward or forwardReply, from the frame's length field. */
export const FORWARD_HEADER_BYTES: number = PEER_HEADER_BYTES + 8;
/** Offset of the content in a snapshotChunk. */
export const CHUNK_HEADER_BYTES: number = PEER_HEADER_BYTES + 32;
const ACK_BYTES = PEER_HEADER_BYTES + 32;

/** Writes a run of write frames for the leader. The replies contain the same `token`. */
export function encodeForward(
  out: ByteWriter,
  token: number,
  run: Uint8Array,
  start = 0,
  end: number = run.length,
): void {
  encodeRun(out, PeerKind.forward, token, false, run, start, end);
}

/** Writes a client's admin frame for the leader. The answer contains the same `token`. */
export function encodeAdmin(out: ByteWriter, token: number, frame: Uint8Array): void {
  encodeRun(out, PeerKind.admin, token, false, frame, 0, frame.length);
}

/** Writes the answer to an admin frame, for the node that forwarded it with `token`. */
export function encodeAdminReply(out: ByteWriter, token: number, frame: Uint8Array): void {
  encodeRun(out, PeerKind.adminReply, token, false, frame, 0, frame.length);
}

/**
 * Writes a run of response frames for the node that forwarded requests with `token`. Answers can be far larger than
 * their requests: if `more` is set, further frames with the rest of them follow.
 */
export function encodeForwardReply(
  out: ByteWriter,
  token: number,
  run: Uint8Array,
  start = 0,
  end: number = run.length,
  more = false,
): void {
  encodeRun(out, PeerKind.forwardReply, token, more, run, start, end);
}

function encodeRun(
  out: ByteWriter,
  kind: PeerKind,
  token: number,
  more: boolean,
  run: Uint8Array,
  start: number,
  end: number,
): void {
  const frame = beginPeerFrame(out, kind);
  out
    .u32(token)
    .u32(more ? 1 : 0)
    .bytes(run, start, end);
  sealPeerFrame(out, frame);
}

/**
 * Verifies the whole frame of a forward or forwardReply and returns its token. The run is in `bytes[start +
 * FORWARD_HEADER_BYTES, end)`; its frames are not checked.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeForward(bytes: Uint8Array, start: number, end: number): number {
  if (end - start < FORWARD_HEADER_BYTES) throw peerError('a forward frame is truncated');
  checkPlainFrame(bytes, start, end);
  const mostMore = bytes[start + 4] === PeerKind.forwardReply ? 1 : 0;
  if (bytes[start + 5] !== 0 || readU32(bytes, start + PEER_HEADER_BYTES + 4) > mostMore) {
    throw peerError('forward: reserved bytes are not zero');
  }
  return readU32(bytes, start + PEER_HEADER_BYTES);
}

/** Whether more replies with the same token follow the forwardReply at `start`, which `decodeForward` has verified. */
export function moreReplies(bytes: Uint8Array, start: number): boolean {
  return readU32(bytes, start + PEER_HEADER_BYTES + 4) === 1;
}

/** The announcement that a leader sends before a snapshot. */
export interface SnapshotManifest {
  /** The sender's term. A receiver accepts no snapshot from a term lower than its own. */
  readonly leaderTerm: number;
  readonly meta: SnapshotMeta;
  readonly sizeBytes: number;
  /** Identifies the content: SHA-256 over the file's chunk headers, in hex. `sha256sum` prints another value. */
  readonly digest: string;
  /** The list of the page files that follow the content. Absent if there are none, as before the engine's level 3. */
  readonly pageList?: Uint8Array;
  /** The slots of the page files with records that do not verify, and that no node could supply; 0 for gaps. Absent if there are none. */
  readonly damagedSlots?: readonly number[];
  /** What the sender has done with entries that a former leader may have answered unchecked. Absent if there are none. */
  readonly tails?: readonly TermTail[];
}

export function encodeSnapshotBegin(out: ByteWriter, manifest: SnapshotManifest): void {
  const { meta } = manifest;
  encodeMap(out, PeerKind.snapshotBegin, {
    leaderTerm: manifest.leaderTerm,
    index: meta.index,
    term: meta.term,
    config: encodeConfig(meta.config),
    configIndex: meta.configIndex,
    sizeBytes: manifest.sizeBytes,
    digest: manifest.digest,
    ...(manifest.pageList === undefined ? {} : { pages: manifest.pageList }),
    ...(manifest.damagedSlots === undefined ? {} : { damaged: manifest.damagedSlots }),
    ...(manifest.tails === undefined ? {} : { tails: encodeTermTails(manifest.tails) }),
  });
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeSnapshotBegin(bytes: Uint8Array, start: number, end: number): SnapshotManifest {
  if (end - start < PEER_HEADER_BYTES) throw peerError('a snapshotBegin frame is truncated');
  checkPlainFrame(bytes, start, end);
  const fields = decodeFields(bytes, start + PEER_HEADER_BYTES, end, 'snapshotBegin', MAX_PEER_BODY_BYTES);
  const config = fields.get('config');
  if (!(config instanceof Uint8Array)) throw peerError('snapshotBegin: no configuration');
  const digest = fields.string('digest', 64);
  if (!/^[0-9a-f]{64}$/.test(digest)) throw peerError('snapshotBegin: the digest is malformed');
  const meta: SnapshotMeta = {
    index: fields.integer('index'),
    term: fields.integer('term'),
    config: decodeConfig(config),
    configIndex: fields.integer('configIndex'),
  };
  if (meta.index === 0 || meta.configIndex > meta.index) throw peerError('snapshotBegin: indexes are wrong');
  const manifest = {
    leaderTerm: fields.integer('leaderTerm'),
    meta,
    sizeBytes: fields.integer('sizeBytes'),
    digest,
    ...(fields.has('tails') && { tails: tailsIn(fields.get('tails')) }),
  };
  if (!fields.has('pages')) return manifest;
  const pages = fields.get('pages');
  if (!(pages instanceof Uint8Array)) throw peerError('snapshotBegin: the list of page files is malformed');
  const damaged = fields.get('damaged');
  if (damaged === undefined) return { ...manifest, pageList: copyOf(pages) };
  if (!Array.isArray(damaged) || !damaged.every(Number.isInteger))
    throw peerError('snapshotBegin: the list of damaged files is malformed');
  return { ...manifest, pageList: copyOf(pages), damagedSlots: damaged as number[] };
}

function tailsIn(field: unknown): TermTail[] {
  const tails = field instanceof Uint8Array ? decodeTermTails(field) : null;
  if (tails === null) throw peerError('snapshotBegin: the tails are malformed');
  return tails;
}

/** Fields of a snapshotChunk. Its content is in `bytes[start + CHUNK_HEADER_BYTES, end)` of the frame. */
export interface SnapshotChunk {
  readonly leaderTerm: number;
  /** Index and term of the snapshot. */
  readonly index: number;
  readonly term: number;
  /** Offset of the chunk in the snapshot's content, which its page files continue. */
  readonly offset: number;
}

export function encodeSnapshotChunk(out: ByteWriter, chunk: SnapshotChunk, content: Uint8Array): void {
  const frame = beginPeerFrame(out, PeerKind.snapshotChunk);
  out.u64(chunk.leaderTerm).u64(chunk.index).u64(chunk.term).u64(chunk.offset).bytes(content);
  sealPeerFrame(out, frame);
}

/** Returns the same frame in the form that `Transport.send` takes, without copying `content`. */
export function snapshotChunkFrame(chunk: SnapshotChunk, content: Uint8Array): Uint8Array[] {
  const head = peerFrame(encodeSnapshotChunk, chunk, new Uint8Array(0))[0]!;
  writeU32(head, 0, head.length - 4 + content.length);
  writeU32(head, 8, crc32(content, peerFrameCrc(head, 0, head.length)));
  return [head, content];
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeSnapshotChunk(bytes: Uint8Array, start: number, end: number): SnapshotChunk {
  if (end - start < CHUNK_HEADER_BYTES) throw peerError('a snapshotChunk frame is truncated');
  checkPlainFrame(bytes, start, end);
  if (bytes[start + 5] !== 0) throw peerError('unknown flags');
  return {
    leaderTerm: readField(bytes, start + 16),
    index: readField(bytes, start + 24),
    term: readField(bytes, start + 32),
    offset: readField(bytes, start + 40),
  };
}

export interface SnapshotAck {
  /** The receiver's term. */
  readonly currentTerm: number;
  readonly index: number;
  readonly term: number;
  /** All content up to here has arrived. */
  readonly nextOffset: number;
  readonly status: SnapshotStatus;
}

export function encodeSnapshotAck(out: ByteWriter, ack: SnapshotAck): void {
  const frame = beginPeerFrame(out, PeerKind.snapshotAck, ack.status);
  out.u64(ack.currentTerm).u64(ack.index).u64(ack.term).u64(ack.nextOffset);
  sealPeerFrame(out, frame);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeSnapshotAck(bytes: Uint8Array, start: number, end: number): SnapshotAck {
  if (end - start !== ACK_BYTES) throw peerError('snapshotAck has a wrong length');
  checkPlainFrame(bytes, start, end);
  const status = bytes[start + 5]!;
  if (status > SnapshotStatus.elsewhere) throw peerError('snapshotAck: unknown status');
  return {
    currentTerm: readField(bytes, start + 16),
    index: readField(bytes, start + 24),
    term: readField(bytes, start + 32),
    nextOffset: readField(bytes, start + 40),
    status: status as SnapshotStatus,
  };
}
