import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import type { ClientTls } from '../security/client-tls.ts';

/**
 * Makes the channel to an address. `tls` is null if the client does not encrypt. If the host name has several IP addresses,
 * those in `silentIps` are tried last, in that order.
 */
export type OpenChannel = (address: string, tls: ClientTls | null, silentIps?: readonly string[]) => Channel;

/**
 * Carries frames to and from a node, in order: a TCP connection, or a node in the same process. It opens the connection
 * as its kind requires (TCP: with the preamble), and the first frame that comes back is a welcome. It does not
 * interpret the frames.
 */
export interface Channel {
  /** Starts to connect; ends in `onOpen` or `onClose`. Called once, before anything else. */
  open(events: ChannelEvents): void;
  /**
   * Queues bytes. They must not change as long as `bufferedBytes` is above 0 and the channel is not closed.
   * Ignored once the channel is closed.
   */
  write(bytes: Uint8Array): void;
  /** Passes on everything that was queued since the last flush, as one write. */
  flush(): void;
  /**
   * @internal Returns the response frame for a query if a node in this thread can answer it synchronously, and otherwise null.
   * The frame is valid until the next call.
   */
  queryNow?(bytes: Uint8Array, start: number, end: number): ByteWriter | null;
  /** Whether the name of the host is still being looked up. Closing the channel does not end a look-up. */
  readonly lookingUp?: boolean;
  /** @internal The IP address of the other side; until the connection is accepted, the first one of the host name. */
  readonly ip?: string | undefined;
  /** @internal How many IP addresses the look-up of the host name has returned. */
  readonly ipCount?: number;
  /** Whether the connection is to be encrypted, and does not wait for the node to accept it. */
  readonly inHandshake?: boolean;
  /** Whether nobody else can read the bytes, because they are encrypted or stay on this host. */
  readonly isPrivate?: boolean;
  /** Whether the node runs in this process. */
  readonly isLocal?: boolean;
  /** @internal The encrypted bytes that have arrived. They reach `onData` only when their TLS record is complete. */
  readonly encryptedBytes?: number;
  /** Bytes written that have not left this process yet. */
  readonly bufferedBytes: number;
  /**
   * Ends the channel; no callback runs after that. Flushed bytes are still delivered if that needs no waiting for the
   * other side.
   */
  close(): void;
}

export interface ChannelEvents {
  onOpen(): void;
  /** Bytes from the other side, valid only during the call. */
  onData(chunk: Uint8Array): void;
  /** `bufferedBytes` was above `HIGH_WATER_BYTES` and is 0 now. */
  onDrain(): void;
  /** The channel has ended; no callback runs after this one. */
  onClose(error: Error | undefined): void;
}

/** Above this many buffered bytes a sender waits for `onDrain`. */
export const HIGH_WATER_BYTES: number = 1 << 20;
