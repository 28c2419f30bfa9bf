import type { Append, Config, EntryKind, EntryMeta, Message } from '../../lib/core/types.ts';
import { type ByteWriter, readU32 } from '../byte-writer.ts';
import { decodeConfig } from './config-codec.ts';
import { MAX_REST_MS, PeerKind, RECORD_HEADER_BYTES } from '../constants.ts';
import { CordwoodError } from '../errors.ts';
import { skipValue } from '../msgpack/msgpack-scan.ts';
import {
  beginPeerFrame,
  checkPeerFrame,
  peerError,
  peerFrameKind,
  readField,
  readFloat,
  sealPeerFrame,
  writeFloat,
} from './peer-frame.ts';
import { bodyIsWhole, readRecordHeader, recordBytes } from '../record.ts';

/** Offset of the records in an append frame, from its length field. */
export const APPEND_HEADER_BYTES = 56;

const CONFIG_ENTRY: typeof EntryKind.config = 2;

/** Bits of `flags`. */
const PRE = 1;
const TRANSFER = 2;
const GRANTED = 2;
const REJECTED = 1;
const OK = 1;

/** Size of the whole frame for each kind of fixed size. */
const FRAME_BYTES = {
  [PeerKind.appendAck]: 56,
  [PeerKind.heartbeat]: 56,
  [PeerKind.heartbeatAck]: 40,
  [PeerKind.voteRequest]: 40,
  [PeerKind.voteResponse]: 24,
  [PeerKind.timeoutNow]: 24,
  [PeerKind.readRequest]: 32,
  [PeerKind.readResponse]: 40,
  [PeerKind.lostLog]: 32,
  [PeerKind.refetch]: 40,
  [PeerKind.rouse]: 24,
} as const;

/**
 * Appends the frame of a message to `out`, including an `append` without entries. Appends with entries use
 * `encodeAppendHeader`.
 */
export function encodeMessage(message: Message, out: ByteWriter): void {
  if (message.kind === 'append') {
    if (message.last !== message.prevIndex)
      throw new RangeError('records must be attached: encodeAppendHeader');
    encodeAppendHeader(message, 0, 0, out);
    return;
  }
  let start: number;
  switch (message.kind) {
    case 'appendAck':
      start = beginPeerFrame(out, PeerKind.appendAck, message.rejected ? REJECTED : 0);
      out.u64(message.term).u64(message.match).u64(message.prevIndex);
      out.u64(message.hintIndex).u64(message.hintTerm);
      break;
    case 'heartbeat':
      start = beginPeerFrame(out, PeerKind.heartbeat);
      out.u64(message.term).u64(message.commit).u64(message.readSeq);
      writeFloat(out, message.sentAtMs);
      out.u64(message.restMs);
      break;
    case 'heartbeatAck':
      start = beginPeerFrame(out, PeerKind.heartbeatAck);
      out.u64(message.term).u64(message.readSeq);
      writeFloat(out, message.sentAtMs);
      break;
    case 'voteRequest':
      start = beginPeerFrame(
        out,
        PeerKind.voteRequest,
        (message.pre ? PRE : 0) | (message.transfer ? TRANSFER : 0),
      );
      out.u64(message.term).u64(message.lastIndex).u64(message.lastTerm);
      break;
    case 'voteResponse':
      start = beginPeerFrame(
        out,
        PeerKind.voteResponse,
        (message.pre ? PRE : 0) | (message.granted ? GRANTED : 0),
      );
      out.u64(message.term);
      break;
    case 'timeoutNow':
    case 'rouse':
      start = beginPeerFrame(out, PeerKind[message.kind]);
      out.u64(message.term);
      break;
    case 'readRequest':
      start = beginPeerFrame(out, PeerKind.readRequest);
      out.u64(message.term).u64(message.token);
      break;
    case 'readResponse':
      start = beginPeerFrame(out, PeerKind.readResponse, message.ok ? OK : 0);
      out.u64(message.term).u64(message.token).u64(message.index);
      break;
    case 'lostLog':
      start = beginPeerFrame(out, PeerKind.lostLog);
      out.u64(message.term).u64(message.nonce);
      break;
    case 'refetch':
      start = beginPeerFrame(out, PeerKind.refetch);
      out.u64(message.term).u64(message.nonce).u64(message.index);
      break;
  }
  sealPeerFrame(out, start);
}

/**
 * Appends the header of an append frame to `out`. The transport sends the records `prevIndex + 1 … last`, with a total
 * size of `recordsBytes`, right after it.
 */
export function encodeAppendHeader(
  message: Append,
  recordsBytes: number,
  recordCount: number,
  out: ByteWriter,
): void {
  if (message.prevIndex + recordCount !== message.last)
    throw new RangeError('recordCount does not match the indexes');
  const start = beginPeerFrame(out, PeerKind.append, 0, recordCount);
  out.u64(message.term).u64(message.prevIndex).u64(message.prevTerm).u64(message.commit).u64(message.last);
  sealPeerFrame(out, start, recordsBytes);
}

/** Whether a frame of this kind contains a `Message` for the core. */
export function isMessageKind(kind: number): boolean {
  return kind >= PeerKind.append && kind <= PeerKind.rouse;
}

/**
 * Decodes the message in the whole frame `bytes[start, end)`. The records of an append are in `bytes[start +
 * APPEND_HEADER_BYTES, end)`, the Nth as long as the Nth meta's `sizeBytes`. Each has been verified: both checksums,
 * index, term, kind, size.
 *
 * @throws CordwoodError `PROTOCOL_ERROR` for anything else
 */
export function decodeMessage(bytes: Uint8Array, start: number, end: number): Message {
  if (end - start < 16) throw peerError('frame is cut short');
  const kind = peerFrameKind(bytes, start);
  if (kind === PeerKind.append) return decodeAppend(bytes, start, end);
  if (!isMessageKind(kind)) throw peerError(`kind ${kind} is not a message`);
  const frameBytes = FRAME_BYTES[kind as keyof typeof FRAME_BYTES];
  if (end - start !== frameBytes)
    throw peerError(`frame of kind ${kind} has ${end - start} bytes instead of ${frameBytes}`);
  checkPeerFrame(bytes, start, end, end);
  const flags = bytes[start + 5]!;
  if (readU32(bytes, start + 12) !== 0) throw peerError('reserved bytes are not zero');

  const term = readField(bytes, start + 16);
  switch (kind as keyof typeof FRAME_BYTES) {
    case PeerKind.appendAck:
      return {
        kind: 'appendAck',
        term,
        match: readField(bytes, start + 24),
        rejected: flagsOf(flags, REJECTED) !== 0,
        prevIndex: readField(bytes, start + 32),
        hintIndex: readField(bytes, start + 40),
        hintTerm: readField(bytes, start + 48),
      };
    case PeerKind.heartbeat:
      flagsOf(flags, 0);
      return {
        kind: 'heartbeat',
        term,
        commit: readField(bytes, start + 24),
        readSeq: readField(bytes, start + 32),
        sentAtMs: readFloat(bytes, start + 40),
        restMs: restOf(readField(bytes, start + 48)),
      };
    case PeerKind.heartbeatAck:
      flagsOf(flags, 0);
      return {
        kind: 'heartbeatAck',
        term,
        readSeq: readField(bytes, start + 24),
        sentAtMs: readFloat(bytes, start + 32),
      };
    case PeerKind.voteRequest:
      return {
        kind: 'voteRequest',
        term,
        pre: (flagsOf(flags, PRE | TRANSFER) & PRE) !== 0,
        lastIndex: readField(bytes, start + 24),
        lastTerm: readField(bytes, start + 32),
        transfer: (flags & TRANSFER) !== 0,
      };
    case PeerKind.voteResponse:
      return {
        kind: 'voteResponse',
        term,
        pre: (flagsOf(flags, PRE | GRANTED) & PRE) !== 0,
        granted: (flags & GRANTED) !== 0,
      };
    case PeerKind.timeoutNow:
      flagsOf(flags, 0);
      return { kind: 'timeoutNow', term };
    case PeerKind.rouse:
      flagsOf(flags, 0);
      return { kind: 'rouse', term };
    case PeerKind.readRequest:
      flagsOf(flags, 0);
      return { kind: 'readRequest', term, token: readField(bytes, start + 24) };
    case PeerKind.readResponse:
      return {
        kind: 'readResponse',
        term,
        token: readField(bytes, start + 24),
        index: readField(bytes, start + 32),
        ok: flagsOf(flags, OK) !== 0,
      };
    case PeerKind.lostLog:
      flagsOf(flags, 0);
      return { kind: 'lostLog', term, nonce: readField(bytes, start + 24) };
    case PeerKind.refetch:
      flagsOf(flags, 0);
      return {
        kind: 'refetch',
        term,
        nonce: readField(bytes, start + 24),
        index: readField(bytes, start + 32),
      };
  }
}

function restOf(ms: number): number {
  if (ms > MAX_REST_MS) throw peerError(`heartbeat: a rest of ${ms} ms is too long`);
  return ms;
}

function decodeAppend(bytes: Uint8Array, start: number, end: number): Append {
  checkPeerFrame(bytes, start, end, start + APPEND_HEADER_BYTES);
  flagsOf(bytes[start + 5]!, 0);
  const count = readU32(bytes, start + 12);
  const term = readField(bytes, start + 16);
  const prevIndex = readField(bytes, start + 24);
  const prevTerm = readField(bytes, start + 32);
  const commit = readField(bytes, start + 40);
  const last = readField(bytes, start + 48);
  if (prevIndex + count !== last) throw peerError('append: record count does not match the indexes');
  if (prevTerm > term) throw peerError('append: entries of a later term');

  const entries: EntryMeta[] = [];
  let at = start + APPEND_HEADER_BYTES;
  let lastTerm = prevTerm;
  for (let index = prevIndex + 1; index <= last; index++) {
    const header = at + RECORD_HEADER_BYTES <= end ? readRecordHeader(bytes, at) : null;
    if (header === null) throw peerError(`append: record of entry ${index} is cut short or damaged`);
    if (header.index !== index) throw peerError(`append: entry ${header.index} in the place of ${index}`);
    // Terms along a log never decrease and never exceed the leader's (Raft figure 3, log matching).
    if (header.term < lastTerm || header.term > term)
      throw peerError(`append: entry ${index} has term ${header.term}`);
    if (!bodyIsWhole(bytes, at, end, header))
      throw peerError(`append: body of entry ${index} is cut short or damaged`);
    const sizeBytes = recordBytes(header.bodyBytes);
    if (header.kind === CONFIG_ENTRY) {
      const config = configIn(bytes, at + RECORD_HEADER_BYTES, at + RECORD_HEADER_BYTES + header.bodyBytes);
      entries.push({ term: header.term, kind: header.kind, sizeBytes, config });
    } else {
      entries.push({ term: header.term, kind: header.kind, sizeBytes });
    }
    lastTerm = header.term;
    at += sizeBytes;
  }
  if (at !== end) throw peerError('append: bytes after the last record');
  return { kind: 'append', term, prevIndex, prevTerm, commit, last, entries };
}

/** Decodes the configuration in `bytes[start, end)`. Any fault in it is reported as `PROTOCOL_ERROR`. */
export function configIn(bytes: Uint8Array, start: number, end: number): Config {
  // Check the structure first, because a decoder allocates as many elements as an array announces.
  if (skipValue(bytes, start, end) !== end) throw peerError('a configuration is not a msgpack value');
  try {
    return decodeConfig(bytes, start, end);
  } catch (cause) {
    if (!CordwoodError.is(cause)) throw cause;
    throw new CordwoodError('PROTOCOL_ERROR', `peer: ${cause.message}`, { cause });
  }
}

/** Returns `flags` if only `allowed` bits are set; throws otherwise. */
function flagsOf(flags: number, allowed: number): number {
  if ((flags & ~allowed) !== 0) throw peerError('unknown flags');
  return flags;
}
