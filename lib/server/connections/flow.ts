import type { Socket } from 'node:net';
// Imported because the global is a getter that is called on each access.
import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { releaseBuffer } from '../../../protocol/spare-buffers.ts';
import { readShared } from '../../transport/read-buffer.ts';
import type { RateBucket } from '../access/rate-limits.ts';
import { UnfinishedInput, type UnsentOutput } from '../memory/budget.ts';
import { FREE_BYTES, Upload } from '../memory/input-memory.ts';
import type { Reservation } from '../memory/memory-pool.ts';
import { type MeteredConnection, RateMeter } from './rate-meter.ts';
import type { ServerState } from './server-state.ts';

/** Why a connection is not read at the moment. Reading continues when no reason is left. */
export const FlowHold = {
  /** The node has as many requests as it can handle, and it is the turn of other connections. */
  turn: 1,
  /** The client does not read its answers. A protocol that `pacesItself` starts no commands then, but is still read. */
  output: 2,
  /** The connection accepts no more requests. This reason is never released. */
  ending: 4,
  /** It has been served for `SLICE_MS` in a row. */
  slice: 8,
  /** The client has sent more than its rate allows. It gets no error and need not retry anything. */
  rate: 16,
  /** Its protocol has enough requests that wait for earlier ones. */
  protocol: 32,
  /** There is no memory for the rest of its large request yet. */
  memory: 64,
} as const;

/**
 * Linux lets a connection's receive buffer grow to many megabytes once more than 64 KiB are read at a time. A thousand
 * such connections can use up the host's whole memory for TCP. Messages between the nodes are then dropped and
 * resent only seconds later, and another node becomes leader.
 */
const READ_BYTES = 32 << 10;
/** How long one connection is served before others are. There may be 32 reads in a row, which is 90,000 small requests. */
const SLICE_MS = 5;
/** Chunks smaller than this are served without checking the time. */
const UNCLOCKED_BYTES = 4 << 10;

/** A buffer for answers returns to this size after a large one. */
const OUT_BYTES = 16 << 10;
/**
 * A TLS socket counts all output as unsent until the next turn, so each write would cost a new buffer. Less than this is
 * copied instead, into memory that Node.js has ready.
 */
const COPIED_BYTES = 4 << 10;

/** The connection of a flow. See `Connection` for the members. */
export interface FlowConnection extends MeteredConnection {
  readonly socket: Socket;
  readonly isEncrypted: boolean;
  readonly pacesItself: boolean;
  readonly expectedBytes: number;
  readonly memoryPerByte: number;
  readonly uploadsSkipLine: boolean;
  read(chunk: Buffer, maxMs: number): number;
  beginsRequestForData(chunk: Buffer): boolean;
  onInputHeld(): void;
  end(): void;
  fail(error: unknown): void;
  cutOff(why: string): void;
}

/**
 * Moves the bytes of one connection, in both directions, and decides whether it is read: `FlowHold` lists every reason why
 * it may not be. What has been read and cannot be served yet waits here.
 */
export class Flow {
  readonly meter: RateMeter;
  readonly unsent: UnsentOutput;
  readonly #server: ServerState;
  readonly #connection: FlowConnection;
  readonly #socket: Socket;
  readonly #unfinished: UnfinishedInput;
  /** The memory of the large request that is arriving. */
  #upload: Upload | null = null;
  /** Whether the connection has been held since its upload last seemed to stall. */
  #wasHeld = false;
  /** Whether the budgets count bytes of this connection. Most connections hold none, and need not ask them. */
  #holdsInput = false;
  #holdsOutput = false;
  #holds = 0;
  #isBehind = false;
  /** All holds since the last call of `resetHeldBack`. */
  #pastHolds = 0;
  /** Input that waits to be served. Later input is added to it. */
  #waiting: Buffer | null = null;
  #hasClientEnded = false;
  #unanswered = 0;
  /** Bytes served since all earlier requests were answered, or since the connection's last turn. */
  #servedBytes = 0;
  /** Time spent on the current slice. */
  #servedMs = 0;
  /** Whether the next chunk may be served however much work other connections have in progress. */
  #hasTurn = false;
  #stopAwaitingTurn: (() => void) | null = null;
  #stopAwaitingRate: (() => void) | null = null;

  constructor(server: ServerState, connection: FlowConnection) {
    this.#server = server;
    this.#connection = connection;
    this.#socket = connection.socket;
    this.meter = new RateMeter(server, connection);
    const cutOff = (why: string): void => connection.cutOff(why);
    this.#unfinished = new UnfinishedInput(server.memory.input, cutOff);
    this.unsent = server.memory.output.watch(this.#socket, cutOff);
  }

  /** Begins with the bytes that were read before the protocol was known. The socket is paused. */
  start(head: Buffer): void {
    const socket = this.#socket;
    readShared(socket, (chunk) => this.#onData(chunk), READ_BYTES);
    socket.on('drain', () => {
      this.#weighOutput();
      this.#setBehind(false);
      this.release(FlowHold.output);
    });
    socket.on('end', () => {
      this.#hasClientEnded = true;
      if (this.#waiting === null) this.#connection.end();
    });
    this.#keep(head);
    this.#resume();
  }

  /** Called when the socket has closed. */
  close(): void {
    this.#stopAwaitingTurn?.();
    this.#stopAwaitingRate?.();
    this.meter.close();
    this.#unfinished.close();
    this.takeUpload()?.release();
  }

  /** Number of requests whose answers have not been sent. */
  get unanswered(): number {
    return this.#unanswered;
  }

  /** Adds requests that have arrived. A negative number means that they were answered. */
  count(requests: number): void {
    this.#unanswered += requests;
    if (this.#unanswered === 0) this.#servedBytes = 0;
    if (!this.#isBehind) this.#server.turns.count(requests);
  }

  /**
   * Whether the client should read its answers before it gets large ones. A shortage of memory sets this early, but never
   * stops the reading: clients that write a whole pipeline before they read would all wait for each other's memory.
   */
  get isBehind(): boolean {
    return this.has(FlowHold.output) || (this.#isBehind && this.#server.memory.isShort);
  }

  /** The requests of a client that does not read its answers are no work for the node, and must not delay others. */
  #setBehind(isBehind: boolean): void {
    if (isBehind !== this.#isBehind) this.#server.turns.count((isBehind ? -1 : 1) * this.#unanswered);
    this.#isBehind = isBehind;
  }

  has(reason: number): boolean {
    return (this.#holds & reason) !== 0;
  }

  hold(reason: number): void {
    if (this.has(reason)) return;
    this.#holds |= reason;
    if (!this.#mayRead()) this.#socket.pause();
    this.#pastHolds |= reason;
    this.#wasHeld ||= reason !== FlowHold.slice;
    if (reason !== FlowHold.ending) return;
    this.#waiting = null;
    this.takeUpload()?.release();
  }

  release(reason: number): void {
    if (!this.has(reason)) return;
    this.#holds &= ~reason;
    this.#resume();
  }

  /** Returns whether the client was slowed down by its own behaviour since the last call. */
  resetHeldBack(): boolean {
    const wasHeld = (this.#pastHolds & (FlowHold.output | FlowHold.rate)) !== 0 || this.meter.isAsking;
    this.#pastHolds = this.#holds;
    return wasHeld;
  }

  /**
   * Sends the content of `out` in one write, and empties it. If the connection has ended, the content is dropped.
   *
   * @param reserved the memory of the replies in it, which is released after their last byte
   */
  send(out: ByteWriter, reserved?: readonly Reservation[]): void {
    const socket = this.#socket;
    if (!socket.writable) {
      out.clear();
      if (reserved !== undefined) afterSending(null, reserved)();
      return;
    }
    const { buffer } = out;
    const bytes = buffer.subarray(0, out.position);
    const isCopied = this.#connection.isEncrypted && bytes.length < COPIED_BYTES;
    const isLarge = buffer.length > OUT_BYTES && buffer.length > this.#server.memory.maxIdleBytes;
    const onSent =
      isLarge || reserved !== undefined ? afterSending(isLarge ? buffer : null, reserved) : undefined;
    socket.write(isCopied ? Buffer.from(bytes) : bytes, onSent);
    // Usually the kernel has taken all of it before write() returns, and then the buffer can be reused.
    const isSent = socket.writableLength === 0;
    if ((isSent || isCopied) && !isLarge) out.clear();
    else out.leave(OUT_BYTES);
    if (!isSent || this.#holdsOutput) this.#weighOutput();
  }

  #weighOutput(): void {
    const { limits, memory } = this.#server;
    const bytes = this.unsent.weigh();
    this.#holdsOutput = bytes > 0;
    const isPaused = bytes > limits.pauseOutputBytes;
    if (isPaused || (memory.isShort && this.#socket.writableNeedDrain)) this.#setBehind(true);
    if (bytes > limits.maxOutputBytes && !this.unsent.holdsOnlyCopies)
      this.#connection.cutOff('the client does not read its responses as fast as it sends requests');
    else if (isPaused) this.hold(FlowHold.output);
  }

  /** Counts the input that the connection holds, and stops reading if there is no memory for the rest of a large request. */
  weighInput(): void {
    const bytes = this.#connection.pendingBytes + (this.#waiting?.length ?? 0);
    const unfinished = this.#unfinished;
    // Input that was read ahead of unsent popped values is no reason to close the connection, which would lose them.
    unfinished.holdsOnlyCopies =
      this.unsent.holdsOnlyCopies && (unfinished.holdsOnlyCopies || this.has(FlowHold.output));
    if (bytes > 0 || this.#holdsInput) unfinished.set(bytes);
    this.#holdsInput = bytes > 0;
    if (!this.#holdsInput) return;
    this.#connection.onInputHeld();
    const { expectedBytes, pendingBytes, memoryPerByte } = this.#connection;
    if (expectedBytes <= FREE_BYTES || this.has(FlowHold.ending | FlowHold.memory) || this.#socket.destroyed)
      return;
    this.#upload ??= new Upload(this.#server.memory.frames, () => this.#onStall());
    const wait = this.#upload.growTo(pendingBytes, expectedBytes, memoryPerByte);
    // A client may read its popped values only after it has written this request.
    if (wait === null || this.unsent.holdsOnlyCopies) return;
    if (this.#connection.uploadsSkipLine && this.#upload.skipLine()) return;
    this.hold(FlowHold.memory);
    void wait.then(() => this.release(FlowHold.memory));
  }

  /** Called when a request is complete. Returns its memory if it is large, which the caller must release. */
  takeUpload(): Upload | null {
    const upload = this.#upload;
    if (upload === null) return null;
    this.#upload = null;
    upload.complete();
    return upload;
  }

  #onStall(): void {
    if (this.#holds === 0 && !this.#wasHeld)
      this.#connection.cutOff('the upload of a large request stalled, and other requests need its memory');
    this.#wasHeld = false;
  }

  #onData(chunk: Buffer): void {
    if (this.#waiting === null) this.#offer(chunk);
    else {
      // Node reads once more after a socket was paused during its first `data` event.
      this.#socket.pause();
      this.#waiting = Buffer.concat([this.#waiting, chunk]);
    }
  }

  /** Serves the waiting input and then reads, unless there is a reason not to. */
  #resume(): void {
    if (!this.#mayRead()) return;
    const waiting = this.#waiting;
    this.#waiting = null;
    if (waiting !== null) this.#offer(waiting);
    if (!this.#mayRead()) return;
    if (this.#hasClientEnded) this.#connection.end();
    else this.#socket.resume();
  }

  #mayRead(): boolean {
    const stopping = this.#connection.pacesItself ? this.#holds & ~FlowHold.output : this.#holds;
    return stopping === 0 && !this.#socket.destroyed;
  }

  /** Keeps input until the connection is no longer held. It is copied, because the next read overwrites its memory. */
  #keep(input: Buffer): void {
    if (input.length > 0 && !this.has(FlowHold.ending)) this.#waiting = Buffer.from(input);
  }

  /** Serves `chunk` if it is the connection's turn. All connections may send at once, so there must be capacity first. */
  #offer(chunk: Buffer): void {
    if (this.has(FlowHold.ending)) return;
    const { turns } = this.#server;
    const mayServe =
      this.#hasTurn || this.has(FlowHold.turn) || !turns.mustWait(this.#servedBytes + chunk.length);
    this.#hasTurn = false;
    if (mayServe) {
      try {
        this.#serve(chunk);
      } catch (error) {
        this.#connection.fail(error);
        return;
      }
      this.#servedBytes += chunk.length;
      if (!this.has(FlowHold.turn | FlowHold.ending) && turns.mustWait(this.#servedBytes)) this.#awaitTurn();
    } else {
      this.#keep(chunk);
      this.#awaitTurn();
    }
    this.weighInput();
  }

  #awaitTurn(): void {
    this.hold(FlowHold.turn);
    this.#stopAwaitingTurn = this.#server.turns.wait(() => {
      this.#servedBytes = 0;
      this.#hasTurn = true;
      this.release(FlowHold.turn);
    }, this.#unanswered === 0);
  }

  /** Serves as much of `chunk` as the slice and the client's rate allow, and the rest later. */
  #serve(chunk: Buffer): void {
    const connection = this.#connection;
    const { meter } = this;
    const bucket = connection.pacesItself ? null : meter.begin();
    if (bucket === null && chunk.length < UNCLOCKED_BYTES) {
      connection.read(chunk, Infinity);
      return;
    }
    if (
      bucket !== null &&
      connection.beginsRequestForData(chunk) &&
      bucket.emptyMs > 0 &&
      !meter.isCovered(chunk)
    ) {
      this.#keep(chunk);
      this.#awaitRate(bucket);
      return;
    }
    const part = bucket === null ? chunk : chunk.subarray(0, bucket.partBytes);
    const sinceMs = performance.now();
    const taken = connection.read(part, SLICE_MS - this.#servedMs);
    this.#servedMs += performance.now() - sinceMs;
    const empty = bucket && meter.pay(taken);
    if (empty === null && taken === chunk.length && this.#servedMs < SLICE_MS) return;
    this.#keep(chunk.subarray(taken));
    if (empty !== null) this.#awaitRate(empty);
    this.hold(FlowHold.slice);
    setImmediate(() => {
      this.#servedMs = 0;
      this.release(FlowHold.slice);
    });
  }

  #awaitRate(bucket: RateBucket): void {
    this.#server.rates.count(this.#connection.auth?.caller ?? null);
    this.hold(FlowHold.rate);
    this.#stopAwaitingRate = bucket.wait(() => this.release(FlowHold.rate));
  }
}

/** Returns the callback for a write. After an error, it is not known whether the system still reads the buffer. */
function afterSending(
  buffer: Buffer | null,
  reserved: readonly Reservation[] = [],
): (error?: Error | null) => void {
  return (error) => {
    if (!error && buffer !== null) releaseBuffer(buffer);
    for (const { release } of reserved) release();
  };
}
