import { clearTimeout, setTimeout } from 'node:timers';
import { Worker } from 'node:worker_threads';
import { copyOf } from '../../../protocol/byte-writer.ts';
import type { ReadJson } from '../../../protocol/msgpack/json-reader.ts';
import { checkWorkingDirectory } from '../../log/working-directory.ts';
import { jsonProgram } from './json-program.ts';
import { type JsonAnswer, conversions, LARGE_BYTES, THREAD_NAME } from './json-worker.ts';

/*
 * Reads and writes JSON without blocking the node: small texts are converted here, large ones in a thread that all
 * servers of the process share.
 */

/** A thread without work ends after this time. */
const IDLE_MS = 10_000;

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

interface Job {
  settle(answer: JsonAnswer): void;
  /** Called if the thread has ended: the work is then done in the main thread. */
  lost(): void;
}

interface Thread {
  readonly worker: Worker;
  readonly jobs: Map<number, Job>;
}

let lastId = 0;
let waitingBytes = 0;
/** The thread that accepts work. It resolves to null if there can be none, as under Node's permission model. */
let current: Promise<Thread | null> | null = null;
let idle: NodeJS.Timeout | undefined;

async function run<N extends keyof Conversions>(
  name: N,
  ...args: Parameters<Conversions[N]>
): Promise<ReturnType<Conversions[N]>> {
  const here = (): ReturnType<Conversions[N]> =>
    (conversions[name] as (...args: unknown[]) => ReturnType<Conversions[N]>)(...args);
  const [bytes, ...rest] = args as readonly unknown[] as [Uint8Array, ...unknown[]];
  if (bytes.length <= LARGE_BYTES) return here();
  waitingBytes += bytes.length;
  try {
    const starting = (current ??= start());
    const thread = await starting;
    if (thread === null) {
      // The reason may pass, such as a lack of file descriptors.
      if (current === starting) current = null;
      return here();
    }
    return await new Promise((resolve, reject) => {
      const id = ++lastId;
      thread.jobs.set(id, {
        settle: ({ problem, result }) => {
          if (problem === undefined) resolve(result as ReturnType<Conversions[N]>);
          else reject(errorOf(problem));
        },
        lost: () => resolve(Promise.resolve().then(here)),
      });
      clearTimeout(idle);
      // A copy is sent because the original is needed if the thread ends, and may be part of something larger.
      const copy = copyOf(bytes);
      // The process stays alive for the result, and only for that.
      thread.worker.ref();
      thread.worker.postMessage({ id, name, args: [copy, ...rest] }, [copy.buffer]);
    });
  } finally {
    waitingBytes -= bytes.length;
  }
}

/** Resolves when the thread can work. */
function start(): Promise<Thread | null> {
  return new Promise((resolve) => {
    let worker: Worker;
    try {
      checkWorkingDirectory();
      const program = jsonProgram ?? new URL('./json-worker.js', import.meta.url);
      const options = {
        eval: jsonProgram !== null,
        execArgv: [],
        name: THREAD_NAME,
        workerData: THREAD_NAME,
      };
      worker = new Worker(program, options);
    } catch {
      resolve(null);
      return;
    }
    const thread: Thread = { worker, jobs: new Map() };
    worker.on('message', (answer: JsonAnswer) => {
      if (answer.id === 0) resolve(thread);
      const job = thread.jobs.get(answer.id);
      thread.jobs.delete(answer.id);
      job?.settle(answer);
      if (thread.jobs.size > 0) return;
      worker.unref();
      clearTimeout(idle);
      idle = setTimeout(stop, IDLE_MS).unref();
    });
    let takesWork = true;
    const leave = (): void => {
      // Later work needs another thread, which may already be working when this one has ended.
      if (takesWork) current = null;
      takesWork = false;
    };
    const stop = (): void => {
      leave();
      void worker.terminate();
    };
    // 'exit' follows.
    worker.on('error', () => {});
    worker.on('exit', () => {
      leave();
      for (const job of thread.jobs.values()) job.lost();
      // Releases callers that are waiting for the thread to start.
      resolve(null);
    });
  });
}

/** An error that the thread had posted itself would fail `instanceof` in a sandbox, such as that of Jest. */
function errorOf({ name, message }: { name: string; message: string }): Error {
  if (name === 'SyntaxError') return new SyntaxError(message);
  if (name === 'RangeError') return new RangeError(message);
  return name === 'TypeError' ? new TypeError(message) : new Error(message);
}
