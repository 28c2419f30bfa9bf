import { performance } from 'node:perf_hooks';
import { type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { type Lent, pack, unpack } from './crossing.ts';
import { inOwnContext } from '../../util/own-context.ts';

/** The functions that one thread offers to the other. */
type Offer<Side> = { readonly [Name in keyof Side]: (...args: never[]) => unknown };

/** How a thread gets an answer without returning to its event loop. */
export interface BlockingWay {
  readonly port: MessagePort;
  /** Counts the answers. */
  readonly bell: Int32Array;
}

type Result = { readonly value: unknown } | { readonly error: unknown };
type Message =
  /** `to` is the name of an offered function, or the number of a lent one. */
  | { readonly kind: 'call' | 'block' | 'tell'; id: number; to: string | number; args: unknown }
  | { readonly kind: 'answer'; readonly id: number; readonly result: unknown }
  | { readonly kind: 'abort'; readonly id: number; readonly reason: unknown };

/** A thread that dies cannot say so to one that is blocked. */
const LONGEST_BLOCK_MS = 10_000;
const STREAM_ID_BYTES = 4;

/**
 * Connects two threads: each calls the functions that the other offers, and both send the bytes of numbered streams.
 * All of it arrives in the order in which it was sent. Arguments may contain errors, functions, which are then
 * called asynchronously, and signals, which are followed until the call has ended.
 */
export class ThreadLink<Other extends Offer<Other>> {
  /** Gets the bytes that the other thread has sent. */
  onBytes: (stream: number, bytes: Uint8Array) => void = () => undefined;
  readonly #port: MessagePort;
  readonly #blocking: BlockingWay;
  readonly #offered: Map<string | number, (...args: never[]) => unknown>;
  readonly #waiting = new Map<number, (result: Result) => void>();
  readonly #borrowedSignals = new Map<number, AbortController>();
  #lastId = 0;
  #end: Error | null = null;

  constructor(port: MessagePort, blocking: BlockingWay, offered: object) {
    this.#port = port;
    this.#blocking = blocking;
    this.#offered = new Map(Object.entries(offered as Offer<Record<string, unknown>>));
    port.on('message', (message: Message | Uint8Array) => {
      if (ArrayBuffer.isView(message)) this.onBytes(readU32(message, 0), message.subarray(STREAM_ID_BYTES));
      else this.#receive(message);
    });
  }

  call<Name extends keyof Other & string>(
    name: Name,
    ...args: Parameters<Other[Name]>
  ): Promise<Awaited<ReturnType<Other[Name]>>> {
    return this.#call(name, args) as Promise<Awaited<ReturnType<Other[Name]>>>;
  }

  /** Like `call`, without an answer. */
  tell<Name extends keyof Other & string>(name: Name, ...args: Parameters<Other[Name]>): void {
    this.#post({ kind: 'tell', id: 0, to: name, args: this.#pack(args) });
  }

  /** Like `call`, but this thread does nothing else until the answer is there. Only one of the two may use it. */
  block<Name extends keyof Other & string>(
    name: Name,
    ...args: Parameters<Other[Name]>
  ): ReturnType<Other[Name]> {
    if (this.#end !== null) throw this.#end;
    const { port, bell } = this.#blocking;
    const id = ++this.#lastId;
    const untilMs = performance.now() + LONGEST_BLOCK_MS;
    this.#post({ kind: 'block', id, to: name, args: this.#pack(args) });
    for (;;) {
      const rung = Atomics.load(bell, 0);
      const answer = receiveMessageOnPort(port)?.message as { id: number; result: unknown } | undefined;
      // Any other answer is that of a call which has given up.
      if (answer?.id === id) return valueOf(this.#unpack(answer.result) as Result) as ReturnType<Other[Name]>;
      if (answer === undefined && Atomics.wait(bell, 0, rung, untilMs - performance.now()) === 'timed-out')
        throw new CordwoodError('TIMEOUT', `the node's thread has not answered for ${LONGEST_BLOCK_MS} ms`);
    }
  }

  /**
   * Sends `pieces` as one message. It is copied, not transferred: after a thread's first transfer, V8 checks each of its
   * accesses to any buffer.
   */
  send(stream: number, pieces: readonly Uint8Array[], bytes: number): void {
    const message = new Uint8Array(STREAM_ID_BYTES + bytes);
    writeU32(message, 0, stream);
    let at = STREAM_ID_BYTES;
    for (const piece of pieces) {
      message.set(piece, at);
      at += piece.length;
    }
    this.#port.postMessage(message);
  }

  /** Called when the other thread is gone. Later calls fail with `reason`, and those under way with `ofWaiting`. */
  end(reason: Error, ofWaiting: Error): void {
    this.#end = reason;
    this.#blocking.port.close();
    for (const settle of this.#waiting.values()) settle({ error: ofWaiting });
    this.#waiting.clear();
  }

  async #call(to: string | number, args: readonly unknown[]): Promise<unknown> {
    if (this.#end !== null) throw this.#end;
    const id = ++this.#lastId;
    const signals = new Map<number, AbortSignal>();
    this.#post({ kind: 'call', id, to, args: this.#pack(args, signals) });
    const stops = [...signals].map(([lent, signal]) => {
      const abort = (): void => this.#post({ kind: 'abort', id: lent, reason: this.#pack(signal.reason) });
      if (signal.aborted) abort();
      signal.addEventListener('abort', abort);
      return () => signal.removeEventListener('abort', abort);
    });
    const result = await new Promise<Result>((resolve) => this.#waiting.set(id, resolve));
    for (const stop of stops) stop();
    return valueOf(result);
  }

  #receive(message: Message): void {
    const { id } = message;
    if (message.kind === 'abort') return this.#borrowedSignals.get(id)?.abort(this.#unpack(message.reason));
    if (message.kind === 'answer') {
      this.#waiting.get(id)?.(this.#unpack(message.result) as Result);
      this.#waiting.delete(id);
      return;
    }
    const signals: number[] = [];
    const run = (): unknown =>
      this.#offered.get(message.to)!(...(this.#unpack(message.args, signals) as never[]));
    if (message.kind === 'tell') return void run();
    if (message.kind === 'block') {
      this.#answerBlocked(id, run);
      return;
    }
    const answer = (result: Result): void => {
      for (const signal of signals) this.#borrowedSignals.delete(signal);
      this.#post({ kind: 'answer', id, result: this.#pack(result) });
    };
    new Promise((resolve) => resolve(run())).then(
      (value) => answer({ value }),
      (error: unknown) => answer({ error }),
    );
  }

  #answerBlocked(id: number, run: () => unknown): void {
    const { port, bell } = this.#blocking;
    let result: Result;
    try {
      result = { value: run() };
    } catch (error) {
      result = { error };
    }
    port.postMessage({ id, result: this.#pack(result) });
    Atomics.add(bell, 0, 1);
    Atomics.notify(bell, 0);
  }

  #post(message: Message): void {
    this.#port.postMessage(message);
  }

  #pack(value: unknown, signals?: Map<number, AbortSignal>): unknown {
    return pack(value, (lent) => {
      const id = ++this.#lastId;
      if (typeof lent === 'function') this.#offered.set(id, inOwnContext(lent));
      else signals?.set(id, lent);
      return id;
    });
  }

  #unpack(value: unknown, signals?: number[]): unknown {
    return unpack(value, (kind, id): Lent => {
      if (kind === 'function') return (...args: unknown[]) => this.#call(id, args);
      const controller = new AbortController();
      if (signals?.push(id) !== undefined) this.#borrowedSignals.set(id, controller);
      return controller.signal;
    });
  }
}

function valueOf(result: Result): unknown {
  if ('error' in result) throw result.error;
  return result.value;
}
