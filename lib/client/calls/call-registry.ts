import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { beginFrame, beginWrite, endFrame, isWriteKind } from '../../../protocol/client/client-codec.ts';
import { Limits } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import { Gathering } from './bursts/gathering.ts';
import { AbortSignals } from './deadlines/abort-signals.ts';
import { Call, type Decode } from './call.ts';
import { truthful, unwritable } from './call-errors.ts';
import { faultOfCall } from './check-call.ts';
import { Deadlines, TICK_MS } from './deadlines/deadlines.ts';
import type { Chunk } from './frame-store.ts';
import type { CallQueue } from './call-queue.ts';
import type { CallOptions, ClientSettings } from '../options.ts';
import { rejectWithCallerStack } from './reject-with-caller-stack.ts';
import { Backpressure } from './backpressure.ts';
import type { Route } from './routes.ts';
import { Waiters } from './waiters.ts';

/**
 * Memory of a call beside its frame: the call object, its promise, and what the caller attaches to the promise
 * (measured: 600 bytes).
 */
const CALL_BYTES = 600;
/** Of the calls without a time limit of their own, one in 64 per turn reads the clock. The others reuse that time. */
const LOOK_MASK = 63;

/** What the registry needs of the object that sends the calls. */
export interface CallHost {
  /**
   * Monotonic milliseconds. Unless `exact` is set, calls made in one turn of the event loop may share one reading of
   * the clock.
   */
  turnNow(exact: boolean): number;
  /** A new call waits in its queue. `bytes` is the size of its frame. */
  onQueued(bytes: number): void;
  onExpired(call: Call): void;
  onAborted(call: Call, reason: unknown): void;
  /** Called every `TICK_MS` while there are calls. */
  onTick(nowMs: number): void;
  /** Whether no bytes of any frame wait in a socket. */
  readonly idle: boolean;
}

/**
 * All calls from being made to being settled, and everything they hold: memory, deadlines, abort signals.
 */
export class CallRegistry {
  /**
   * Number of callers' calls that have not settled. Keep-alives do not count: one may wait for minutes, and no caller
   * waits for it.
   */
  outstanding = 0;
  /** Size of the frames of all calls that have not settled. */
  queuedBytes = 0;
  maxFrameBytes: number = Limits.maxFrameBytes;
  /** `Call.order` of the next call. */
  nextOrder = 0;

  readonly #settings: ClientSettings;
  readonly #runtime: Runtime;
  readonly #host: CallHost;
  readonly #waiters = new Waiters();
  readonly #backpressure = new Backpressure(() => this.closed || !this.saturated);
  readonly #deadlines: Deadlines;
  readonly #signals: AbortSignals<Call>;
  readonly #gathering: Gathering;
  #cancelTick: (() => void) | null = null;
  #ticking = false;
  closed = false;
  /** Why new calls are refused; null while the client is open. */
  #refusing: CordwoodError | null = null;

  /** Whether a call is being made, whose body is still being written. */
  #making = false;
  #chunk: Chunk | null = null;
  #start = 0;

  constructor(settings: ClientSettings, runtime: Runtime, host: CallHost) {
    this.#settings = settings;
    this.#runtime = runtime;
    this.#host = host;
    this.#gathering = new Gathering(settings);
    this.#deadlines = new Deadlines(runtime.now(), (call) => {
      host.onExpired(call);
    });
    this.#signals = new AbortSignals((call, reason) => {
      host.onAborted(call, reason);
    });
  }

  /** Whether there are more calls than can leave at once. A producer that can wait should then wait for `ready`. */
  get saturated(): boolean {
    const { maxOutstanding, maxOutstandingBytes, maxQueuedBytes } = this.#settings;
    const { outstanding, queuedBytes } = this;
    // A keep-alive that waits for a node is not a caller's call. Without callers' calls there is room; otherwise no
    // waiting caller would ever be woken.
    if (outstanding === 0) return false;
    if (outstanding >= maxOutstanding || queuedBytes >= maxOutstandingBytes) return true;
    // A further call of average size would be refused.
    return this.#heldBytes * (outstanding + 1) > maxQueuedBytes * outstanding;
  }

  /**
   * Makes a call and queues it. `writeBody` is called at once and writes the body directly to the memory from which it
   * is sent. If it throws, no call is made, and the promise rejects with its error.
   */
  make<T>(
    route: Route,
    bodyBytes: number,
    writeBody: (out: ByteWriter) => void,
    decode: Decode<T>,
    options: CallOptions | undefined,
  ): Promise<T> {
    const out = this.#begin(route, bodyBytes);
    try {
      writeBody(out);
    } catch (error) {
      this.#cancel(route);
      return Promise.reject(unwritable(error));
    }
    return this.#commit(route, decode, options);
  }

  #begin({ queue, kind, flags }: Route, bodyBytes: number): ByteWriter {
    if (this.#making) throw new Error('a call was made while the body of another was being written');
    this.#making = true;
    const chunk = queue.frames.chunkFor(bodyBytes + 64);
    const out = chunk.writer;
    this.#chunk = chunk;
    this.#start = isWriteKind(kind) ? beginWrite(out, kind, 0) : beginFrame(out, kind, flags, 0);
    return out;
  }

  /** Discards a frame that was begun, because its body cannot be written or its call is refused. */
  #cancel({ queue }: Route): void {
    this.#making = false;
    this.#chunk!.writer.position = this.#start;
    queue.frames.shed();
  }

  /** Completes the frame and queues the call. */
  #commit<T>(route: Route, decode: Decode<T>, options: CallOptions | undefined): Promise<T> {
    this.#making = false;
    const chunk = this.#chunk!;
    const start = this.#start;
    const bytes = chunk.writer.position - start;
    const refusal = this.refusal(route.queue, options, bytes, bytes);
    if (refusal !== null) {
      this.#cancel(route);
      return Promise.reject(refusal);
    }
    endFrame(chunk.writer, start);
    const promise = new Promise<T>(takeResolve);
    // A call with options has its own signal or deadline, so it cannot join a burst.
    if (options === undefined && (this.nextOrder & LOOK_MASK) !== 0) {
      const deadline = this.#host.turnNow(false) + this.#settings.timeoutMs;
      const joined = this.#gathering.join(route, deadline, decode, lastResolve, chunk, start, bytes);
      if (joined !== null) {
        this.#count(route.queue, 1, bytes);
        return promise;
      }
    }
    const call =
      options === undefined
        ? this.#gathering.begin(route, this.nextOrder, decode, lastResolve, chunk, start, bytes)
        : new Call(route, this.nextOrder, decode, lastResolve, chunk, start, bytes);
    this.add(call, options);
    return promise;
  }

  /** Queues a new call whose frame is complete. */
  add(call: Call, options: CallOptions | undefined): void {
    const { queue, count, bytes, order } = call;
    const timeoutMs = options?.timeoutMs ?? this.#settings.timeoutMs;
    // A turn may take long. Without an exact time, a call with a short time limit would get less than that, or nothing.
    const exact = options?.timeoutMs !== undefined || (order & LOOK_MASK) === 0;
    this.hold(call, this.#host.turnNow(exact) + timeoutMs, options?.signal);
    queue.append(call);
    if (!this.#ticking) this.#tick();
    this.#count(queue, count, bytes);
  }

  #count(queue: CallQueue<Call>, count: number, bytes: number): void {
    this.nextOrder += count;
    this.outstanding += queue.weight * count;
    this.queuedBytes += bytes;
    this.#host.onQueued(bytes);
  }

  /** Starts the deadline and the abort signal of a call, and keeps its frame until the call ends. */
  hold(call: Call, deadline: number, signal: AbortSignal | undefined): void {
    call.chunk.frames++;
    this.#deadlines.add(call, deadline);
    if (signal !== undefined) this.#signals.add(call, signal);
  }

  /** Settles a call that is neither queued nor on the wire with what its answer decodes to. */
  finish(call: Call, status: number, bytes: Uint8Array, start: number, end: number): void {
    const { resolve } = call;
    let result: unknown;
    try {
      result = call.decode(status, bytes, start, end);
    } catch (error) {
      this.#release(call);
      resolve(rejectWithCallerStack(call.isWrite ? truthful(error) : error));
      return;
    }
    this.#release(call);
    resolve(result);
  }

  /** Like `finish`, with an error. */
  fail(call: Call, error: CordwoodError): void {
    const { resolve, burst } = call;
    burst?.fail(call.session, call.seq, error);
    this.#release(call);
    if (burst === null) resolve(rejectWithCallerStack(error));
  }

  /** One of the commands of a call has ended. */
  ended(call: Call, place: number): void {
    call.count--;
    this.outstanding -= call.queue.weight;
    if (this.#waiters.size > 0) this.#waiters.ended(call.order + place, 1);
    if (this.#backpressure.size > 0) this.#backpressure.look();
  }

  /** Ends a burst that has no commands left. */
  dismiss(call: Call): void {
    this.#release(call);
  }

  /**
   * Calls `write`, which writes the frames of calls that are not made yet. It may run code of the caller, and that code
   * must not make calls: their frames would lie between these.
   */
  whileWriting(write: () => void): void {
    if (this.#making) throw new Error('a call was made while the body of another was being written');
    this.#making = true;
    try {
      write();
    } finally {
      this.#making = false;
    }
  }

  /**
   * Resolves when a new call would neither have to wait for the wire nor be refused because the client's memory is
   * full.
   */
  ready(signal?: AbortSignal): Promise<void> {
    // An aborted signal must end a producer's loop even if there is room.
    if (signal?.aborted === true) return Promise.reject(signal.reason as Error);
    return this.#backpressure.wait(signal);
  }

  /** Resolves when every call made so far has ended, and its caller has handled the result. */
  async drained(): Promise<void> {
    if (this.outstanding > 0) await this.#waiters.forEnd(this.nextOrder, this.outstanding);
    // Callers handle their results before the next turn, however many promises lie between.
    await new Promise<void>((resolve) => {
      this.#runtime.defer(resolve);
    });
  }

  /** Refuses calls from now on, for this reason. The existing ones continue. */
  refuse(reason: CordwoodError): void {
    this.#refusing ??= reason;
  }

  /** Refuses calls from now on, too. The host must still settle the existing ones. */
  close(reason: CordwoodError): void {
    this.refuse(reason);
    this.closed = true;
    this.#cancelTick?.();
  }

  /** Frees everything that a call holds. */
  #release(call: Call): void {
    this.#deadlines.remove(call);
    if (call.watch !== null) this.#signals.remove(call);
    if (call.burst === null) call.session?.release(call.seq);
    if (--call.chunk.frames === 0 && this.#host.idle) call.queue.frames.recycle(call.chunk);
    this.outstanding -= call.queue.weight * call.count;
    this.queuedBytes -= call.bytes;
    // No caller waits for the end of a keep-alive.
    if (this.#waiters.size > 0 && call.queue.weight > 0) this.#waiters.ended(call.order, call.count);
    if (this.#backpressure.size > 0) this.#backpressure.look();
    call.settled = true;
  }

  /**
   * Returns why one or several calls must not be made; null if they may be. `bytes` is the size of the largest frame,
   * `allBytes` that of all frames.
   */
  refusal(
    queue: CallQueue<Call>,
    options: CallOptions | undefined,
    bytes: number,
    allBytes: number,
  ): Error | null {
    if (this.#refusing !== null) {
      const { message, cause } = this.#refusing;
      return new CordwoodError('CLOSED', message, cause === undefined ? {} : { cause });
    }
    const fault = faultOfCall(options, options?.timeoutMs ?? this.#settings.timeoutMs);
    if (fault !== null) return fault;
    if (bytes > this.maxFrameBytes) {
      return new CordwoodError(
        'TOO_LARGE',
        `the request has ${bytes} bytes; the cluster accepts at most ${this.maxFrameBytes}`,
      );
    }
    const held = this.#heldBytes;
    if (held + allBytes > this.#settings.maxQueuedBytes && !queue.urgent) {
      return new CordwoodError(
        'BUSY',
        `the client already holds ${held} bytes of requests: await earlier calls or client.ready() first`,
      );
    }
    return null;
  }

  get #heldBytes(): number {
    return this.queuedBytes + this.outstanding * CALL_BYTES;
  }

  #tick(): void {
    this.#ticking = true;
    this.#cancelTick = this.#runtime.timer(TICK_MS, () => {
      // Answers that arrived in the socket while this process was stalled count: they are read first.
      this.#runtime.defer(() => {
        if (this.closed) return;
        const now = this.#runtime.now();
        this.#deadlines.advance(now);
        this.#host.onTick(now);
        this.#ticking = false;
        if (this.#deadlines.size > 0) this.#tick();
      });
    });
  }
}

let lastResolve: (value: unknown) => void;

/** The executor of every call's promise. One shared function avoids a closure for each call. */
function takeResolve(resolve: (value: never) => void): void {
  lastResolve = resolve as (value: unknown) => void;
}
