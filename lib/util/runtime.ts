import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';
// Imported because the global `performance` is a getter, which would run at each use.
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { CordwoodError } from '../../protocol/errors.ts';

/**
 * Clock, timers and random numbers of a node, so that the same node runs on the host's clock and on a simulated one.
 */
export interface Runtime {
  /** Monotonic milliseconds, with fractions. Never negative, because 0 stands for a time that has passed. */
  now(): number;
  /** Wall clock, milliseconds since 1970; may be set while the node runs. */
  wallNow(): number;
  /**
   * Milliseconds that include the time in which the host slept, which `now` leaves out. May be slow and coarse.
   * Without it, a sleep looks like a wall clock that was set.
   */
  uptimeMs?(): number;
  /** Milliseconds in which this thread was not waiting for events, counted from any starting point. */
  busyMs(): number;
  /**
   * Milliseconds in which this thread could have run and other threads had the cores, counted from any starting point.
   * Absent if the system does not tell.
   */
  waitedMs?(): number;
  /** @internal Stands for the thread that is running. Default: this runtime. */
  thread?(): object;
  /** Runs `callback` after the I/O that is ready now has been read. */
  defer(callback: () => void): void;
  /**
   * Runs `callback` once after `delayMs`; the returned function cancels it. With `letsExit`, the timer does not keep the
   * process alive.
   */
  timer(delayMs: number, callback: () => void, letsExit?: boolean): () => void;
  /** An unsigned 32-bit random number. */
  random(): number;
}

/** Linux counts here how long this thread ran and how long it waited for a core, in nanoseconds. */
const SCHEDULE = '/proc/thread-self/schedstat';

function waitedMs(): number {
  try {
    return Number(readFileSync(SCHEDULE, 'latin1').split(' ')[1] ?? 0) / 1e6;
  } catch {
    return 0;
  }
}

function uptimeMs(): number {
  try {
    return uptime() * 1000;
  } catch {
    // Deno asks for a permission.
    return performance.now();
  }
}

/**
 * The host's own clock and event loop. Its functions are taken when this module is loaded: the fake timers of test
 * runners replace the global ones, and a turn that waits for a fake `setImmediate` never comes.
 */
export const systemRuntime: Runtime = {
  waitedMs,
  uptimeMs,
  thread: () => systemRuntime,
  now: () => performance.now(),
  wallNow: Date.now,
  busyMs: () => performance.eventLoopUtilization().active,
  defer: (callback) => {
    setImmediate(callback);
  },
  timer: (delayMs, callback, letsExit = false) => {
    const handle = setTimeout(callback, delayMs);
    if (letsExit) handle.unref();
    return () => clearTimeout(handle);
  },
  random: () => Math.floor(Math.random() * 4294967296),
};

const resolved = Promise.resolve();

/** Like `queueMicrotask`, which Jest's fake timers replace and no module of Node exports. */
export function soon(callback: () => void): void {
  void resolved.then(callback);
}

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function pause(runtime: Runtime, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const cancel = runtime.timer(ms, end);
    if (signal?.aborted === true) end();
    else signal?.addEventListener('abort', end);
  });
}

/** Resolves after the I/O that is ready now has been read. Long tasks await this between their pieces. */
export function yieldToIo(runtime: Pick<Runtime, 'defer'>): Promise<void> {
  return new Promise((resolve) => runtime.defer(resolve));
}

/** @throws CordwoodError `ABORTED` */
export function throwIfAborted(signal: AbortSignal | undefined, message = 'the call was aborted'): void {
  if (signal?.aborted === true) throw new CordwoodError('ABORTED', message, { cause: signal.reason });
}

/**
 * A clock that is read only when the time is needed. Hundreds of thousands of queries arrive in a second, and few of
 * them need the time.
 */
export interface Clock {
  readonly now: number;
}
