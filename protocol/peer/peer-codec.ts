import type { Append, AppendAck, EntryKind, EntryMeta, Message } from '../../lib/core/types.ts';
import { type ByteWriter, readU32 } from '../byte-writer.ts';
import { decodeConfig } from './config-codec.ts';
import { MAX_REST_MS, PEER_HEADER_BYTES, PeerKind, RECORD_HEADER_BYTES } from '../constants.ts';
import {
  beginPeerFrame,
  checkPeerFrame,
  checkPlainFrame,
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

type SmallMessage = Exclude<Message, Append | AppendAck>;

/** The fields of a frame after its header, eight bytes each, and the bits of its `flags`, lowest first. */
interface Layout<Name = string> {
  readonly fields: readonly Name[];
  readonly flags?: readonly Name[];
}

/** Appends and their acks are on the path of every write, so they have faster code of their own. */
const LAYOUTS: { readonly [M in SmallMessage as M['kind']]: Layout<keyof M> } = {
  heartbeat: { fields: ['term', 'commit', 'readSeq', 'sentAtMs', 'restMs'] },
  heartbeatAck: { fields: ['term', 'readSeq', 'sentAtMs'] },
  voteRequest: { fields: ['term', 'lastIndex', 'lastTerm'], flags: ['pre', 'transfer'] },
  voteResponse: { fields: ['term'], flags: ['pre', 'granted'] },
  timeoutNow: { fields: ['term'] },
  readRequest: { fields: ['term', 'token'] },
  readResponse: { fields: ['term', 'token', 'index'], flags: ['ok'] },
  lostLog: { fields: ['term', 'nonce'] },
  refetch: { fields: ['term', 'nonce', 'index'] },
  rouse: { fields: ['term'] },
};
/** The only field that is a double. All others are u64. */
const FLOAT_FIELD = 'sentAtMs';
const NAMES = new Map<number, SmallMessage['kind']>(
  (Object.keys(LAYOUTS) as SmallMessage['kind'][]).map((name) => [PeerKind[name], name]),
);

/**
 * The last message of each kind, which nothing reads. V8 frees an object layout that has no instance, such as that of a
 * vote after the election, and then discards every compiled function that has seen it: most of the path of a commit.
 */
const lastEncoded = new Map<SmallMessage['kind'], SmallMessage>();
const lastDecoded = new Map<SmallMessage['kind'], SmallMessage>();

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
  if (message.kind === 'appendAck') {
    const start = beginPeerFrame(out, PeerKind.appendAck, message.rejected ? 1 : 0);
    out.u64(message.term).u64(message.match).u64(message.prevIndex);
    out.u64(message.hintIndex).u64(message.hintTerm);
    sealPeerFrame(out, start);
    return;
  }
  lastEncoded.set(message.kind, message);
  const { fields, flags = [] }: Layout = LAYOUTS[message.kind];
  const values = message as unknown as Readonly<Record<string, number>>;
  const bits = flags.reduce((sum, name, bit) => sum | (values[name] ? 1 << bit : 0), 0);
  const start = beginPeerFrame(out, PeerKind[message.kind], bits);
  for (const name of fields) {
    if (name === FLOAT_FIELD) writeFloat(out, values[name]!);
    else out.u64(values[name]!);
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
  if (end - start < 16) throw peerError('frame is truncated');
  const kind = peerFrameKind(bytes, start);
  if (kind === PeerKind.append) return decodeAppend(bytes, start, end);
  if (kind === PeerKind.appendAck) return decodeAppendAck(bytes, start, end);
  const name = NAMES.get(kind);
  if (name === undefined) throw peerError(`kind ${kind} is not a message`);
  const { fields, flags = [] }: Layout = LAYOUTS[name];
  const bits = checkFixedFrame(bytes, start, end, fields.length, flags.length);
  const values: Record<string, unknown> = { kind: name };
  for (const [place, field] of fields.entries())
    values[field] = (field === FLOAT_FIELD ? readFloat : readField)(
      bytes,
      start + PEER_HEADER_BYTES + 8 * place,
    );
  for (const [bit, flag] of flags.entries()) values[flag] = (bits & (1 << bit)) !== 0;
  const message = values as unknown as SmallMessage;
  if (message.kind === 'heartbeat' && message.restMs > MAX_REST_MS)
    throw peerError(`heartbeat: restMs of ${message.restMs} ms is too long`);
  lastDecoded.set(name, message);
  return message;
}

/** Checks a frame with this number of fields and flags, and returns its flags. */
function checkFixedFrame(
  bytes: Uint8Array,
  start: number,
  end: number,
  fields: number,
  flags: number,
): number {
  const frameBytes = PEER_HEADER_BYTES + 8 * fields;
  if (end - start !== frameBytes)
    throw peerError(
      `frame of kind ${peerFrameKind(bytes, start)} has ${end - start} bytes instead of ${frameBytes}`,
    );
  checkPlainFrame(bytes, start, end);
  if (bytes[start + 5]! >> flags !== 0) throw peerError('unknown flags');
  return bytes[start + 5]!;
}

function decodeAppendAck(bytes: Uint8Array, start: number, end: number): AppendAck {
  const rejected = checkFixedFrame(bytes, start, end, 5, 1) !== 0;
  return {
    kind: 'appendAck',
    term: readField(bytes, start + 16),
    match: readField(bytes, start + 24),
    rejected,
    prevIndex: readField(bytes, start + 32),
    hintIndex: readField(bytes, start + 40),
    hintTerm: readField(bytes, start + 48),
  };
}

function decodeAppend(bytes: Uint8Array, start: number, end: number): Append {
  checkPeerFrame(bytes, start, end, start + APPEND_HEADER_BYTES);
  if (bytes[start + 5] !== 0) throw peerError('unknown flags');
  const count = readU32(bytes, start + 12);
  const term = readField(bytes, start + 16);
  const prevIndex = readField(bytes, start + 24);
  const prevTerm = readField(bytes, start + 32);
  const commit = readField(bytes, start + 40);
  const last = readField(bytes, start + 48);
  if (prevIndex + count !== last) throw peerError('append: record count does not match the indexes');
  if (prevTerm > term) throw peerError('append: the entries have a later term than the message');

  const entries: EntryMeta[] = [];
  let at = start + APPEND_HEADER_BYTES;
  let lastTerm = prevTerm;
  for (let index = prevIndex + 1; index <= last; index++) {
    const header = at + RECORD_HEADER_BYTES <= end ? readRecordHeader(bytes, at) : null;
    if (header === null) throw peerError(`append: record of entry ${index} is truncated or damaged`);
    if (header.index !== index)
      throw peerError(`append: expected entry ${index}, but got entry ${header.index}`);
    // Terms along a log never decrease and never exceed the leader's (Raft figure 3, log matching).
    if (header.term < lastTerm || header.term > term)
      throw peerError(`append: entry ${index} has term ${header.term}`);
    if (!bodyIsWhole(bytes, at, end, header))
      throw peerError(`append: body of entry ${index} is truncated or damaged`);
    const sizeBytes = recordBytes(header.bodyBytes);
    if (header.kind === CONFIG_ENTRY) {
      const body = at + RECORD_HEADER_BYTES;
      const config = decodeConfig(bytes, body, body + header.bodyBytes);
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
