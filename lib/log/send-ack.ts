import { ByteWriter } from '../../protocol/byte-writer.ts';
import { encodeMessage } from '../../protocol/peer/peer-codec.ts';
import { ackOf } from '../core/types.ts';
import type { DurableAck } from './log-store.ts';

const frame = new ByteWriter(64);

/** Sends the ack of a write that is durable. Returns false if it was not sent, so that the node has to send it. */
export function sendAck({ term, match, channel }: DurableAck): boolean {
  if (channel === null) return false;
  frame.clear();
  encodeMessage(ackOf(term, match), frame);
  return channel.send(frame.buffer.subarray(0, frame.position));
}
