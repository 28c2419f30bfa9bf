// `node:net` over the simulated network, so that the real server and real clients of each protocol can talk there.
import { EventEmitter } from 'node:events';
import net from 'node:net';
import { Duplex } from 'node:stream';
import { type Place, type SimNetwork, SimPipe } from '../../../../lib/testing/cluster/sim-network.ts';
import type { SimRuntime } from '../../../../lib/testing/cluster/sim-runtime.ts';
import type { Replacements } from './replacements.ts';

/** A process, and where it is in the network. */
export interface Endpoint {
  readonly runtime: SimRuntime;
  readonly place: Place;
}

interface ConnectOptions {
  readonly host: string;
  readonly port: number;
  readonly onread?: { readonly buffer: Buffer; readonly callback: (count: number) => boolean };
}

const systemError = (code: string): Error => Object.assign(new Error(code), { code });

/** One end of a TCP connection. The kernel's buffers have no limit. */
export class VirtualSocket extends Duplex {
  readonly endpoint: Endpoint;
  connecting = true;
  remoteAddress = '';
  remotePort = 0;
  bytesWritten = 0;
  /** Called with data that is lost because it was sent before the other side could know that this one has closed. */
  onCrossed: (chunk: Buffer) => void = () => undefined;
  readonly #onread: ConnectOptions['onread'];
  #link: { readonly peer: VirtualSocket; readonly pipe: SimPipe } | null = null;
  #hasSentEnd = false;
  #hasSeenEnd = false;

  constructor(endpoint: Endpoint, allowHalfOpen: boolean, onread?: ConnectOptions['onread']) {
    super({ allowHalfOpen });
    this.endpoint = endpoint;
    this.#onread = onread;
    if (onread !== undefined) this.resume();
  }

  get isPeerDead(): boolean {
    return this.#link?.peer.endpoint.runtime.dead === true;
  }

  /** Joins this end to `peer`. */
  join(network: SimNetwork, peer: VirtualSocket, firstByte: number): void {
    const reset = (): void => this.#later(() => this.destroy(systemError('ECONNRESET')));
    const pipe = new SimPipe(network, this.endpoint.place, peer.endpoint.place, reset);
    this.#link = { peer, pipe };
    this.remoteAddress = `${firstByte}.0.${peer.endpoint.place >> 8}.${peer.endpoint.place & 255}`;
  }

  /** Called when the connection is open. */
  opened(): void {
    this.connecting = false;
    // Until this event, a client that has dialled a host name does not time out.
    this.emit('lookup');
    this.emit('connect');
  }

  override _read(): void {}

  override _write(chunk: Buffer, encoding: BufferEncoding, done: () => void): void {
    if (this.connecting) {
      this.once('connect', () => this._write(chunk, encoding, done));
      return;
    }
    const { peer, pipe } = this.#link!;
    const bytes = Buffer.from(chunk);
    const isInGoodFaith = !this.#hasSeenEnd;
    this.bytesWritten += bytes.length;
    pipe.deliver(() => peer.#later(() => peer.#receive(bytes, isInGoodFaith)));
    done();
  }

  override _final(done: () => void): void {
    this.#sendEnd();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#sendEnd();
    done(error);
  }

  destroySoon(): void {
    this.end(() => this.destroy());
  }

  resetAndDestroy(): this {
    if (this.#link !== null) this.#link.peer.#link!.pipe.end();
    return this.destroy();
  }

  setTimeout(): this {
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  #later(action: () => void): void {
    this.endpoint.runtime.run(action);
  }

  #receive(bytes: Buffer, isInGoodFaith: boolean): void {
    const onread = this.#onread;
    if (this.destroyed) {
      if (isInGoodFaith) this.onCrossed(bytes);
      // The kernel answers data for a closed socket with a reset.
      else this.resetAndDestroy();
    } else if (onread === undefined) this.push(bytes);
    else
      for (let at = 0; at < bytes.length; at += onread.buffer.length)
        onread.callback(bytes.copy(onread.buffer, 0, at));
  }

  #sendEnd(): void {
    if (this.#hasSentEnd || this.#link === null) return;
    this.#hasSentEnd = true;
    const { peer, pipe } = this.#link;
    pipe.deliver(() => {
      peer.#later(() => {
        peer.#hasSeenEnd = true;
        if (!peer.destroyed) peer.push(null);
      });
    });
  }
}

interface Listener {
  readonly endpoint: Endpoint;
  readonly server: EventEmitter;
}

/** All listeners and connections of a simulation. */
export class VirtualSockets {
  /** Of all IP addresses. */
  firstByte = 10;
  readonly #network: SimNetwork;
  readonly #current: () => Endpoint;
  readonly #listeners = new Map<string, Listener>();
  readonly #open = new Set<VirtualSocket>();

  /** Replaces `node:net`. `current` returns the process that is running. */
  constructor(replace: Replacements, network: SimNetwork, current: () => Endpoint) {
    this.#network = network;
    this.#current = current;
    const connect = (options: ConnectOptions): VirtualSocket => this.#connect(options);
    replace.in(net, { connect, createConnection: connect, createServer: () => this.#createServer() });
  }

  /** Returns the open connections of a process. */
  of(runtime: SimRuntime): VirtualSocket[] {
    return [...this.#open].filter(({ endpoint }) => endpoint.runtime === runtime);
  }

  destroyAll(): void {
    for (const socket of this.#open) socket.destroy();
  }

  #track(socket: VirtualSocket): VirtualSocket {
    this.#open.add(socket);
    return socket.once('close', () => this.#open.delete(socket));
  }

  #connect({ host, port, onread }: ConnectOptions): VirtualSocket {
    const network = this.#network;
    const endpoint = this.#current();
    const socket = this.#track(new VirtualSocket(endpoint, false, onread));
    network.events.after(2 * network.delayMs(), () => {
      if (socket.destroyed || endpoint.runtime.dead) return;
      const listener = this.#listeners.get(`${host}:${port}`);
      if (listener === undefined || listener.endpoint.runtime.dead) {
        endpoint.runtime.run(() => socket.destroy(systemError('ECONNREFUSED')));
        return;
      }
      // The kernel accepts a connection even if the process is frozen.
      const accepted = this.#track(new VirtualSocket(listener.endpoint, true));
      accepted.connecting = false;
      accepted.join(network, socket, this.firstByte);
      socket.join(network, accepted, this.firstByte);
      listener.endpoint.runtime.run(() => listener.server.emit('connection', accepted));
      network.events.after(0, () => endpoint.runtime.run(() => socket.destroyed || socket.opened()));
    });
    return socket;
  }

  #createServer(): EventEmitter {
    const server = new EventEmitter();
    return Object.assign(server, {
      listen: ({ host, port }: ConnectOptions) => {
        const key = `${host}:${port}`;
        this.#listeners.set(key, { endpoint: this.#current(), server });
        Object.assign(server, {
          address: () => ({ address: host, family: 'IPv4', port }),
          close: (done: () => void) => {
            if (this.#listeners.get(key)?.server === server) this.#listeners.delete(key);
            done();
          },
        });
        process.nextTick(() => server.emit('listening'));
      },
    });
  }
}
