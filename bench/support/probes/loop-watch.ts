/**
 * Preloaded into nodes (`--import …/loop-watch.js`). Reports stalls of the event loop to the parent process, and what
 * the thread did meanwhile: it ran, it waited for a processor that other threads used, or it slept in the kernel. Only
 * the second case is not caused by the node.
 */
import { readFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { type WorkTimes, WorkWatch } from './work-watch.ts';

export interface Pause {
  readonly type: 'pause';
  readonly ms: number;
  /** The part of `ms` in which the thread had a processor; equal to `ms` if the system does not report it. */
  readonly busyMs: number;
  /**
   * The part of `ms` in which the thread could have run, but other threads used all processors; 0 if the system does
   * not report it.
   */
  readonly waitedMs: number;
  /** The thread's work during `ms`. */
  readonly work: WorkTimes;
  /**
   * Number of pages of its program or files that the process had to read from disk, because the system had dropped them
   * from memory.
   */
  readonly pagesFromDisk: number;
}

const TICK_MS = 5;
const LEAST_MS = 20;
const NS_PER_MS = 1e6;

// The threads of a node load this file, too.
if (isMainThread) watch();

function watch(): void {
  const watcher = new WorkWatch();
  let lastMs = performance.now();
  let last = ownTimes();
  let lastPages = process.resourceUsage().majorPageFault;
  /** Sent at the next tick, when the garbage collections during the stall are known. */
  let pause: Pause | null = null;
  setInterval(() => {
    const nowMs = performance.now();
    const ms = nowMs - lastMs - TICK_MS;
    const times = ownTimes();
    const work = watcher.take();
    const pages = process.resourceUsage().majorPageFault;
    if (pause !== null) {
      const garbage = Math.min(pause.ms, work.garbage ?? 0);
      process.send?.({ ...pause, work: { ...pause.work, garbage } } satisfies Pause);
      pause = null;
    }
    if (ms >= LEAST_MS) {
      const waitedMs = Math.min(ms, times.waitedMs - last.waitedMs);
      const busyMs = Math.min(ms, times.busyMs - last.busyMs);
      pause = { type: 'pause', ms, busyMs, waitedMs, work, pagesFromDisk: pages - lastPages };
    }
    lastMs = performance.now();
    last = times;
    lastPages = pages;
  }, TICK_MS).unref();
}

/** Returns how long the main thread has run so far, and how long it has waited for a processor. */
function ownTimes(): Pick<Pause, 'busyMs' | 'waitedMs'> {
  try {
    const [busy, waited] = readFileSync('/proc/self/schedstat', 'latin1').split(' ').map(Number);
    return { busyMs: busy! / NS_PER_MS, waitedMs: waited! / NS_PER_MS };
  } catch {
    return { busyMs: performance.now(), waitedMs: 0 };
  }
}
