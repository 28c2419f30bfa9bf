import { openSync, readSync } from 'node:fs';

const INTERVAL_MS = 1;

/**
 * Calls `onPause` after each stall of the main thread. Time in which other processes used the processor does not count.
 */
export function watchPauses(onPause: (ms: number) => void): void {
  const schedule = openSchedule();
  const buffer = Buffer.alloc(128);
  /** Returns how long the thread has waited for a processor since its start; 0 if the system does not report it. */
  const waitedMs = (): number => {
    if (schedule === null) return 0;
    const length = readSync(schedule, buffer, 0, buffer.length, 0);
    return Number(buffer.toString('latin1', 0, length).split(' ')[1]) / 1e6;
  };
  let last = performance.now();
  let lastWaited = waitedMs();
  setInterval(() => {
    const now = performance.now();
    const waited = waitedMs();
    const pauseMs = now - last - (waited - lastWaited) - INTERVAL_MS;
    last = now;
    lastWaited = waited;
    if (pauseMs > 1) onPause(pauseMs);
  }, INTERVAL_MS).unref();
}

function openSchedule(): number | null {
  try {
    return openSync(`/proc/self/task/${process.pid}/schedstat`, 'r');
  } catch {
    return null;
  }
}
