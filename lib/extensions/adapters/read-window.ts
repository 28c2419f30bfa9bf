import type { Counter, ExpiringCount } from '../../data/counters/client/counter.ts';

/** Resolves to a counter's value and the time that it has left; to undefined if nothing is counted. */
export async function readWindow(counter: Counter): Promise<ExpiringCount | undefined> {
  if ((await counter.get()) === 0) return undefined;
  // Only a write returns the remaining time. If the window has just ended, this opens a new one that expires
  // after 1 ms.
  const count = await counter.addExpiring(0, 1);
  return count.value === 0 ? undefined : count;
}
