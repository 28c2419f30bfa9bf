import { ByteWriter, readU32 } from '../byte-writer.ts';
import { PEER_HEADER_BYTES, PeerKind } from '../constants.ts';
import { beginPeerFrame, checkPlainFrame, peerError, readField, sealPeerFrame } from './peer-frame.ts';

/** The `flags` of a `messages` frame. Only a batch contains direct messages; the others name the number of an earlier batch. */
export const MessagesType = {
  batch: 0,
  /** Names the sender's latest batch, and requests an `ack`. */
  probe: 1,
  /** Repeats the fields of a probe. */
  ack: 2,
  /** Names the last batch of a sender that is shutting down. */
  end: 3,
  /** Tells a member, through a third one, that the latest batch has not reached it. Its one message is a `BrokenLink`. */
  unreached: 4,
} as const;
export type MessagesType = (typeof MessagesType)[keyof typeof MessagesType];

export interface MessagesFrame {
  readonly type: MessagesType;
  /** A random u32 that identifies one run of the publishing node. */
  readonly stream: number;
  /** The batches of a stream are numbered consecutively from 1. */
  readonly batch: number;
  /** The bodies of `publish` requests. */
  readonly messages: readonly Uint8Array[];
}

const FIELDS_END = PEER_HEADER_BYTES + 12;

export function encodeMessages(out: ByteWriter, { type, stream, batch, messages }: MessagesFrame): void {
  const frame = beginPeerFrame(out, PeerKind.messages, type);
  out.u32(stream).u64(batch);
  for (const message of messages) out.u32(message.length).bytes(message);
  sealPeerFrame(out, frame);
}

/**
 * The messages of the result are views of `bytes`.
 *
 * @throws CordwoodError `PROTOCOL_ERROR`
 */
export function decodeMessages(bytes: Uint8Array, start: number, end: number): MessagesFrame {
  checkPlainFrame(bytes, start, end);
  const type = bytes[start + 5]!;
  if (end - start < FIELDS_END || type > MessagesType.unreached)
    throw peerError('a messages frame is malformed');
  const messages: Uint8Array[] = [];
  for (let at = start + FIELDS_END; at < end;) {
    const next = at + 4 <= end ? at + 4 + readU32(bytes, at) : Infinity;
    if (next > end) throw peerError('a message is truncated');
    messages.push(bytes.subarray(at + 4, next));
    at = next;
  }
  return {
    type: type as MessagesType,
    stream: readU32(bytes, start + PEER_HEADER_BYTES),
    batch: readField(bytes, start + PEER_HEADER_BYTES + 4),
    messages,
  };
}

/** The node that has sent a batch, and the member that has not acknowledged it. */
export interface BrokenLink {
  readonly origin: number;
  readonly target: number;
}

export function encodeBrokenLink({ origin, target }: BrokenLink): Uint8Array {
  return new ByteWriter(16).u64(origin).u64(target).take();
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeBrokenLink({ messages: [link] }: MessagesFrame): BrokenLink {
  if (link?.length !== 16) throw peerError('an unreached frame does not name two nodes');
  return { origin: readField(link, 0), target: readField(link, 8) };
}
