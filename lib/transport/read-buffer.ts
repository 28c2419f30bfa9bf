import type { Server, Socket } from 'node:net';
import { setImmediate } from 'node:timers';

/** About as much as the kernel usually has ready at once; four times what Node requests by default. */
const READ_BYTES = 256 << 10;

/**
 * The memory into which all sockets of this thread are read. One socket is read and its data processed before the next
 * is read. So the buffer stays in the processor's caches, and reads create no garbage.
 */
export const readBuffer: Buffer = Buffer.allocUnsafeSlow(READ_BYTES);

/** Up to this size, one view of each length is kept, because each of hundreds of connections sends little at a time. */
const KEPT_VIEW_BYTES = 1024;
const keptViews = new Array<Buffer | null>(KEPT_VIEW_BYTES + 1).fill(null);

/** How often a socket may fill the buffer before others have their turn. */
const READS_IN_A_ROW = 4;

/**
 * Keeps a socket with much data from delaying the others. Libuv reads a socket again as long as each read fills the
 * buffer, up to 32 times: 8 MB from a peer took up to 33 ms.
 *
 * @example
 * const turn = new ReadTurn(socket);
 * readShared(socket, (bytes) => turn.took(bytes.length));
 */
export class ReadTurn {
  readonly #socket: Pick<Socket, 'pause' | 'resume'>;
  #fullReads = 0;

  constructor(socket: Pick<Socket, 'pause' | 'resume'>) {
    this.#socket = socket;
  }

  /** Called for each read. After too many that filled the buffer, the socket is paused until the next turn. */
  took(bytes: number): void {
    this.#fullReads = bytes < READ_BYTES ? 0 : this.#fullReads + 1;
    if (this.#fullReads < READS_IN_A_ROW) return;
    this.#fullReads = 0;
    this.#socket.pause();
    setImmediate(() => this.#socket.resume());
  }
}

function whatWasRead(bytes: number): Buffer {
  if (bytes > KEPT_VIEW_BYTES) return readBuffer.subarray(0, bytes);
  return (keptViews[bytes] ??= readBuffer.subarray(0, bytes));
}

/** The symbols under which `net.Socket` keeps its `onread` option. */
interface Slots {
  readonly buffer: symbol;
  readonly callback: symbol;
}

/** The `onread` option as `net.connect` takes it. */
interface OnRead {
  readonly buffer: Buffer;
  readonly callback: (count: number) => boolean;
}

interface Internals {
  readonly _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null;
  [slot: symbol]: unknown;
}

let slots: Slots | null = null;

/**
 * Returns the `onread` option for a `net.connect` whose connection is read into the shared buffer. The bytes are valid
 * only during the call.
 *
 * @example
 * connect({ host, port, onread: intoReadBuffer((bytes) => decode(bytes)) });
 */
export function intoReadBuffer(onBytes: (bytes: Buffer) => void): OnRead {
  return {
    buffer: readBuffer,
    callback: (count) => {
      onBytes(whatWasRead(count));
      return true;
    },
  };
}

/**
 * Calls `onBytes` with all data that arrives on an accepted connection from now on, in place of `data` events. The
 * bytes are valid only during the call.
 *
 * `net.connect` has an option for this (`onread`), but accepted sockets do not. So this function does from outside what
 * the option does: 7 % more throughput at 256 and 1,000 outstanding, 10 % at 10,000 (docs/internals/optimizations.md).
 * If Node's internals look different, it uses `data` events instead.
 *
 * `maxBytes`: the most that one read takes.
 *
 * @returns whether the connection is read into the shared buffer
 *
 * @example
 * server.on('connection', (socket) => readShared(socket, (bytes) => splitter.push(bytes, onFrame)));
 */
export function readShared(
  socket: Socket,
  onBytes: (bytes: Buffer) => void,
  maxBytes: number = READ_BYTES,
): boolean {
  const isShared = setOnRead(socket, maxBytes, intoReadBuffer(onBytes).callback);
  if (!isShared) socket.on('data', onBytes);
  return isShared;
}

/**
 * Calls `onBytes` with the first data of an accepted connection, at most `maxBytes` at a time, in place of `data`
 * events. Node would allocate 64 KiB for each event: with a thousand new clients at once, that took longer than
 * everything else together.
 *
 * @returns a function that restores the `data` events; null if Node's internals look different, and nothing has changed
 */
export function readFirst(
  socket: Socket,
  maxBytes: number,
  onBytes: (bytes: Buffer) => void,
): (() => void) | null {
  let isFirst = true;
  const isShared = setOnRead(socket, maxBytes, (count) => {
    const bytes = Buffer.from(readBuffer.subarray(0, count));
    if (!isFirst) return socket.push(bytes);
    onBytes(bytes);
    return true;
  });
  if (!isShared) return null;
  return () => {
    isFirst = false;
  };
}

/** Does what the option `onread` does. Returns false, with nothing changed, if Node's internals look different. */
function setOnRead(socket: Socket, maxBytes: number, callback: OnRead['callback']): boolean {
  const internals = socket as unknown as Internals;
  slots ??= findSlots(internals);
  const handle = internals._handle;
  if (slots === null || typeof handle?.useUserBuffer !== 'function') return false;
  const buffer = readBuffer.subarray(0, maxBytes);
  internals[slots.buffer] = buffer;
  internals[slots.callback] = callback;
  handle.useUserBuffer(buffer);
  return true;
}

/**
 * Whether connections that `server` accepts can be read into the shared buffer.
 *
 * @param socket any socket, even one that was never connected
 */
export function canReadShared(server: Server, socket: Socket): boolean {
  const { _handle } = server as unknown as Internals;
  return findSlots(socket as unknown as Internals) !== null && typeof _handle?.useUserBuffer === 'function';
}

function findSlots(socket: Internals): Slots | null {
  const named = (name: string): symbol | undefined =>
    Object.getOwnPropertySymbols(socket).find(({ description }) => description === name);
  const buffer = named('kBuffer');
  const callback = named('kBufferCb');
  return buffer === undefined || callback === undefined ? null : { buffer, callback };
}
