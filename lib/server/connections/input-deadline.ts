import { clearImmediate, clearTimeout, setImmediate, setTimeout } from 'node:timers';

/**
 * Calls `onLate` when `ms` have passed, but first lets the event loop read the data that has arrived. After this
 * process has stalled, timers run before the sockets are read, so a plain timer would blame clients whose bytes came in
 * time.
 *
 * @returns a function that ends the wait
 */
export function inputDeadline(ms: number, onLate: () => void): () => void {
  let immediate: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => {
    immediate = setImmediate(onLate);
  }, ms);
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}
