import { MESSAGE_KEY } from '../../../../protocol/client/topic-frames.ts';

/** Identifies a message with `durable: false`, whether it is sent directly or falls back to the log. */
export interface MessageId {
  /** A random number that identifies the publishing client. */
  readonly sender: number;
  /** Increases with each message of the sender, across all its topics. */
  readonly sequence: number;
}

/** A direct message as a subscriber receives it. */
export interface Envelope extends MessageId {
  /** The revision of the sender's last message on this topic that fell back to the log; 0 if there is none. */
  readonly after: number;
  /** The encoded value. Each subscription decodes its own copy. */
  readonly value: Uint8Array;
}

/** Returns the map key of a message that falls back to the log. Subscribers of all versions watch its prefix. */
export function keyOfMessage({ sender, sequence }: MessageId): string {
  return `${MESSAGE_KEY}/${sender}/${sequence}`;
}

/** The inverse of `keyOfMessage`. Returns null for the key of a durable message. */
export function idOfKey(key: string): MessageId | null {
  const match = /^\/(\d+)\/(\d+)$/.exec(key.slice(MESSAGE_KEY.length));
  return match === null ? null : { sender: Number(match[1]), sequence: Number(match[2]) };
}
