import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Pass } from '../access/pass.ts';
import type { UnsentOutput } from '../connections/budget.ts';
import { HttpClient } from '../overview/client-table.ts';
import { remoteOf } from '../proxies.ts';
import type { HttpGatewayOptions } from './gateway-options.ts';

/** An open HTTP connection. */
export interface HttpConnection {
  /** The address that the connection comes from: that of the client or, behind HTTP proxies, of the last proxy. */
  readonly address: string;
  /** Its identity; null if identities are not checked. */
  readonly pass: Pass | null;
  /** Its entry in the list of clients. */
  readonly client: HttpClient;
  readonly unsent: UnsentOutput;
}

type HttpConnectionsOptions = Pick<HttpGatewayOptions, 'output' | 'clients' | 'onFault'>;

/** The connections of the gateway, with the data of each. */
export class HttpConnections {
  readonly #options: HttpConnectionsOptions;
  /** Kept after the end of a connection, because requests that are still in progress need their caller. */
  readonly #all = new WeakMap<Duplex, HttpConnection>();
  #open = 0;
  #lastClosed: () => void = () => {};

  constructor(options: HttpConnectionsOptions) {
    this.#options = options;
  }

  /** Adds a connection, and closes its pass when the connection closes. */
  add(socket: Socket, pass: Pass | null): void {
    const { output, clients, onFault } = this.#options;
    const { address } = remoteOf(socket);
    const client = new HttpClient(socket, pass);
    clients.opened(client);
    const cutOff = (why: string): void => {
      onFault('CONNECTION_LOST', why);
      socket.destroy();
    };
    this.#all.set(socket, { address, pass, client, unsent: output.watch(socket, cutOff) });
    this.#open++;
    socket.once('close', () => {
      clients.closed(client);
      pass?.close();
      this.#open--;
      if (this.#open === 0) this.#lastClosed();
    });
  }

  /** Returns the connection of a request. */
  of(socket: Duplex): HttpConnection {
    return this.#all.get(socket)!;
  }

  /** Resolves when no connection is left. */
  async closed(): Promise<void> {
    if (this.#open > 0) await new Promise<void>((resolve) => (this.#lastClosed = resolve));
  }
}
