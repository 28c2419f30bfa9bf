import { asBuffer } from '../byte-writer.ts';
import { Kind } from '../constants.ts';
import { encodeValue } from '../msgpack/msgpack.ts';

/* The client frames for direct messages, which bypass the log (protocol/data-types.md, "Direct messages"). */

/** The map `topic:NAME` carries the durable messages of a topic, and determines its permissions. */
export const TOPIC_PREFIX = 'topic:';
/** The key of a durable message in that map. */
export const MESSAGE_KEY = 'message';
/** The name of a map has at most 255 bytes. */
export const MAX_TOPIC_NAME_BYTES: number = 255 - TOPIC_PREFIX.length;
/** A node answers a `receive` request after approximately this time if no message has arrived. */
export const RECEIVE_WAIT_MS = 20_000;

/** The first byte of a message, which is the array `[topic, sender, sequence, after, value]`. */
export const MESSAGE_HEADER = 0x95;

/** The second element of the event `[topic, notice]`. */
export const TopicNotice = {
  /** Messages of the topic may have been lost at this point. */
  missed: 0,
  /** The node has removed the subscription, because the client has lost the permission for it. */
  ended: 1,
} as const;
export type TopicNotice = (typeof TopicNotice)[keyof typeof TopicNotice];

const [TRANSACT_OP, CHANGES_OP] = [22, 34];
const STR8 = 0xd9;

/** Returns the topic of a request or event, which is the first element of a short array; null if it is not valid. */
export function readTopic(bytes: Uint8Array, start: number, end: number): string | null {
  if (end - start < 3 || bytes[start]! <= 0x90 || bytes[start]! > 0x9f) return null;
  const tag = bytes[start + 1]!;
  const length = tag === STR8 ? bytes[start + 2]! : (tag & 0xe0) === 0xa0 ? tag & 0x1f : 0;
  const from = start + (tag === STR8 ? 3 : 2);
  if (length === 0 || length > MAX_TOPIC_NAME_BYTES || from + length > end) return null;
  return asBuffer(bytes).toString('utf8', from, from + length);
}

/**
 * Returns the map request that publishes or subscribes to the same topic through the log. Permissions are checked
 * against this request, so they cannot differ between the two modes.
 */
export function durableEquivalent(
  kind: typeof Kind.publish | typeof Kind.subscribe,
  topic: string,
): Uint8Array {
  const map = TOPIC_PREFIX + topic;
  return encodeValue(
    kind === Kind.publish ? [TRANSACT_OP, [], [[map, MESSAGE_KEY, null]]] : [CHANGES_OP, map, MESSAGE_KEY],
  );
}
