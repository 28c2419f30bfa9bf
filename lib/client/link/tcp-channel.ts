import { isIP, type Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { isLoopback, parseAddress } from '../../../protocol/address.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { dial, type Destination } from '../../transport/sockets.ts';
import { type ClientTls, tlsError } from '../security/client-tls.ts';
import type { Channel, ChannelEvents } from './channel.ts';

interface TlsInternals {
  readonly _handle?: { readonly _parent?: { readonly bytesRead?: number } | null } | null;
}

/**
 * A node answers a silent connection with a line of text, by default after 5 s. If this process has taken this long to send
 * its first bytes, an unreadable answer may be that line, and says nothing about the node's protocol.
 */
const LATE_MS = 1_000;
const TEXT_OF_NODE = 'cordwood: ';

/** A TCP connection to the client port of a node, encrypted or not. */
export class TcpChannel implements Channel {
  readonly #address: Destination;
  readonly #tls: ClientTls | null;
  #socket: Socket | undefined;
  /**
   * The last written bytes, which are not flushed yet. Usually there are no others, and then the socket need not be
   * corked.
   */
  #last: Uint8Array | null = null;
  #corked = false;
  #closed = false;
  #lookingUp: boolean;
  #dialledMs = 0;
  /** Whether the first bytes were sent late, and no answer has been read yet. */
  #isLate = false;
  /** The result of the look-up, in the order in which the addresses are tried. */
  readonly #ips: string[] = [];

  constructor(address: string, tls: ClientTls | null = null, silentIps: readonly string[] = []) {
    const onLookedUp = (): void => void (this.#lookingUp = false);
    this.#address = { ...parseAddress(address), lastIps: silentIps, onLookedUp };
    this.#tls = tls;
    this.#lookingUp = isIP(this.#address.host) === 0;
  }

  open(events: ChannelEvents): void {
    // Answers are decoded before the next read, so all reads can share one buffer.
    const onBytes = (bytes: Buffer): void => {
      const hasGivenUp = this.#isLate && bytes.toString('latin1', 0, TEXT_OF_NODE.length) === TEXT_OF_NODE;
      this.#isLate = false;
      if (hasGivenUp) this.#socket!.destroy(lateError());
      else if (!this.#closed) events.onData(bytes);
    };
    this.#dialledMs = performance.now();
    if (this.#tls === null) {
      this.#use(dial('client', this.#address, onBytes), 'connect', events);
      return;
    }
    this.#tls.dial(this.#address, onBytes).then(
      (socket) => {
        if (this.#closed) socket.on('error', () => undefined).destroy();
        else this.#use(socket, 'secureConnect', events);
      },
      (error: unknown) => {
        this.#lookingUp = false;
        this.#end(events, error as Error);
      },
    );
  }

  write(bytes: Uint8Array): void {
    const socket = this.#socket;
    if (socket === undefined || this.#closed) return;
    const last = this.#last;
    this.#last = bytes;
    if (last === null) return;
    if (!this.#corked) {
      this.#corked = true;
      socket.cork();
    }
    socket.write(last);
  }

  flush(): void {
    const last = this.#last;
    if (last === null) return;
    this.#last = null;
    this.#socket!.write(last);
    if (!this.#corked) return;
    this.#corked = false;
    this.#socket!.uncork();
  }

  get lookingUp(): boolean {
    return this.#lookingUp;
  }

  /** @internal */
  get ip(): string | undefined {
    return this.#socket?.remoteAddress ?? this.#ips[0];
  }

  /** @internal */
  get ipCount(): number {
    return this.#ips.length;
  }

  get inHandshake(): boolean {
    return this.#tls !== null && this.#socket?.connecting !== true;
  }

  get isPrivate(): boolean {
    return this.#tls !== null || isLoopback(this.#socket?.remoteAddress ?? '');
  }

  /** @internal */
  get encryptedBytes(): number {
    return (this.#socket as TlsInternals | undefined)?._handle?._parent?.bytesRead ?? 0;
  }

  get bufferedBytes(): number {
    return (this.#socket?.writableLength ?? 0) + (this.#last?.length ?? 0);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    const socket = this.#socket;
    if (socket === undefined) return;
    this.flush();
    // The kernel delivers the bytes that it has taken. The rest might wait for a peer that has stopped reading.
    if (socket.connecting || socket.writableLength > 0) socket.destroy();
    else socket.destroySoon();
  }

  #use(socket: Socket, whenOpen: 'connect' | 'secureConnect', events: ChannelEvents): void {
    let failure: Error | undefined;
    this.#socket = socket;
    socket.on('lookup', (error: Error | null, ip: string) => {
      this.#dialledMs = performance.now();
      if (!error) this.#ips.push(ip);
    });
    const noteDelay = (): void => void (this.#isLate = performance.now() - this.#dialledMs >= LATE_MS);
    // The first bytes of TLS leave with this event.
    if (this.#tls !== null) socket.on('connect', noteDelay);
    socket.on(whenOpen, () => {
      // The certificate may have been refused.
      if (this.#closed || socket.destroyed) return;
      noteDelay();
      socket.write(encodePreamble());
      events.onOpen();
    });
    socket.on('drain', () => {
      if (!this.#closed) events.onDrain();
    });
    // Every error is followed by 'close', where the channel ends. But without an 'error' listener, the process would
    // end.
    socket.on('error', (error) => {
      const explained = this.#tls === null ? error : tlsError(this.#address, error);
      const mayPass = this.#isLate && CordwoodError.is(explained) && explained.code === 'PROTOCOL_ERROR';
      failure ??= mayPass ? lateError(explained) : explained;
    });
    // The other side will not answer any more: half-open connections are of no use here.
    socket.on('end', () => socket.destroy());
    socket.on('close', () => {
      this.#end(events, failure);
    });
  }

  #end(events: ChannelEvents, failure: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    events.onClose(failure);
  }
}

/** Not a `CordwoodError`, so that the connection counts as lost and the client dials again. */
function lateError(other?: Error): Error {
  const late = 'the client sent its first bytes too late';
  return new Error(other === undefined ? late : `${late}, or ${other.message}`);
}
