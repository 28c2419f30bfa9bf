import {
  Adapter,
  type BroadcastOptions,
  ClusterAdapter,
  type ClusterMessage,
  type ClusterResponse,
  MessageType,
} from 'socket.io-adapter';
import type { Client } from '../../built-in/client.ts';
import { callback, checkOptions, flag, wholeNumber } from '../../util/check-options.ts';
import { isolated } from '../../util/listeners.ts';
import { inOwnContext } from '../../util/own-context.ts';
import { ServerGroup } from './server-group.ts';
import { ANY_TEXT, CLIENT, storedKey, warner } from './shared.ts';

/** Options of `createAdapter`. */
export interface SocketAdapterOptions {
  /** A name that separates the Socket.IO servers of different applications. */
  readonly key?: string | undefined;
  /**
   * With `false`, events bypass the log, as with the Redis adapter: they are not written to disk, need no majority, and
   * are lost if a connection breaks. Servers with different settings work together. Default true, with which all events
   * are written to the log and the continuous backup. The results of `fetchSockets` never are.
   */
  readonly durable?: boolean | undefined;
  /**
   * How long `fetchSockets` and acknowledgements wait for an unresponsive server before they continue without it.
   * Default 3000.
   */
  readonly silenceMs?: number | undefined;
  /** Called if an event may have been lost on its way to or from the other servers. Default: emit a process warning. */
  readonly onError?: ((error: unknown) => void) | undefined;
}

/**
 * Creates an adapter that makes rooms, broadcasts and acknowledgements work across all servers. A server's own
 * sockets receive an event immediately, even without a quorum. With the default options, the sockets of other
 * servers miss the event if no quorum is available within the client's timeout.
 *
 * - Without a majority, `fetchSockets` and acknowledgements time out. With `durable: false`, broadcasts continue
 *   between the replicas that can reach each other.
 * - An event that exceeds one request reaches only the server's own sockets, and `onError` is called.
 * - A close waits at most a second to publish the last events. For a larger backlog, await `client.drain()` first.
 * - As with the Redis adapter, Socket.IO cannot recover connection state.
 * - Permissions by name must allow the maps with the prefixes `socket.io:` and `topic:socket.io:`.
 *
 * @example
 * const io = new Server(httpServer, { adapter: createAdapter(client) });
 */
export function createAdapter(
  client: Client,
  options: SocketAdapterOptions = {},
): (namespace: { readonly name: string }) => Adapter {
  checkOptions({ client }, { client: CLIENT });
  checkOptions(options, {
    key: ANY_TEXT,
    durable: flag,
    silenceMs: wholeNumber(1, 600_000),
    onError: callback,
  });
  // Socket.IO calls it with `new`.
  return function (namespace) {
    return new CordwoodAdapter(namespace, client, options);
  };
}

/** What the adapter itself uses of Socket.IO's namespace. */
interface Namespace {
  readonly name: string;
  use?(middleware: (socket: unknown, next: () => void) => void): unknown;
}

const MAX_NAME_BYTES = 200;
const warn = warner("Socket.IO's events may not reach all servers");

/**
 * Serves local sockets at once. The base class would serve them only after the commit, when they may have
 * left their rooms or received later events.
 */
class CordwoodAdapter extends ClusterAdapter {
  readonly #client: Client;
  readonly #group: ServerGroup;

  constructor(
    namespace: Namespace,
    client: Client,
    { key = '', durable = true, silenceMs = 3000, onError = warn }: SocketAdapterOptions,
  ) {
    super(namespace);
    this.#client = client;
    this.#group = new ServerGroup(
      client,
      `socket.io:${storedKey(`${key}#${namespace.name}`, MAX_NAME_BYTES)}`,
      {
        id: this.uid,
        durable,
        silenceMs,
        onMessage: (message) => this.#receive(message as ClusterMessage),
        onError: inOwnContext((error) => isolated(() => onError(error))),
      },
    );
    // Delay new sockets until this server is listed. Clients reconnect as soon as it starts, and other
    // servers would omit them from their results.
    namespace.use?.((_socket, next) => void this.#group.whenListed().then(() => next()));
  }

  override close(): Promise<void> {
    return this.#group.leave();
  }

  /** Socket.IO does not catch a rejection, so a failure returns `Infinity`, which makes its request time out. */
  override serverCount(): Promise<number> {
    return this.#group.count().catch(() => Infinity);
  }

  override broadcast(packet: unknown, opts: BroadcastOptions): Promise<void> {
    const sent = this.#tellOthers(MessageType.BROADCAST, opts, { packet });
    Adapter.prototype.broadcast.call(this, packet, opts);
    return sent;
  }

  override addSockets(opts: BroadcastOptions, rooms: string[]): Promise<void> {
    const sent = this.#tellOthers(MessageType.SOCKETS_JOIN, opts, { rooms });
    Adapter.prototype.addSockets.call(this, opts, rooms);
    return sent;
  }

  override delSockets(opts: BroadcastOptions, rooms: string[]): Promise<void> {
    const sent = this.#tellOthers(MessageType.SOCKETS_LEAVE, opts, { rooms });
    Adapter.prototype.delSockets.call(this, opts, rooms);
    return sent;
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): Promise<void> {
    const sent = this.#tellOthers(MessageType.DISCONNECT_SOCKETS, opts, { close });
    Adapter.prototype.disconnectSockets.call(this, opts, close);
    return sent;
  }

  /** With an acknowledgement, the event is published only after a roll call. */
  override serverSideEmit(packet: unknown[]): Promise<unknown> {
    const published = super.serverSideEmit(packet) as Promise<unknown>;
    this.#client.includeInDrain(published);
    return published;
  }

  override fetchSockets(opts: BroadcastOptions): Promise<unknown[]> {
    return opts.flags?.local === true
      ? Adapter.prototype.fetchSockets.call(this, opts)
      : super.fetchSockets(opts);
  }

  protected async doPublish(message: ClusterMessage): Promise<string> {
    await this.#group.send(message);
    return '';
  }

  protected doPublishResponse(to: string, response: ClusterResponse): Promise<void> {
    // The response to `fetchSockets` bypasses the log, because it contains handshakes with cookies and
    // tokens.
    return this.#group.send(response, to, response.type === MessageType.FETCH_SOCKETS_RESPONSE);
  }

  async #tellOthers(
    type: MessageType,
    { rooms, except = new Set(), flags }: BroadcastOptions,
    data: object,
  ): Promise<void> {
    if (flags?.local === true) return;
    const message = { type, data: { ...data, opts: { rooms: [...rooms], except: [...except], flags } } };
    await this.publishAndReturnOffset(message as ClusterMessage);
  }

  #receive(message: ClusterMessage): void {
    if (message.type === MessageType.BROADCAST && message.data.requestId === undefined) {
      // With `connectionStateRecovery`, the base class would append an offset that this adapter does not have.
      const { rooms, except, flags } = message.data.opts;
      Adapter.prototype.broadcast.call(this, message.data.packet, {
        rooms: new Set(rooms),
        except: new Set(except),
        flags,
      });
    } else this.onMessage(message);
  }
}
