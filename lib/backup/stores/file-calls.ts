import fs from 'node:fs';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { promisify } from 'node:util';
import { type MessagePort, Worker } from 'node:worker_threads';
import { withPrivatePort } from '../../util/private-port.ts';

interface Results {
  open: number;
  mkdir: string | undefined;
  readFile: Uint8Array;
  /** With `withFileTypes`. The names of folders end with a slash. */
  readdir: string[];
  stat: Pick<fs.Stats, 'dev' | 'mtimeMs'>;
}
type Name =
  | keyof Results
  | 'access'
  | 'close'
  | 'fdatasync'
  | 'fstat'
  | 'fsync'
  | 'lchown'
  | 'link'
  | 'lstat'
  | 'rename'
  | 'rm'
  | 'rmdir'
  | 'writeFile';

/** Calls the function of `node:fs` with this name. */
export type FileCalls = <N extends Name>(
  name: N,
  ...args: unknown[]
) => Promise<N extends keyof Results ? Results[N] : undefined>;

/** Uses Node's thread pool, for a command that has the process to itself. */
export const inPool = (async (name: Name, ...args: unknown[]) => {
  const result = await (promisify(fs[name]) as (...all: unknown[]) => Promise<unknown>)(...args);
  if (name !== 'readdir') return result;
  return (result as fs.Dirent[]).map((entry) => entry.name + (entry.isDirectory() ? '/' : ''));
}) as FileCalls;

/** The program is text, so that it needs no file in a bundled app. It hands buffers back, since it seldom collects garbage. */
const PROGRAM = `
const fs = process.getBuiltinModule('node:fs');
const { workerData: port } = process.getBuiltinModule('node:worker_threads');
port.on('message', ([id, name, args]) => {
  try {
    let result = fs[name + 'Sync'](...args);
    if (name === 'readdir') result = result.map((entry) => entry.name + (entry.isDirectory() ? '/' : ''));
    if (name === 'stat') result = { dev: result.dev, mtimeMs: result.mtimeMs };
    const large = [result, ...args].filter((each) => each?.byteLength > Buffer.poolSize);
    port.postMessage({ id, result }, large.map(({ buffer }) => buffer));
  } catch ({ code, message }) {
    port.postMessage({ id, failure: { code, message } });
  }
});`;
const IDLE_MS = 20_000;
/** While one call has taken this long, further ones fail at once. Otherwise they would pile up with their data. */
const HUNG_MS = 10_000;

interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly failure?: { readonly code?: string; readonly message: string };
}

interface Thread {
  readonly worker: Worker;
  readonly port: MessagePort;
}

/**
 * Makes the calls on a thread of their own. A call to a network mount that hangs cannot be cancelled, and four of them would
 * block Node's thread pool, and with it the app's own file reads and DNS lookups.
 */
export function onOwnThread(): FileCalls {
  const waiting = new Map<number, (reply: Reply) => void>();
  let lastId = 0;
  let thread: Thread | null = null;
  let idle: NodeJS.Timeout | undefined;
  let busySinceMs = 0;

  const start = (): Thread => {
    const options = { eval: true, execArgv: [], env: {}, name: 'cordwood-backup' };
    const started = withPrivatePort(
      (port) => new Worker(PROGRAM, { ...options, workerData: port, transferList: [port] }),
    );
    const { worker, port } = started;
    const end = (): void => {
      if (thread !== started) return;
      thread = null;
      void worker.terminate();
      for (const [id, settle] of waiting)
        settle({ id, failure: { message: 'the backup I/O thread has exited' } });
      waiting.clear();
    };
    port.on('message', (reply: Reply) => {
      busySinceMs = performance.now();
      waiting.get(reply.id)?.(reply);
      waiting.delete(reply.id);
      if (waiting.size > 0) return;
      worker.unref();
      idle = setTimeout(end, IDLE_MS).unref();
    });
    port.unref();
    worker.on('error', end).on('exit', end);
    return started;
  };

  return (async (name: Name, ...args: unknown[]) => {
    if (waiting.size === 0) busySinceMs = performance.now();
    else if (name !== 'close' && performance.now() - busySinceMs > HUNG_MS)
      throw new Error('the file system is not responding: check the mount');
    clearTimeout(idle);
    thread ??= start();
    thread.worker.ref();
    const id = ++lastId;
    thread.port.postMessage([id, name, args]);
    const { result, failure } = await new Promise<Reply>((resolve) => waiting.set(id, resolve));
    if (failure !== undefined) throw Object.assign(new Error(failure.message), failure);
    return result;
  }) as FileCalls;
}
