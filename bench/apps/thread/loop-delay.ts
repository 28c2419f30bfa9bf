/** Measures the event loop delay of a thread. It is preloaded, so that it also runs in the thread of a node. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { BroadcastChannel, isMainThread, workerData } from 'node:worker_threads';

/** By how much timers were late, in milliseconds. */
export interface Delay {
  readonly p99: number;
  readonly max: number;
}

export const CHANNEL = 'loop-delay';
const TICK_MS = 2;

/** Measures until the returned function is called. */
export function watchDelay(): () => Delay {
  const histogram = monitorEventLoopDelay({ resolution: TICK_MS });
  histogram.enable();
  const lateMs = (ns: number): number => Math.max(0, ns / 1e6 - TICK_MS);
  return () => {
    histogram.disable();
    return { p99: lateMs(histogram.percentile(99)), max: lateMs(histogram.max) };
  };
}

// The threads of the log load this file, too.
if (!isMainThread && 'blocking' in Object(workerData)) {
  const channel = new BroadcastChannel(CHANNEL);
  let stop: () => Delay;
  channel.onmessage = (event) => {
    if ((event as { data: unknown }).data === 'begin') stop = watchDelay();
    else channel.postMessage(stop());
  };
}
