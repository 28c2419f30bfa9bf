import { extname } from 'node:path';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { type MessagePort, Worker } from 'node:worker_threads';
import { copyOf } from '../../../protocol/byte-writer.ts';
import type { ReadJson } from '../../../protocol/msgpack/json-reader.ts';
import { checkWorkingDirectory } from '../../log/working-directory.ts';
import { countNativeBytes } from '../../node/0-base/process-memory/process-memory.ts';
import { Preloads, type ThreadFlags } from '../../util/preloads.ts';
import { withPrivatePort } from '../../util/private-port.ts';
import { jsonProgram } from './json-program.ts';
import { type JsonAnswer, type JsonRequest, conversions, LARGE_BYTES, THREAD_NAME } from './json-worker.ts';

/*
 * Reads and writes JSON without blocking the node: small texts are converted here, large ones in a thread that all
 * servers of the process share.
 */

/** A thread without work ends after this time. */
const IDLE_MS = 10_000;
/** The thread's heap, and its part of the allocator's memory. */
const THREAD_BYTES = 32 << 20;
/** An allowance for the holes that the buffers of a burst leave in the allocator's memory. Occasional values must not cost the cache that much. */
const HOLE_BYTES = 32 << 20;
/** More than this much input within this time counts as a burst. */
const [BURST_BYTES, BURST_MS] = [8 << 20, 1000];

type Conversions = typeof conversions;

/** Converts JSON text to msgpack: see `jsonToMsgpack`, also for the errors. */
export function readJson(text: Uint8Array, maxDepth: number): Promise<ReadJson> {
  return run('read', text, maxDepth);
}

/** Converts a msgpack value to JSON text: see `msgpackToJson`. */
export function writeJson(value: Uint8Array, before: string, after: string): Promise<Uint8Array> {
  return run('write', value, before, after);
}

/** Converts text from another encoding to UTF-8; TypeError if it is not valid, RangeError for an unknown encoding. */
export function toUtf8(text: Uint8Array, label: string): Promise<Uint8Array> {
  return run('recode', text, label);
}

/** Number of bytes waiting for the thread. */
export function waitingJsonBytes(): number {
  return waitingBytes;
}

let waitingBytes = 0;
/** The thread that takes work; null until there is some, and after the thread has ended. */
let current: Promise<JsonThread> | null = null;

let recent = { sinceMs: -Infinity, bytes: 0 };
/** Set while `HOLE_BYTES` are counted, until `IDLE_MS` after the latest burst. */
let afterBurst: NodeJS.Timeout | null = null;

function watchForBurst(bytes: number): void {
  const nowMs = performance.now();
  if (nowMs - recent.sinceMs >= BURST_MS) recent = { sinceMs: nowMs, bytes: 0 };
  recent.bytes += bytes;
  if (recent.bytes <= BURST_BYTES) return;
  if (afterBurst !== null) {
    afterBurst.refresh();
    return;
  }
  const uncount = countNativeBytes(HOLE_BYTES);
  afterBurst = setTimeout(() => {
    afterBurst = null;
    uncount();
  }, IDLE_MS).unref();
}

async function run<N extends keyof Conversions>(
  name: N,
  ...args: Parameters<Conversions[N]>
): Promise<ReturnType<Conversions[N]>> {
  const [bytes] = args;
  if (bytes.length > LARGE_BYTES) {
    waitingBytes += bytes.length;
    watchForBurst(bytes.length);
    // There may be no thread, as under Node's permission model, or it may end. The work is then done here.
    const answer = await askThread(name, args).catch(() => null);
    waitingBytes -= bytes.length;
    if (answer !== null) return resultOf(answer) as ReturnType<Conversions[N]>;
  }
  return (conversions[name] as (...args: unknown[]) => ReturnType<Conversions[N]>)(...args);
}

async function askThread(
  name: keyof Conversions,
  [bytes, ...rest]: readonly [Uint8Array, ...unknown[]],
): Promise<JsonAnswer | null> {
  current ??= JsonThread.start().catch((error: unknown) => {
    current = null;
    throw error;
  });
  // A copy is sent because the original is needed if the thread ends, and may be part of something larger.
  const view = new DataView(copyOf(bytes).buffer);
  return (await current).ask({ name, view, rest });
}

function resultOf(answer: JsonAnswer): ReadJson | Uint8Array {
  if ('problem' in answer) throw errorOf(answer.problem);
  const { view, depth } = answer;
  const bytes = new Uint8Array(view.buffer as ArrayBuffer, view.byteOffset, view.byteLength);
  return depth === undefined ? bytes : { bytes, depth };
}

class JsonThread {
  readonly #worker: Worker;
  readonly #port: MessagePort;
  /** By request ID. */
  readonly #waiting = new Map<number, (answer: JsonAnswer | null) => void>();
  #lastId = 0;
  #idle: NodeJS.Timeout | undefined;
  #isCurrent = false;
  #isOver = false;
  #error: unknown = new Error('it exited');

  static async start(): Promise<JsonThread> {
    checkWorkingDirectory();
    return new Preloads(false).start(async (flags) => {
      const thread = new JsonThread(flags);
      const answer = await thread.ask({
        name: 'recode',
        view: new DataView(new ArrayBuffer(0)),
        rest: ['utf-8'],
      });
      if (answer === null || thread.#isOver) throw thread.#error;
      thread.#isCurrent = true;
      return thread;
    });
  }

  private constructor(flags: ThreadFlags) {
    const options = { ...flags, eval: jsonProgram !== null, name: THREAD_NAME };
    const source = jsonProgram ?? new URL(`./json-worker${extname(import.meta.url)}`, import.meta.url);
    ({ worker: this.#worker, port: this.#port } = withPrivatePort(
      (port) => new Worker(source, { ...options, workerData: { [THREAD_NAME]: port }, transferList: [port] }),
    ));
    this.#port.on('message', (answer: JsonAnswer) => {
      this.#waiting.get(answer.id)?.(answer);
      this.#waiting.delete(answer.id);
      if (this.#waiting.size > 0) return;
      this.#worker.unref();
      this.#idle = setTimeout(() => this.#end(), IDLE_MS).unref();
    });
    this.#port.unref();
    // 'exit' follows.
    this.#worker.on('error', (error) => (this.#error = error));
    this.#worker.on('exit', () => this.#end());
    this.#worker.once('exit', countNativeBytes(THREAD_BYTES));
  }

  /** Resolves to null if the thread ends first. */
  ask(request: Omit<JsonRequest, 'id'>): Promise<JsonAnswer | null> {
    if (this.#isOver) return Promise.resolve(null);
    const id = ++this.#lastId;
    this.#port.postMessage({ id, ...request }, [request.view.buffer as ArrayBuffer]);
    clearTimeout(this.#idle);
    // The process stays alive for the result, and only for that.
    this.#worker.ref();
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  #end(): void {
    // Another thread may already be working when this one has ended.
    if (this.#isCurrent) current = null;
    this.#isCurrent = false;
    this.#isOver = true;
    void this.#worker.terminate();
    for (const resolve of this.#waiting.values()) resolve(null);
    this.#waiting.clear();
  }
}

/**
 * Recreates the error in this realm, because an error posted by the thread would fail `instanceof` in a
 * sandbox, such as that of Jest.
 */
function errorOf({ name, message }: { name: string; message: string }): Error {
  if (name === 'SyntaxError') return new SyntaxError(message);
  if (name === 'RangeError') return new RangeError(message);
  return name === 'TypeError' ? new TypeError(message) : new Error(message);
}
