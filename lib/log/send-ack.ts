import { ByteWriter } from '../../protocol/byte-writer.ts';
import { encodeMessage } from '../../protocol/peer/peer-codec.ts';
import { ackOf } from '../core/types.ts';
import type { DurableAck } from './log-store.ts';

const frame = new ByteWriter(64);
/** The written part of `frame`. All acks have the same length, so none has to wait for a new view. */
let written = frame.buffer.subarray(0, 0);

/** Sends the ack of a write that is durable. Returns false if it was not sent, so that the node has to send it. */
export function sendAck({ term, match, channel }: DurableAck): boolean {
  if (channel === null) return false;
  frame.clear();
  encodeMessage(ackOf(term, match), frame);
  if (written.length !== frame.position) written = frame.buffer.subarray(0, frame.position);
  return channel.send(written);
}
